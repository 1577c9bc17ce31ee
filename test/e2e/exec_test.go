package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

// onced exec, as a fleet runs it: processes of their own against three nodes.
func TestExecRunsACommandOnceAndReplaysItsResult(t *testing.T) {
	t.Parallel()
	n := startDevCluster(t)
	dir := t.TempDir()
	endpoints := make([]string, 3)
	for i := range endpoints {
		endpoints[i] = "http://" + nodetest.Address(n.port[i])
	}

	start := func(key string, args ...string) *nodetest.Process {
		return nodetest.Start(t, append([]string{"exec", "--endpoints", strings.Join(endpoints, ","), "--key", key}, args...)...)
	}
	wantExit := func(t *testing.T, p *nodetest.Process, code int, stdout, stderr string) {
		t.Helper()
		if got := p.WaitForExit(); got != code || p.Stdout.String() != stdout || !strings.Contains(p.Stderr.String(), stderr) {
			t.Errorf("onced exec: exit %d, stdout %q, stderr %q; want exit %d, stdout %q, and %q in stderr",
				got, p.Stdout.String(), p.Stderr.String(), code, stdout, stderr)
		}
	}

	t.Run("once in the fleet", func(t *testing.T) {
		marks := filepath.Join(dir, "marks")
		script := fmt.Sprintf("echo ran >> %s; sleep 0.3; echo out; echo err >&2; exit 3", marks)
		var all []*nodetest.Process
		for range 8 {
			all = append(all, start("job-0001", "--", "sh", "-c", script))
		}
		for _, p := range all {
			wantExit(t, p, 3, "out\n", "err\n")
		}
		wantExit(t, start("job-0001", "--", "sh", "-c", script), 3, "out\n", "err\n")
		if b, _ := os.ReadFile(marks); string(b) != "ran\n" {
			t.Errorf("nine execs with one key wrote %q, want one line from one run", b)
		}
	})

	t.Run("other arguments", func(t *testing.T) {
		wantExit(t, start("job-0001", "--", "true"), 125, "", "idempotency_key_conflict")
	})

	t.Run("cannot start", func(t *testing.T) {
		file := filepath.Join(dir, "plain")
		if err := os.WriteFile(file, []byte("no program"), 0o600); err != nil {
			t.Fatal(err)
		}
		wantExit(t, start("job-0002", "--", "no-such-command-anywhere"), 127, "", "was released")
		wantExit(t, start("job-0002", "--", "no-such-command-anywhere"), 127, "", "was released") // the key is free again
		wantExit(t, start("job-0003", "--", file), 126, "", "was released")
		wantExit(t, start("job-0004", "--", filepath.Join(dir, "nothing")), 127, "", "was released")
		if err := os.Chmod(file, 0o700); err != nil {
			t.Fatal(err)
		}
		wantExit(t, start("job-0003", "--", file), 126, "", "was released") // exec format error
		// A corrected command line can use the same key.
		wantExit(t, start("job-0002", "--", "echo", "mended"), 0, "mended\n", "")
		wantExit(t, start("job-0003", "--", "echo", "mended"), 0, "mended\n", "")
	})

	t.Run("refused", func(t *testing.T) {
		// The advice must be usable although there is no record to inspect.
		wantExit(t, start("short", "--", "true"), 125, "", "a key is 8 to 256 of")
		wantExit(t, start("job-0012", "--namespace", "nowhere", "--", "true"), 125, "", "onced ns set nowhere")
	})

	t.Run("binary output is replayed", func(t *testing.T) {
		for range 2 {
			wantExit(t, start("job-0005", "--", "printf", `\000\377\r\n`), 0, "\x00\xff\r\n", "")
		}
	})

	t.Run("output too large to store", func(t *testing.T) {
		big := strings.Repeat("y\n", 100_000)
		wantExit(t, start("job-0006", "--", "sh", "-c", "yes | head -n 100000"), 0, big, "")
		wantExit(t, start("job-0006", "--", "sh", "-c", "yes | head -n 100000"), 125, "", "exit code 0")
	})

	t.Run("SIGTERM goes to the command", func(t *testing.T) {
		p := start("job-0007", "--", "sh", "-c", `trap "echo got; exit 7" TERM; echo up; while :; do sleep 0.05; done`)
		p.WaitForLine("up")
		p.Signal(syscall.SIGTERM)
		wantExit(t, p, 125, "up\ngot\n", "did not record its exit code 7")
		q := start("job-0008", "--", "sh", "-c", "echo up; exec sleep 100")
		q.WaitForLine("up")
		q.Signal(syscall.SIGTERM)
		wantExit(t, q, 125, "up\n", "onced resolve job-0008")
		wantExit(t, start("job-0008", "--", "sh", "-c", "echo up; exec sleep 100"), 125, "", "idempotency_uncertain")
	})

	t.Run("a killed runner leaves it uncertain", func(t *testing.T) {
		pid := filepath.Join(dir, "pid")
		args := []string{"--lease", "500ms", "--", "sh", "-c", "echo $$ > " + pid + "; echo up; exec sleep 100"}
		p := start("job-0009", args...)
		p.WaitForLine("up")
		wantExit(t, start("job-0009", append([]string{"--wait", "0s"}, args...)...), 125, "", "idempotency_in_flight")
		// A waiter is told the moment that the lease is over.
		waiter := start("job-0009", args...)
		p.Kill()
		wantExit(t, waiter, 125, "", "idempotency_uncertain")
		again := start("job-0009", args...)
		wantExit(t, again, 125, "", "onced resolve job-0009")

		// The command died with it: a person who reads "uncertain" must not find
		// it at work (Linux).
		b, err := os.ReadFile(pid)
		var child int
		if _, serr := fmt.Sscan(string(b), &child); err != nil || serr != nil || child <= 1 {
			t.Fatalf("the command's pid file has %q (%v, %v), want a pid", b, err, serr)
		}
		nodetest.Eventually(t, "the command is gone", func() bool { return syscall.Kill(child, 0) != nil })
	})

	shell := func(script string) *nodetest.Process {
		return nodetest.StartProgram(t, "env", "ONCED_ENDPOINTS="+endpoints[0], "sh", "-c", `onced() { "$0" "$@"; }; `+script, nodetest.BuildOnced(t))
	}

	t.Run("arguments are bytes", func(t *testing.T) {
		for range 2 {
			wantExit(t, start("job-0020", "--", "echo", "caf\xe9"), 0, "caf\xe9\n", "")
		}
		for _, other := range []string{"caf\xe8", "caf\ufffd", "Y2Fm6Q=="} {
			wantExit(t, start("job-0020", "--", "echo", other), 125, "", "idempotency_key_conflict")
		}
	})

	t.Run("ignored signals stay ignored", func(t *testing.T) {
		wantExit(t, shell(`trap '' HUP; onced exec --key job-0021 -- `+
			`sh -c 'for s in HUP INT QUIT; do kill -$s $PPID $$; done; echo alive' & wait $!`), 0, "alive\n", "")
	})

	t.Run("SIGUSR1 goes to the command", func(t *testing.T) {
		wantExit(t, start("job-0022", "--", "sh", "-c", `trap "exit 7" USR1; kill -USR1 $PPID; while :; do sleep 0.05; done`), 7, "", "")
	})

	t.Run("only a failure says that it is replayed", func(t *testing.T) {
		wantExit(t, shell(`for i in 1 2; do onced exec --key job-0023 -- true 2>&1; done`), 0, "", "")
		wantExit(t, shell(`onced exec --key job-0024 -- false 2>&1`), 1, "", "")
		wantExit(t, start("job-0024", "--", "false"), 1, "", "it ran before")
		wantExit(t, shell(`onced key redact job-0024 --reason test >&2 && onced exec --key job-0024 -- false`), 125, "", "it ran before")
	})

	t.Run("settled by a person", func(t *testing.T) {
		settled := func(key, verb string) *nodetest.Process {
			return shell(fmt.Sprintf(`token=$(onced reserve %s --operation exec --request '{"args":["echo"]}' -o json | sed -n 's/.*"token": *"\([0-9]*\)".*/\1/p' | head -1)
				onced %s %[1]s --token $token >&2 && onced exec --key %[1]s -- echo`, key, verb))
		}
		wantExit(t, settled("job-0025", "commit"), 0, "", "")
		wantExit(t, settled("job-0026", "fail --error-code declined"), 125, "", "it ran before, and was recorded as failed (declined)")
	})

	t.Run("redrive", func(t *testing.T) {
		ids := filepath.Join(dir, "ids")
		job := []string{
			"--redrive-for", "1d", "--lease", "1s", "--",
			"sh", "-c", `echo $ONCED_EFFECT_ID >>"$0"; case $(grep -c '' "$0") in 1) kill -9 $PPID;; 2) exit 3;; esac`, ids,
		}
		start("job-0027", job...).WaitForExit()
		wantExit(t, start("job-0027", job[2:]...), 125, "", "idempotency_uncertain")
		job[3] = "30s"
		wantExit(t, start("job-0027", job...), 125, "", "the redrive failed (exit code 3)")
		for range 2 {
			wantExit(t, start("job-0027", job...), 0, "", "")
		}
		if b, _ := os.ReadFile(ids); len(b) != 3*33 || string(b) != strings.Repeat(string(b[:33]), 3) {
			t.Errorf("effect ids of a run and two redrives = %q, want the same id three times", b)
		}
		wantExit(t, start("job-0028", "--redrive-for", "31d", "--", "true"), 2, "", "1s to 30d")
	})

	t.Run("cluster unreachable", func(t *testing.T) {
		p := nodetest.Start(t, "exec", "--endpoints", "http://127.0.0.1:1", "--timeout", "300ms", "--key", "job-0010", "--", "echo", "ran")
		wantExit(t, p, 125, "", "idempotency_unavailable")
	})

	t.Run("interrupted while it waits", func(t *testing.T) {
		p := start("job-0011", "--", "sh", "-c", "echo up; sleep 0.7")
		p.WaitForLine("up")
		w := start("job-0011", "--", "sh", "-c", "echo up; sleep 0.7")
		nodetest.Eventually(t, "the second exec waits, or has the outcome", func() bool {
			return !w.Running() || n.metric(0, "onced_parked_calls")+n.metric(1, "onced_parked_calls")+n.metric(2, "onced_parked_calls") > 0
		})
		w.Signal(syscall.SIGTERM)
		if code := w.WaitForExit(); code != 125 && code != 0 {
			t.Errorf("SIGTERM to a waiting exec: exit code = %d, want 125 or 0: %s", code, w.Stderr.String())
		}
		wantExit(t, p, 0, "up\n", "")
	})
}
