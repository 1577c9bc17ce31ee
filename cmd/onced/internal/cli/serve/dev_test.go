package serve

import (
	"fmt"
	"net/http"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
)

// A key's whole life through the command line, with each step on another node.
func TestDevClusterServesAKeysLifecycleOnAllNodes(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	base := clitest.FreePortBlock(t, 3)
	endpoints, stop := program.StartDevCluster(t, "--port", strconv.Itoa(base))
	for n, e := range endpoints {
		if want := "http://127.0.0.1:" + strconv.Itoa(base+10*n); e != want {
			t.Errorf("endpoint %d is %s, want %s", n, e, want)
		}
		res, err := http.Get(e + "/readyz")
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		if res.StatusCode != http.StatusOK {
			t.Errorf("%s/readyz: status = %s, want 200", e, res.Status)
		}
	}
	on := func(n int, args ...string) clitest.Result {
		t.Helper()
		return program.Run(t, nil, "", append(args, "--endpoints", endpoints[n-1])...)
	}
	expect := func(got clitest.Result, code int, in string) {
		t.Helper()
		if got.Code != code || !strings.Contains(got.Stdout+got.Stderr, in) {
			t.Errorf("exit %d, want %d and %q:\n%s%s", got.Code, code, in, got.Stdout, got.Stderr)
		}
	}
	request := []string{"--request", `{"amount":10}`}
	reserve := func(n int, more ...string) clitest.Result {
		t.Helper()
		return on(n, append([]string{"reserve", "order-0001"}, more...)...)
	}

	got := reserve(1, append(request, "-o", "json", "--attempt-id", "attempt-0123456789")...)
	expect(got, cli.ExitOK, `"outcome":"reserved"`)
	var answer idem.Answer
	if err := cli.UnmarshalResponse(&apicall.Response{Body: []byte(got.Stdout)}, &answer); err != nil {
		t.Fatal(err)
	}
	expect(reserve(2, append(request, "--attempt-id", "attempt-0123456789")...), cli.ExitOK, "(resumed)")
	expect(reserve(3, request...), cli.ExitInFlight, "idempotency_in_flight")
	expect(reserve(2, "--request", `{"amount":11}`), cli.ExitConflict, "idempotency_key_conflict")
	expect(on(3, "commit", "order-0001", "--token", "1"), cli.ExitConflict, "idempotency_stale_token")
	expect(on(3, "commit", "order-0001", "--token", answer.Token, "--response", "{}"), cli.ExitOK, "committed")
	expect(reserve(1, request...), cli.ExitOK, "replayed")
	expect(reserve(2, append(request, "-o", "json")...), cli.ExitOK, `"response":{}`)
	expect(on(2, "key", "get", "order-0001"), cli.ExitOK, "committed")
	expect(on(1, "key", "get", "order-9999"), cli.ExitNotFound, "idempotency_not_found")
	expect(on(1, "release", "order-0001", "--token", answer.Token), cli.ExitConflict, "idempotency_already_settled")
	expect(on(1, "reserve", "short"), cli.ExitUsage, "idempotency_key_invalid")
	expect(on(1, "reserve", "order-0002", "-n", "nowhere"), cli.ExitNotFound, "namespace_not_found")
	clitest.WaitUntilNoError(t, "the cluster can lose a node", func() error { // on a busy machine it may be electing
		if got := on(2, "node", "ls"); got.Code != cli.ExitOK || !strings.Contains(got.Stdout+got.Stderr, "can lose 1 more") {
			return fmt.Errorf("%+v", got)
		}
		return nil
	})

	// A second cluster on the same ports is refused, and the port is named.
	busy := program.Run(t, nil, "", "dev", "--port", strconv.Itoa(base))
	expect(busy, cli.ExitRefused, fmt.Sprintf("port %d ", base))

	if code := stop(); code != cli.ExitOK {
		t.Errorf("dev after Ctrl-C: exit code %d, want 0", code)
	}
	if got := on(1, "node", "ls"); got.Code != cli.ExitUnavailable || !strings.Contains(got.Stderr, "onced dev") {
		t.Errorf("node ls after dev has stopped: %+v, want exit code 3 and a hint at onced dev", got)
	}
}

// With a data directory, what was committed is there after a new start, on the
// same ports.
func TestDevKeepsItsDataAcrossARestart(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()

	dir := t.TempDir()
	base := strconv.Itoa(clitest.FreePortBlock(t, 3))
	endpoints, stop := program.StartDevCluster(t, "--port", base, "--data-dir", dir)
	list := strings.Join(endpoints, ",")
	got := program.Run(t, nil, "", "reserve", "order-0001", "-o", "json", "--endpoints", list)
	var answer idem.Answer
	if err := cli.UnmarshalResponse(&apicall.Response{Body: []byte(got.Stdout)}, &answer); err != nil {
		t.Fatalf("reserve: %+v (%v), want a JSON response", got, err)
	}
	if got := program.Run(t, nil, "", "commit", "order-0001", "--token", answer.Token, "--response", "7", "--endpoints", list); got.Code != cli.ExitOK {
		t.Fatalf("commit: %+v, want exit code 0", got)
	}
	if code := stop(); code != cli.ExitOK {
		t.Fatalf("dev after Ctrl-C: exit code %d, want 0", code)
	}

	again, stop := program.StartDevCluster(t, "--data-dir", dir)
	if strings.Join(again, ",") != list {
		t.Errorf("endpoints after a restart = %s, want %s", again, list)
	}
	if got := program.Run(t, nil, "", "reserve", "order-0001", "-o", "json", "--endpoints", list); got.Code != cli.ExitOK ||
		!strings.Contains(got.Stdout, `"response":7`) {
		t.Errorf("reserve after a restart: %+v, want a replay of the response 7", got)
	}

	if code := stop(); code != cli.ExitOK {
		t.Errorf("restarted dev after Ctrl-C: exit code %d, want 0", code)
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 4 {
		t.Errorf("the data directory has %v, %v; want 4 entries", entries, err)
	}
}

// One to five nodes, each a cluster that works.
func TestDevStartsTheRequestedNumberOfNodes(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for _, n := range []int{1, 2, 5} {
		t.Run(strconv.Itoa(n), func(t *testing.T) {
			t.Parallel()
			endpoints, stop := program.StartDevCluster(t, "--nodes", strconv.Itoa(n), "--port", strconv.Itoa(clitest.FreePortBlock(t, n)))
			if len(endpoints) != n {
				t.Errorf("dev printed the endpoints %s, want %d", endpoints, n)
			}
			if got := program.Run(t, nil, "", "reserve", "order-0001", "--endpoints", endpoints[n-1]); got.Code != cli.ExitOK {
				t.Errorf("reserve on the last node: %+v, want exit code 0", got)
			}
			if code := stop(); code != cli.ExitOK {
				t.Errorf("dev after Ctrl-C: exit code %d, want 0", code)
			}
		})
	}
}

func TestLoadDevPort(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if port, err := loadDevPort(dir, 3); port != 0 || err != nil {
		t.Fatalf("loadDevPort of an empty directory = %d, %v; want 0", port, err)
	}
	if err := saveDevPort(dir, 3, 5000); err != nil {
		t.Fatal(err)
	}
	if port, err := loadDevPort(dir, 3); port != 5000 || err != nil {
		t.Errorf("loadDevPort = %d, %v; want the saved port 5000", port, err)
	}
	if _, err := loadDevPort(dir, 5); err == nil || !strings.Contains(err.Error(), "--nodes 3") {
		t.Errorf("loadDevPort for 5 nodes: error = %v, want one that names --nodes 3", err)
	}
	o := devOptions{nodes: 3, port: 6000, dataDir: dir}
	if _, _, err := o.bindPorts(); err == nil || !strings.Contains(err.Error(), "--port 5000") {
		t.Errorf("bindPorts with another port than the saved one: error = %v, want one that names --port 5000", err)
	}
}
