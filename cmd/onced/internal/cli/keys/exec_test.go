package keys

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"path"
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
