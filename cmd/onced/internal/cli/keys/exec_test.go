package keys

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/cmd/onced/internal/execchild"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/oncedtest"
)

// When exec does not know how a command ended, its hint is a resolve with the fencing token
// of this run. The token of an earlier run has to be looked up first.
func TestExecSaysHowToSettleAnUncertainOutcome(t *testing.T) {
	t.Parallel()
	o := execOptions{key: "job-0001", namespace: "batch"}
	child := &execchild.Child{Started: true}
	for want, err := range map[string]error{
		"--token 17 ":                     &client.UncertainError{Key: o.key, Token: "17", Err: errors.New("no child processes")},
		"onced key get job-0001 -n batch": client.ErrUncertain,
	} {
		e, ok := errors.AsType[*cli.ExitError](explainExecFailure(new(cli.App), err, o, child))
		if !ok || e.Code != ExitExecFailed || !strings.Contains(e.Hint, "onced resolve job-0001 -n batch") || !strings.Contains(e.Hint, want) {
			t.Errorf("exec explains %q as %+v, want exit code 125 and a hint with onced resolve and %q", err, e, want)
		}
	}
	got := execUnrecordedOutcomeMessage(&client.UnrecordedError{Key: o.key, Token: "17", Err: client.ErrUnavailable}, o, &execchild.Result{ExitCode: 3})
	if !strings.Contains(got, `onced commit job-0001 -n batch --token 17 --response '{"exitCode":3}'`) {
		t.Errorf("message for an unrecorded outcome = %q, want the commit command with token 17 and exit code 3", got)
	}
}

func TestExecOffersARedriveOnlyInItsWindow(t *testing.T) {
	t.Parallel()
	for left, want := range map[time.Duration]string{time.Hour: "run the same command", -time.Second: "is over"} {
		err := &client.UncertainError{Err: errors.New("exit code 0"), RedriveUntil: time.Now().Add(left)}
		e := cli.AsExitError(explainExecFailure(new(cli.App), err, execOptions{}, &execchild.Child{Started: true, TerminatedBy: "SIGTERM"}))
		if !strings.Contains(e.Hint, want) {
			t.Errorf("hint after SIGTERM with %v of the window left = %q, want %q in it", left, e.Hint, want)
		}
	}
	if hint := finishByRedriveHint(time.Time{}); hint != "" {
		t.Errorf("hint after SIGTERM without a window = %q, want nothing about a redrive", hint)
	}
}

// A restore is played by a second cluster, which does not know the key.
func TestExecFinishesItsCommandAfterARestore(t *testing.T) {
	t.Parallel()
	before, restored, dir := oncedtest.New(t), oncedtest.New(t), t.TempDir()
	var renewals atomic.Int32
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := os.Stat(filepath.Join(dir, "steps")); err != nil {
			before.ServeHTTP(w, r)
			return
		}
		if path.Base(r.URL.Path) == "extend" && renewals.Add(1) == 3 {
			_ = os.WriteFile(filepath.Join(dir, "go"), nil, 0o600)
		}
		restored.ServeHTTP(w, r)
	}))
	t.Cleanup(node.Close)
	shell := func(script string) clitest.Result {
		return clitest.AwaitProcessResult(nodetest.StartProgram(t, "sh", "-ec", `cd "$0"; export ONCED_ENDPOINTS="$1"; `+script, dir, node.URL))
	}
	const job = `exec onced exec --no-discovery --key migrate-0042 --ttl 30d --lease 1s -- ` +
		`sh -c 'echo 1 >>steps; until [ -e go ]; do sleep 0.05; done; echo 2 >>steps; exit 3'`

	first := shell(job)
	_, remedy, _ := strings.Cut(first.Stderr, "record it with: ")
	remedy, _, _ = strings.Cut(remedy, "\n")
	if first.Code != 3 || remedy == "" {
		t.Fatalf("exec: %+v, want the command's exit code 3 and a way to record it", first)
	}

	if got := shell("onced ns hold default --reason restored; " + remedy + "; onced ns open default --reason imported"); got.Code != 0 {
		t.Fatalf("%s: %+v, want it to record the outcome", remedy, got)
	}
	restored.Advance(29 * 24 * time.Hour)
	replay := shell(job)
	if steps, _ := os.ReadFile(filepath.Join(dir, "steps")); replay.Code != 3 || string(steps) != "1\n2\n" {
		t.Errorf("the next exec: %+v with the steps %q, want exit code 3 and each step once", replay, steps)
	}
}

func TestExecWarnsOfAnUnusedClaimThatItCouldNotAbandon(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	cluster := oncedtest.New(t)
	var reserved atomic.Bool
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet { // exec reads the policy first
			cluster.ServeHTTP(w, r)
			return
		}
		if path.Base(r.URL.Path) == "reserve" {
			cluster.ServeHTTP(httptest.NewRecorder(), r)
			reserved.Store(true)
		}
		w.WriteHeader(http.StatusBadGateway)
	}))
	defer proxy.Close()
	var got clitest.Result
	for timeout := range nodetest.GrowingTimeouts(time.Second) {
		got = program.Run(t, []string{"ONCED_ENDPOINTS=" + proxy.URL}, "", "exec", "--key", "lost-0001", "--timeout", timeout.String(), "--", "true")
		if reserved.Load() {
			break
		}
	}
	if !strings.Contains(got.Stderr, "an unused claim was not given back") || !strings.Contains(got.Stderr, "lost-0001") {
		t.Errorf("exec whose grant a proxy lost: %+v, want a warning about the unused claim of lost-0001", got)
	}
}
