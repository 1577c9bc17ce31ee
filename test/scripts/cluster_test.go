// Package scripts_test tests scripts/cluster.sh, and with it the real binary in real
// processes.
package scripts_test

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

// clusterScript runs cluster.sh with its own environment.
type clusterScript struct {
	t    *testing.T
	dir  string
	port int
	cwd  string
	env  []string
}

func newClusterScript(t *testing.T) *clusterScript {
	t.Helper()
	if runtime.GOOS == "windows" {
		nodetest.SkipForMissing(t, "bash")
	}
	bin := nodetest.BuildOnced(t)
	dir := filepath.Join(t.TempDir(), "cluster with a space")
	port := nodetest.FreePortBlock(t)
	c := &clusterScript{t: t, dir: dir, port: port, cwd: t.TempDir(), env: []string{
		"CLUSTER_DIR=" + dir, "CLUSTER_BIN=" + bin, "CLUSTER_PORT=" + strconv.Itoa(port),
		"ONCED_DRAIN_DELAY=0s", // the nodes have no callers
	}}
	t.Cleanup(func() {
		if got := c.tryRun("stop"); got.code != 0 {
			t.Errorf("cluster.sh stop: %+v, want exit 0", got)
		}
		if t.Failed() {
			for _, n := range []string{"n1", "n2", "n3"} {
				b, _ := os.ReadFile(filepath.Join(dir, n+".log"))
				t.Logf("%s.log:\n%s", n, b)
			}
		}
	})
	return c
}

type scriptResult struct {
	code           int
	stdout, stderr string
}

// tryRun runs a command from a directory outside the project.
func (c *clusterScript) tryRun(args ...string) scriptResult {
	c.t.Helper()
	script, err := filepath.Abs("../../scripts/cluster.sh")
	if err != nil {
		c.t.Fatal(err)
	}
	cmd := exec.Command(script, args...)
	cmd.Dir = c.cwd
	cmd.Env = slices.Concat(os.Environ(), []string{nodetest.LongRaftTimeoutsEnv}, c.env)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err = cmd.Run()
	if _, isExit := err.(*exec.ExitError); err != nil && !isExit {
		c.t.Fatalf("cluster.sh could not be run: %v", err)
	}
	return scriptResult{cmd.ProcessState.ExitCode(), stdout.String(), stderr.String()}
}

func (c *clusterScript) mustRun(args ...string) string {
	c.t.Helper()
	got := c.tryRun(args...)
	if got.code != 0 {
		c.t.Fatalf("cluster.sh %s: %+v, want exit 0", strings.Join(args, " "), got)
	}
	return got.stdout
}

// assertFails checks that the command exits with 1 and prints a text.
func (c *clusterScript) assertFails(says string, args ...string) {
	c.t.Helper()
	if got := c.tryRun(args...); got.code != 1 || !strings.Contains(got.stderr, says) {
		c.t.Errorf("cluster.sh %s: %+v, want exit 1 and %q", strings.Join(args, " "), got, says)
	}
}

func (c *clusterScript) endpoint(n int) string {
	return "http://127.0.0.1:" + strconv.Itoa(c.port+10*(n-1))
}

func (c *clusterScript) httpStatus(n int, path string) int {
	client := &http.Client{Timeout: time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	res, err := client.Get(c.endpoint(n) + path)
	if err != nil {
		return 0
	}
	defer res.Body.Close()
	_, _ = io.Copy(io.Discard, res.Body)
	return res.StatusCode
}

func (c *clusterScript) pid(n int) int {
	c.t.Helper()
	b, err := os.ReadFile(filepath.Join(c.dir, fmt.Sprintf("n%d.pid", n)))
	if err != nil {
		c.t.Fatal(err)
	}
	pid, err := strconv.Atoi(strings.Fields(string(b))[0])
	if err != nil {
		c.t.Fatal(err)
	}
	return pid
}

// Runs all commands on one cluster.
func TestClusterScriptStartsKillsPausesAndStopsNodes(t *testing.T) {
	t.Parallel()
	c := newClusterScript(t)
	want := c.endpoint(1) + "\n" + c.endpoint(2) + "\n" + c.endpoint(3) + "\n"
	if got := c.mustRun("endpoints"); got != want {
		t.Errorf("endpoints before start = %q, want %q", got, want)
	}
	if got := c.mustRun("status"); strings.Count(got, "stopped") != 3 {
		t.Errorf("status before start = %q, want three stopped nodes", got)
	}
	c.assertFails("n2 is not running", "kill", "2")

	c.mustRun("start", "--", "--raft-multiplier", "1", "--drain-delay", "10ms")
	for n := 1; n <= 3; n++ {
		if got := c.httpStatus(n, "/readyz"); got != 200 {
			t.Errorf("n%d: /readyz after start = %d, want 200", n, got)
		}
	}
	first := c.pid(1)
	if got := c.mustRun("start"); !strings.Contains(got, "already running") || c.pid(1) != first {
		t.Errorf("second start printed %q, want \"already running\" and no new process", got)
	}
	leader := strings.TrimSuffix(c.mustRun("leader"), "\n")
	if leader != "1" && leader != "2" && leader != "3" {
		t.Fatalf("leader printed %q, want 1, 2 or 3", leader)
	}
	if got := c.mustRun("status"); strings.Count(got, "ready") != 3 || strings.Count(got, "leads") != 1 {
		t.Errorf("status after start = %q, want three ready nodes, of which one leads", got)
	}

	// kill: another node becomes the leader. restart uses the arguments of start.
	c.mustRun("kill", "n"+leader)
	second := strings.TrimSuffix(c.mustRun("leader"), "\n")
	if second == leader {
		t.Errorf("n%s is still named as the leader after it was killed", leader)
	}
	if got := c.tryRun("start"); got.code != 0 || !strings.Contains(got.stdout, "started n"+leader) {
		t.Errorf("start with one node down: %+v, want exit 0 and n%s started", got, leader)
	}
	n, _ := strconv.Atoi(leader)
	before := c.pid(n)
	c.mustRun("restart", leader)
	if c.httpStatus(n, "/healthz") != 200 || c.pid(n) == before {
		t.Errorf("restart of a running node: process %d, then %d, want a new and healthy one", before, c.pid(n))
	}
	if runtime.GOOS == "linux" {
		args, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", c.pid(n)))
		if !bytes.Contains(args, []byte("--raft-multiplier\x001\x00")) {
			t.Errorf("restart forgot the arguments: %q", args)
		}
	}

	// pause: the node neither responds nor leads. resume: it responds again.
	paused, _ := strconv.Atoi(second)
	c.mustRun("pause", second)
	if third := c.mustRun("leader"); third == second+"\n" {
		t.Errorf("n%s is still named as the leader while it is paused", second)
	}
	if got := c.mustRun("status"); !strings.Contains(got, "paused") {
		t.Errorf("status after pause = %q, want a paused node", got)
	}
	if got := c.httpStatus(paused, "/healthz"); got != 0 {
		t.Errorf("/healthz of a paused node = %d, want no response", got)
	}
	c.mustRun("resume", "n"+second)
	nodetest.Eventually(t, "the resumed node is ready", func() bool { return c.httpStatus(paused, "/readyz") == 200 })
	c.mustRun("pause", second)
	c.mustRun("restart", second) // even if it is paused

	// Invalid commands change nothing.
	c.assertFails("which node", "kill")
	c.assertFails("which node", "kill", "4")
	c.assertFails("unknown command", "begin")
	c.assertFails("come after --", "start", "--x")
	c.assertFails("takes no arguments", "stop", "--", "--x")
	c.assertFails("n1 runs", "wipe", "1")
	elsewhere := *c
	elsewhere.env = append(append([]string(nil), c.env...), "CLUSTER_PORT="+strconv.Itoa(nodetest.FreePortBlock(t)))
	elsewhere.assertFails("stop them first", "start")

	// stop keeps data and logs, and no process remains.
	pids := []int{c.pid(1), c.pid(2), c.pid(3)}
	c.mustRun("stop")
	for _, pid := range pids {
		if isProcessRunning(pid) {
			t.Errorf("process %d runs after stop", pid)
		}
	}
	for _, f := range []string{"n1", "n2.log", "n3"} {
		if _, err := os.Stat(filepath.Join(c.dir, f)); err != nil {
			t.Error(err)
		}
	}
	c.mustRun("stop")
	c.mustRun("start")
}

// isProcessRunning reports whether a process is running. A process that has ended and was not
// reaped is not.
func isProcessRunning(pid int) bool {
	if syscall.Kill(pid, 0) != nil {
		return false
	}
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	return err == nil && !bytes.Contains(b, []byte(") Z "))
}

// A node with a known id and an empty disk has forgotten its votes and its log (B09). So it
// is refused before it serves anything, with an error that says what to do.
func TestB09_WipedNodeIsRefused(t *testing.T) {
	t.Parallel()
	c := newClusterScript(t)
	c.mustRun("start")
	c.mustRun("kill", "3")
	c.mustRun("wipe", "3")
	if _, err := os.Stat(filepath.Join(c.dir, "n3")); !os.IsNotExist(err) {
		t.Errorf("wipe left its data: %v", err)
	}
	c.assertFails("n3 was a member of this cluster with other data. Put the old disk back", "restart", "3")
	c.assertFails("ended instead of answering /healthz: n3", "restart", "n3")
	nodetest.Eventually(t, "n1 is ready, also if n3 was the leader", func() bool { return c.httpStatus(1, "/readyz") == 200 })
}

// If a process id was reused, the new process never gets a signal.
func TestClusterScriptDoesNotSignalAReusedPID(t *testing.T) {
	t.Parallel()
	c := newClusterScript(t)
	unrelated := exec.Command("sleep", "60")
	if err := unrelated.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- unrelated.Wait() }()
	defer func() {
		_ = unrelated.Process.Kill()
		<-ended
	}()

	if err := os.MkdirAll(c.dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{"%d 1\n", "%d\n", "%d \n"} {
		if err := os.WriteFile(filepath.Join(c.dir, "n1.pid"), fmt.Appendf(nil, line, unrelated.Process.Pid), 0o600); err != nil {
			t.Fatal(err)
		}
		c.assertFails("n1 is not running", "kill", "1")
		c.assertFails("n1 is not running", "pause", "1")
		c.mustRun("stop")
	}

	select {
	case err := <-ended:
		ended <- err
		t.Error("a process that is not ours was ended:", err)
	default:
	}
}

// If start fails, it prints the reason from the log.
func TestClusterScriptPrintsWhyAStartFailed(t *testing.T) {
	t.Parallel()
	c := newClusterScript(t)
	l, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(c.port+10)))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c.assertFails(fmt.Sprintf("--http-addr 127.0.0.1:%d cannot be listened on: address already in use", c.port+10), "start")
}

// Without a binary, all commands except start fail: none of them builds one.
func TestClusterScriptRestartDoesNotBuildTheBinary(t *testing.T) {
	t.Parallel()
	c := newClusterScript(t)
	c.env = append(c.env, "CLUSTER_BIN=")
	c.assertFails("no binary: run cluster.sh start first", "restart", "1")
}
