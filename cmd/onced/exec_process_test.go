package main

import (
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

	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/cmd/onced/internal/cli/keys"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/oncedtest"
)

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
	if got := clitest.AwaitProcessResult(first); got.Code != 0 || !strings.Contains(got.Stderr, "the key is committed") ||
		strings.Contains(got.Stderr, "was not recorded") {
		t.Fatalf("exec after its API token was replaced: %+v, want exit code 0 and the key committed", got)
	}

	replay := clitest.AwaitProcessResult(nodetest.StartProgram(t, "onced", args...))
	if effects, _ := os.ReadFile(filepath.Join(dir, "effects")); replay.Stdout != "receipt\n" || string(effects) != "paid\n" {
		t.Errorf("the next exec: %+v with the effects %q, want the receipt replayed and one payment", replay, effects)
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

	stopped := clitest.AwaitProcessResult(nodetest.StartProgram(t, "onced", args...))
	if stopped.Code != keys.ExitExecFailed || !strings.Contains(stopped.Stderr, "did not record its exit code 0") {
		t.Fatalf("the first exec: %+v, want exit code 125 and no record", stopped)
	}

	cluster.Advance(time.Minute)
	if redrive := clitest.AwaitProcessResult(nodetest.StartProgram(t, "onced", args...)); redrive.Code != 0 || !exists("transfer-2") {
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
		"exec gets SIGTERM":         {"1h", "kill $PPID" + wait, keys.ExitExecFailed, 0, "xx"},
		"the command handles it":    {"1h", "trap 'exit 0' TERM; kill $PPID" + wait, keys.ExitExecFailed, 0, "xx"},
		"only the command gets it":  {"1h", "kill $$", keys.ExitExecFailed, 0, "xx"},
		"exec gets SIGHUP":          {"1h", "trap 'exit 0' HUP; kill -HUP $PPID" + wait, keys.ExitExecFailed, 0, "xx"},
		"SIGHUP kills the command":  {"1h", "kill -HUP $$", keys.ExitExecFailed, 0, "xx"},
		"SIGHUP, and no window":     {"0s", "kill -HUP $PPID" + wait, keys.ExitExecFailed, keys.ExitExecFailed, "x"},
		"Ctrl-C":                    {"1h", "kill -INT $PPID" + wait, 130, 130, "x"},
		"the command exits 143":     {"1h", "exit 143", 143, 143, "x"},
		"another signal kills it":   {"1h", "kill -USR1 $PPID" + wait, 128 + int(syscall.SIGUSR1), 128 + int(syscall.SIGUSR1), "x"},
		"no window":                 {"0s", "kill $PPID" + wait, keys.ExitExecFailed, keys.ExitExecFailed, "x"},
		"no window, and it exits 0": {"0s", "trap 'exit 0' TERM; kill $PPID" + wait, keys.ExitExecFailed, keys.ExitExecFailed, "x"},
		"the command gets it first": {"0s", "trap 'kill $PPID; exit 0' TERM; kill $$", keys.ExitExecFailed, keys.ExitExecFailed, "x"},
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

			first := clitest.AwaitProcessResult(nodetest.StartProgram(t, "onced", args...))
			cluster.Advance(time.Minute)
			next := clitest.AwaitProcessResult(nodetest.StartProgram(t, "onced", args...))

			if got, _ := os.ReadFile(runs); first.Code != c.first || next.Code != c.next || string(got) != c.runs {
				t.Errorf("two execs: %+v and %+v after the runs %q, want the exit codes %d and %d after %q",
					first, next, got, c.first, c.next, c.runs)
			}
			if said := first.Stderr + next.Stderr; c.first != 0 && !strings.Contains(said, "may be half done") {
				t.Errorf("the execs said %q, want that the job may be half done", said)
			}
		})
	}
}

func TestExecReportsThatItsReleaseWasRefused(t *testing.T) { // not parallel: exec takes over the signals of the process
	url := startAPITokenRevokingNode(t, oncedtest.New(t), nil, func() bool { return true })
	got := program.Run(t, []string{"ONCED_TOKEN=old"}, "",
		"exec", "--endpoints", url, "--no-discovery", "--key", "payout-0001", "--", "no-such-command-anywhere")
	if got.Code != keys.ExitExecNotFound || !strings.Contains(got.Stderr, "could not be released") {
		t.Errorf("exec of a missing command, with its release refused: %+v, want exit code %d and a warning",
			got, keys.ExitExecNotFound)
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
