package main

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/signal"
	"path"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/client"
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
		e, ok := errors.AsType[*exitError](new(app).explainExecFailure(err, o, child))
		if !ok || e.code != exitExecFailed || !strings.Contains(e.hint, "onced resolve job-0001 -n batch") || !strings.Contains(e.hint, want) {
			t.Errorf("exec explains %q as %+v, want exit code 125 and a hint with onced resolve and %q", err, e, want)
		}
	}
	got := execUnrecordedOutcomeMessage(&client.UnrecordedError{Key: o.key, Token: "17", Err: client.ErrUnavailable}, o, &execchild.Result{ExitCode: 3})
	if !strings.Contains(got, `onced commit job-0001 -n batch --token 17 --response '{"exitCode":3}'`) {
		t.Errorf("message for an unrecorded outcome = %q, want the commit command with token 17 and exit code 3", got)
	}
}

// startAPITokenRevokingNode serves a cluster that revokes the API token "old" once it has granted a claim and
// due returns true. It counts the refused calls by their verb.
func startAPITokenRevokingNode(t *testing.T, cluster *oncedtest.Cluster, refused map[string]*atomic.Int32, due func() bool) (url string) {
	var revoked atomic.Bool
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		verb := path.Base(r.URL.Path)
		if revoked.Load() && due() && r.Header.Get("Authorization") == "Bearer old" {
			if count := refused[verb]; count != nil {
				count.Add(1)
			}
			w.WriteHeader(http.StatusUnauthorized)
			fmt.Fprint(w, `{"status":401,"code":"unauthorized"}`)
			return
		}
		if verb == "reserve" {
			revoked.Store(true)
		}
		r.Header.Del("Authorization")
		cluster.ServeHTTP(w, r)
	}))
	t.Cleanup(node.Close)
	return node.URL
}

// The API token is refused for longer than the lease, and for longer than a client's Close waits.
func TestExecRetriesItsCommitUntilARefusedAPITokenIsReplaced(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()

	cluster, dir := oncedtest.New(t), t.TempDir()
	var renewals, commits atomic.Int32
	url := startAPITokenRevokingNode(t, cluster, map[string]*atomic.Int32{"extend": &renewals, "commit": &commits}, func() bool {
		_, err := os.Stat(filepath.Join(dir, "effects")) // a grant that comes late is renewed before the start
		return err == nil
	})
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	write("token", "old")
	args := []string{
		"exec", "--endpoints", url, "--no-discovery", "--token-file", filepath.Join(dir, "token"), "--key", "payout-0001", "--lease", "1s",
		"--", "sh", "-c", `echo paid >>"$0/effects"; until [ -e "$0/go" ]; do sleep 0.05; done; echo receipt`, dir,
	}
	first := nodetest.StartProgram(t, "onced", args...) // TestMain has put it on the PATH

	// A lease has time for 7 renewals, and Close for 11 commits.
	nodetest.Eventually(t, "the lease is over", func() bool { return renewals.Load() > 9 || !first.Running() || commits.Load() > 0 })
	write("go", "")
	nodetest.Eventually(t, "Close would have given up", func() bool { return commits.Load() > 13 || !first.Running() })
	write("token", "new")
	if got := awaitProcessResult(first); got.code != 0 || !strings.Contains(got.stderr, "the key is committed") ||
		strings.Contains(got.stderr, "was not recorded") {
		t.Fatalf("exec after its API token was replaced: %+v, want exit code 0 and the key committed", got)
	}

	replay := awaitProcessResult(nodetest.StartProgram(t, "onced", args...))
	if effects, _ := os.ReadFile(filepath.Join(dir, "effects")); replay.stdout != "receipt\n" || string(effects) != "paid\n" {
		t.Errorf("the next exec: %+v with the effects %q, want the receipt replayed and one payment", replay, effects)
	}
}

func TestExecReportsThatItsReleaseWasRefused(t *testing.T) { // not parallel: exec takes over the signals of the process
	url := startAPITokenRevokingNode(t, oncedtest.New(t), nil, func() bool { return true })
	got := runCommand(t, []string{"ONCED_TOKEN=old"}, "",
		"exec", "--endpoints", url, "--no-discovery", "--key", "payout-0001", "--", "no-such-command-anywhere")
	if got.code != exitExecNotFound || !strings.Contains(got.stderr, "could not be released") {
		t.Errorf("exec of a missing command, with its release refused: %+v, want exit code %d and a warning",
			got, exitExecNotFound)
	}
}

// The command handles SIGTERM, and exits with 0 after the first of its two transfers.
func TestExecDoesNotRecordACommandThatItHasStopped(t *testing.T) {
	t.Parallel()
	cluster, dir := oncedtest.New(t), t.TempDir()
	exists := func(name string) bool {
		_, err := os.Stat(filepath.Join(dir, name))
		return err == nil
	}
	url := startAPITokenRevokingNode(t, cluster, nil, func() bool { return exists("transfer-1") && !exists("stopped") })
	if err := os.WriteFile(filepath.Join(dir, "token"), []byte("old"), 0o600); err != nil {
		t.Fatal("the token cannot be written:", err)
	}
	args := []string{
		"exec", "--endpoints", url, "--no-discovery", "--token-file", filepath.Join(dir, "token"),
		"--key", "payout-0001", "--lease", "1s", "--redrive-for", "1h",
		"--", "sh", "-c", `cd "$0"; trap 'touch stopped; exit 0' TERM; touch transfer-1; until [ -e stopped ]; do sleep 0.05; done; touch transfer-2`, dir,
	}

	stopped := awaitProcessResult(nodetest.StartProgram(t, "onced", args...))
	if stopped.code != exitExecFailed || !strings.Contains(stopped.stderr, "did not record its exit code 0") {
		t.Fatalf("the first exec: %+v, want exit code 125 and no record", stopped)
	}

	cluster.Advance(time.Minute)
	if redrive := awaitProcessResult(nodetest.StartProgram(t, "onced", args...)); redrive.code != 0 || !exists("transfer-2") {
		t.Errorf("the next exec: %+v, want it to make the second transfer", redrive)
	}
}

// The first run of the job is interrupted. A second run, if there is one, ends with 0.
// It is not parallel, because an exec in this process would ignore the signals again.
func TestExecNeverRecordsAnInterruptedJobAsDone(t *testing.T) {
	for _, sig := range []os.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT} {
		if signal.Ignored(sig) { // as under nohup. A child inherits that, unless this process has a handler.
			signal.Notify(make(chan os.Signal, 1), sig)
		}
	}
	const wait = "; while :; do sleep 0.05; done"
	for name, c := range map[string]struct {
		window, interruption string
		first, next          int
		runs                 string
	}{
		"exec gets SIGTERM":         {"1h", "kill $PPID" + wait, exitExecFailed, 0, "xx"},
		"the command handles it":    {"1h", "trap 'exit 0' TERM; kill $PPID" + wait, exitExecFailed, 0, "xx"},
		"only the command gets it":  {"1h", "kill $$", exitExecFailed, 0, "xx"},
		"exec gets SIGHUP":          {"1h", "trap 'exit 0' HUP; kill -HUP $PPID" + wait, exitExecFailed, 0, "xx"},
		"SIGHUP kills the command":  {"1h", "kill -HUP $$", exitExecFailed, 0, "xx"},
		"SIGHUP, and no window":     {"0s", "kill -HUP $PPID" + wait, exitExecFailed, exitExecFailed, "x"},
		"Ctrl-C":                    {"1h", "kill -INT $PPID" + wait, 130, 130, "x"},
		"the command exits 143":     {"1h", "exit 143", 143, 143, "x"},
		"another signal kills it":   {"1h", "kill -USR1 $PPID" + wait, 128 + int(syscall.SIGUSR1), 128 + int(syscall.SIGUSR1), "x"},
		"no window":                 {"0s", "kill $PPID" + wait, exitExecFailed, exitExecFailed, "x"},
		"no window, and it exits 0": {"0s", "trap 'exit 0' TERM; kill $PPID" + wait, exitExecFailed, exitExecFailed, "x"},
		"the command gets it first": {"0s", "trap 'kill $PPID; exit 0' TERM; kill $$", exitExecFailed, exitExecFailed, "x"},
		"Ctrl-C, and it exits 0":    {"1h", "trap 'exit 0' INT; kill -INT $PPID" + wait, 130, 130, "x"},
		"Ctrl-C, and it exits 3":    {"0s", "trap 'exit 3' INT; kill -INT $PPID" + wait, 3, 3, "x"},
		"SIGQUIT, and it exits 0":   {"0s", "trap 'exit 0' QUIT; kill -QUIT $PPID" + wait, 131, 131, "x"},
		"USR1, and it exits 0":      {"0s", "trap 'exit 0' USR1; kill -USR1 $PPID" + wait, 0, 0, "x"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cluster, runs := oncedtest.New(t), filepath.Join(t.TempDir(), "runs")
			node := httptest.NewServer(cluster)
			defer node.Close()
			args := []string{
				"exec", "--endpoints", node.URL, "--no-discovery", "--key", "payout-0001", "--redrive-for", c.window,
				"--", "sh", "-c", `printf x >>"$0"; [ $(cat "$0") = x ] || exit 0; ` + c.interruption, runs,
			}

			first := awaitProcessResult(nodetest.StartProgram(t, "onced", args...))
			cluster.Advance(time.Minute)
			next := awaitProcessResult(nodetest.StartProgram(t, "onced", args...))

			if got, _ := os.ReadFile(runs); first.code != c.first || next.code != c.next || string(got) != c.runs {
				t.Errorf("two execs: %+v and %+v after the runs %q, want the exit codes %d and %d after %q",
					first, next, got, c.first, c.next, c.runs)
			}
			if said := first.stderr + next.stderr; c.first != 0 && !strings.Contains(said, "may be half done") {
				t.Errorf("the execs said %q, want that the job may be half done", said)
			}
		})
	}
}

func TestExecOffersARedriveOnlyInItsWindow(t *testing.T) {
	t.Parallel()
	for left, want := range map[time.Duration]string{time.Hour: "run the same command", -time.Second: "is over"} {
		err := &client.UncertainError{Err: errors.New("exit code 0"), RedriveUntil: time.Now().Add(left)}
		e := asExitError(new(app).explainExecFailure(err, execOptions{}, &execchild.Child{Started: true, TerminatedBy: "SIGTERM"}))
		if !strings.Contains(e.hint, want) {
			t.Errorf("hint after SIGTERM with %v of the window left = %q, want %q in it", left, e.hint, want)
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
	shell := func(script string) commandResult {
		return awaitProcessResult(nodetest.StartProgram(t, "sh", "-ec", `cd "$0"; export ONCED_ENDPOINTS="$1"; `+script, dir, node.URL))
	}
	const job = `exec onced exec --no-discovery --key migrate-0042 --ttl 30d --lease 1s -- ` +
		`sh -c 'echo 1 >>steps; until [ -e go ]; do sleep 0.05; done; echo 2 >>steps; exit 3'`

	first := shell(job)
	_, remedy, _ := strings.Cut(first.stderr, "record it with: ")
	remedy, _, _ = strings.Cut(remedy, "\n")
	if first.code != 3 || remedy == "" {
		t.Fatalf("exec: %+v, want the command's exit code 3 and a way to record it", first)
	}

	if got := shell("onced ns hold default --reason restored; " + remedy + "; onced ns open default --reason imported"); got.code != 0 {
		t.Fatalf("%s: %+v, want it to record the outcome", remedy, got)
	}
	restored.Advance(29 * 24 * time.Hour)
	replay := shell(job)
	if steps, _ := os.ReadFile(filepath.Join(dir, "steps")); replay.code != 3 || string(steps) != "1\n2\n" {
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
	var got commandResult
	for timeout := range nodetest.GrowingTimeouts(time.Second) {
		got = runCommand(t, []string{"ONCED_ENDPOINTS=" + proxy.URL}, "", "exec", "--key", "lost-0001", "--timeout", timeout.String(), "--", "true")
		if reserved.Load() {
			break
		}
	}
	if !strings.Contains(got.stderr, "an unused claim was not given back") || !strings.Contains(got.stderr, "lost-0001") {
		t.Errorf("exec whose grant a proxy lost: %+v, want a warning about the unused claim of lost-0001", got)
	}
}
