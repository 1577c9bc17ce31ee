package main

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/internal/lab/nodetest"
)

// A response from something other than a node makes no command succeed, and its redirect is not followed.
func TestNoCommandSucceedsOnANonNodeResponse(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	elsewhere := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("a redirect was followed with %s", r.Method)
	}))
	defer elsewhere.Close()
	var mocks sync.WaitGroup // at once, because exec waits seconds for a node
	for _, mock := range []struct {
		status int
		body   string
	}{{302, ""}, {307, ""}, {200, "<html>Sign in</html>"}, {200, "{}"}, {201, `{"status":"ok","code":"ok"}`}, {204, ""}} {
		proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Location", elsewhere.URL)
			w.WriteHeader(mock.status)
			fmt.Fprint(w, mock.body)
		}))
		defer proxy.Close()
		dir := t.TempDir()
		mocks.Go(func() { checkThatNoCommandSucceeds(t, proxy.URL, dir, fmt.Sprint(mock)) })
	}
	mocks.Wait()
}

func checkThatNoCommandSucceeds(t *testing.T, endpoint, dir, mock string) {
	for line := range strings.Lines(`reserve order-0001
reserve order-0001 -o json
commit order-0001 --token 1
fail order-0001 --token 1 --error-code declined
release order-0001 --token 1
doubt order-0001 --token 1 --reason r
extend order-0001 --token 1
exec --key order-0001 -- echo ran
cancel order-0001 --reason r
resolve order-0001 --token 1 --verdict committed --reason r --actor a
key redact order-0001 --reason r --actor a
settle -n default --from - --reason r --actor a
ns set pay
ns rm pay
ns hold pay --reason r
ns open pay --reason r
token add ci --role write -n pay
token rotate ci
token rm ci
sweep
bench lifecycle --for 10ms --warmup 0s
node add n4=127.0.0.1 --dir FILE
node remove n2
node drain n2
leader move n2
upgrade hold
upgrade finish
backup save FILE
backup save -
key get order-0001
key ls
ns ls
node ls
token ls
status
uncertain
audit
events`) {
		args := strings.Fields(line)
		if i := slices.Index(args, "FILE"); i >= 0 {
			args[i] = filepath.Join(dir, "made")
		}
		got := program.Run(t, []string{"ONCED_ENDPOINTS=" + endpoint}, "key,verdict\norder-0001,committed\n", args...)
		if got.Code == cli.ExitOK || got.Stdout != "" && !strings.HasPrefix(got.Stdout, "recorded      0\n") ||
			!strings.Contains(got.Stderr, "no node of onced answered") {
			t.Errorf("%v after a proxy's response %v: %+v, want a failure which says that no node answered",
				args, mock, got)
		}
	}

	if got := program.Run(t, nil, "", "check", "ready", "--endpoints", endpoint); got.Code != cli.ExitUnavailable {
		t.Errorf("check ready after a proxy's response %v: %+v, want exit code 3", mock, got)
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("the failed commands left the files %v, want none", left)
	}
}

// Behind a proxy that removes headers, responses are recognised by their bodies.
func TestCommandsWorkBehindAProxyThatStripsHeaders(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	endpoints, _ := program.StartDevCluster(t, "--nodes", "1", "--port", strconv.Itoa(clitest.FreePortBlock(t, 1)))
	node, _ := url.Parse(endpoints[0])
	pass := httputil.NewSingleHostReverseProxy(node)
	pass.ModifyResponse = func(r *http.Response) error { r.Header.Del("Onced-Node"); return nil }
	proxy := httptest.NewServer(pass)
	defer proxy.Close()
	for _, line := range []string{
		"reserve order-0001", "cancel order-0002 --reason r", "key get order-0001", "key get order-0001 -n default",
		"key ls", "ns set pay", "ns get pay", "ns ls",
		"ns hold pay --reason r", "settle -n pay --from - --reason r --actor a", "ns open pay --reason r",
		"sweep", "status", "audit", "upgrade hold", "backup save -",
	} {
		if got := program.Run(t, []string{"ONCED_ENDPOINTS=" + proxy.URL}, "key,verdict\norder-0001,committed\n", strings.Fields(line)...); got.Code != cli.ExitOK {
			t.Errorf("%s behind a proxy that removes Onced-Node: %+v, want exit code 0", line, got)
		}
	}
}

// A command keeps the log time and the generation that one node has reported when it calls the next.
func TestReserveRejectsAGrantOfAnOlderGeneration(t *testing.T) {
	t.Parallel()
	restored := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		maps.Copy(w.Header(), http.Header{"Onced-Node": {"n1"}, "Onced-Generation": {"1"}, "Onced-Time": {"2020-01-01T00:00:00.000Z"}})
		w.WriteHeader(http.StatusServiceUnavailable)
		fmt.Fprint(w, clitest.UnavailableBody)
	}))
	defer restored.Close()
	deadline := make(chan string, 1)
	behind := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		deadline <- r.Header.Get("Onced-Deadline")
		w.Header().Set("Onced-Node", "n2")
		w.WriteHeader(http.StatusCreated)
		fmt.Fprint(w, clitest.ReservedBody)
	}))
	defer behind.Close()
	if got := program.Run(t, nil, "", "reserve", "order-0001", "--endpoints", restored.URL+","+behind.URL); got.Code != cli.ExitUnavailable {
		t.Fatalf("reserve granted by a node of an older generation: %+v, want exit code 3", got)
	}
	if got := nodetest.Receive(t, deadline); !strings.HasPrefix(got, "2020-01-01T00:") {
		t.Errorf("the second node got Onced-Deadline %q, want one from the first node's log time, 2020-01-01", got)
	}
}

// A proxy's 504 may hide a grant, so the user learns how to ask again.
func TestProxyTimeoutReportsTheAttemptID(t *testing.T) {
	t.Parallel()
	proxy := clitest.NewFixedResponseNode(t, 504, "timeout")
	got := program.Run(t, nil, "", "reserve", "order-0001", "--endpoints", proxy.URL)
	if got.Code != cli.ExitUnavailable || !strings.Contains(got.Stderr, "--attempt-id "+proxy.ReceivedAttemptIDs(t)[0]) {
		t.Errorf("reserve after a proxy's 504: %+v, want exit code 3 and the attempt id", got)
	}
}
