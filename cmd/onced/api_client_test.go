package main

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/internal/lab/testio"
)

// A dead node, one that breaks off and one without a leader are passed over,
// and each is asked with the same attemptId (B37).
func TestB37_FailOverKeepsTheAttemptID(t *testing.T) {
	t.Parallel()
	dead := clitest.DeadEndpoint(t)
	breaks := clitest.NewFixedResponseNode(t, 0, "")
	noLeader := clitest.NewFixedResponseNode(t, 503, clitest.UnavailableBody)
	good := clitest.NewFixedResponseNode(t, 201, clitest.ReservedBody)
	endpoints := strings.Join([]string{dead, breaks.URL, noLeader.URL, good.URL}, ",")
	got := program.Run(t, []string{"ONCED_ENDPOINTS=" + endpoints}, "", "reserve", "order-0001")
	if got.Code != cli.ExitOK {
		t.Fatalf("reserve with three failing nodes before a good one: %+v, want exit code 0", got)
	}
	id := good.ReceivedAttemptIDs(t)[0]
	if len(id) < 16 {
		t.Errorf("reserve sent the attemptId %q, want at least 16 characters", id)
	}
	for _, n := range []*clitest.FixedResponseNode{breaks, noLeader} {
		if ids := n.ReceivedAttemptIDs(t); len(ids) != 1 || ids[0] != id {
			t.Errorf("a failing node got the attemptIds %q, want one call with %q, as the last node got", ids, id)
		}
	}
}

// When no node responds, the user gets the attempt id with which to repeat the call.
func TestReservePrintsItsAttemptIDIfClusterIsUnavailable(t *testing.T) {
	t.Parallel()
	noLeader := clitest.NewFixedResponseNode(t, 503, clitest.UnavailableBody)
	got := program.Run(t, nil, "", "reserve", "order-0001", "--endpoints", noLeader.URL)
	if id := noLeader.ReceivedAttemptIDs(t)[0]; got.Code != cli.ExitUnavailable || !strings.Contains(got.Stderr, "--attempt-id "+id) {
		t.Errorf("reserve without a leader: %+v, want exit code 3 and the hint --attempt-id %s", got, id)
	}
	breaks := clitest.NewFixedResponseNode(t, 0, "")
	got = program.Run(t, nil, "", "reserve", "order-0001", "--endpoints", breaks.URL)
	if id := breaks.ReceivedAttemptIDs(t)[0]; got.Code != cli.ExitUnavailable ||
		!strings.Contains(got.Stderr, "may have been applied") || !strings.Contains(got.Stderr, id) {
		t.Errorf("reserve over a cut connection: %+v, want exit code 3, \"may have been applied\" and the id %s",
			got, id)
	}
	// The first node cut the connection, so the outcome stays unknown although the second applied nothing.
	got = program.Run(t, nil, "", "reserve", "order-0001", "--endpoints", breaks.URL+","+noLeader.URL)
	if got.Code != cli.ExitUnavailable || !strings.Contains(got.Stderr, "may have been applied") {
		t.Errorf("reserve cut off, then without a leader: %+v, want exit code 3 and \"may have been applied\"", got)
	}
}

// A deletion that waits in the leader's log is applied when full disks have space again.
func TestAChangeWithoutADecisionSaysThatItMayStillBeApplied(t *testing.T) {
	t.Parallel()
	undecided := clitest.NewFixedResponseNode(t, 503, strings.Replace(clitest.UnavailableBody, `"applied":"no"`, `"applied":"unknown"`, 1))
	refuses := clitest.NewFixedResponseNode(t, 503, clitest.UnavailableBody)
	for _, command := range []string{"ns rm trial", "node drain n2", "upgrade finish", "upgrade hold --reason why"} {
		for node, want := range map[*clitest.FixedResponseNode]bool{undecided: true, refuses: false} {
			got := program.Run(t, nil, "", append(strings.Fields(command), "--endpoints", node.URL)...)
			if got.Code != cli.ExitUnavailable || strings.Contains(got.Stderr, "may still be") != want {
				t.Errorf("%s: %+v, want exit code 3, and that it may still be applied = %t", command, got, want)
			}
		}
	}
}

// A response that decides ends the round: no other node is asked.
func TestConflictIsNotRetriedAtTheNextNode(t *testing.T) {
	t.Parallel()
	conflict := clitest.NewFixedResponseNode(t, 422,
		strings.NewReplacer("503", "422", "idempotency_unavailable", "idempotency_key_conflict").Replace(clitest.UnavailableBody))
	other := clitest.NewFixedResponseNode(t, 201, clitest.ReservedBody)
	got := program.Run(t, nil, "", "reserve", "order-0001", "--endpoints", conflict.URL+","+other.URL)
	if got.Code != cli.ExitConflict || len(other.ReceivedAttemptIDs(t)) != 0 {
		t.Errorf("reserve with a conflict: %+v, and the next node got %q; want exit code 5 and no second call",
			got, other.ReceivedAttemptIDs(t))
	}
}

func TestInterruptedReservePrintsItsAttemptID(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	node := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // only then does the server see a hang-up
		cancel()
		<-r.Context().Done()
	}))
	defer node.Close()
	var stdout, stderr testio.Buffer
	a := &cli.App{Stdin: strings.NewReader(""), Stdout: &stdout, Stderr: &stderr}
	code := a.Run(ctx, program, "reserve", "order-0001", "--attempt-id", "attempt-0123456789", "--endpoints", node.URL)
	if code != cli.ExitInterrupted || !strings.Contains(stderr.String(), "--attempt-id attempt-0123456789") {
		t.Errorf("interrupted reserve: exit code %d with %q, want %d and the attempt id",
			code, stderr.String(), cli.ExitInterrupted)
	}
}

func TestCommandsFailOnAResponseOfANonOncedServer(t *testing.T) {
	t.Parallel()
	other := clitest.NewFixedResponseNode(t, 404, "<html>nothing here</html>")
	got := program.Run(t, nil, "", "key", "get", "order-0001", "--endpoints", other.URL)
	if got.Code != cli.ExitNotFound || !strings.Contains(got.Stderr, "not from an onced node") {
		t.Errorf("key get after a web server's 404: %+v, want exit code 4 and \"not from an onced node\"", got)
	}
	hello := clitest.NewFixedResponseNode(t, 200, "hello")
	if got := program.Run(t, nil, "", "node", "ls", "--endpoints", hello.URL); got.Code != cli.ExitInternal {
		t.Errorf("node ls after a web server's 200: %+v, want exit code 1", got)
	}
}

func TestAnEmptyEndpointsFlagIsRefused(t *testing.T) {
	t.Parallel()
	a := &cli.App{}
	root := rootCommand(a)
	for _, name := range []string{"status", "exec"} {
		cmd, _, _ := root.Find([]string{name})
		if err := cmd.ParseFlags([]string{"--endpoints", ""}); err != nil {
			t.Fatal(err)
		}
		if err := root.PersistentPreRunE(cmd, nil); cli.ExitCodeForError(err) != cli.ExitUsage {
			t.Errorf("%s with an empty --endpoints: error = %v, want a usage error", name, err)
		}
	}
}
