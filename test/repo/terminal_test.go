package repotest

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

// The two terminals in which a page's commands are typed, and their ports.

// runningProcessGroups are the process groups that this test started and has not seen end.
var runningProcessGroups sync.Map // of int to nothing

// killGroupsOnSignal kills the running process groups when this process gets SIGINT or SIGTERM, which
// do not reach them.
func killGroupsOnSignal() (stop func()) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	go func() {
		if _, signalled := <-signals; !signalled {
			return
		}
		runningProcessGroups.Range(func(group, _ any) bool {
			_ = syscall.Kill(-group.(int), syscall.SIGKILL)
			return true
		})
		os.Exit(130)
	}()
	return func() {
		signal.Stop(signals)
		close(signals)
	}
}

// terminalProcess is a command that runs until Ctrl-C.
type terminalProcess struct {
	cmd   *exec.Cmd
	lines chan string
	ended chan struct{} // closed when it is gone; err is set before
	err   error

	mu     sync.Mutex // guards stderr
	stderr bytes.Buffer
	once   sync.Once
}

func startInTerminal(t *testing.T, command string) *terminalProcess {
	t.Helper()
	term := &terminalProcess{cmd: exec.Command("bash", "-c", command), lines: make(chan string, 1000), ended: make(chan struct{})}
	term.cmd.Env = cleanEnvironment()
	// A terminal sends Ctrl-C to the group of what it runs.
	term.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	term.cmd.Stderr = term
	out, err := term.cmd.StdoutPipe()
	if err == nil {
		err = term.cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	runningProcessGroups.Store(term.cmd.Process.Pid, nil)

	go func() {
		s := bufio.NewScanner(out)
		for s.Scan() {
			term.lines <- s.Text()
		}
		close(term.lines)
		term.err = term.cmd.Wait()
		runningProcessGroups.Delete(term.cmd.Process.Pid)
		close(term.ended)
	}()
	return term
}

// Write takes what the command writes to its standard error.
func (t *terminalProcess) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.stderr.Write(b)
}

func (t *terminalProcess) stderrText() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.stderr.String()
}

// readUntilLine waits for a line of output, and gives all up to it.
func (t *terminalProcess) readUntilLine(last string, limit time.Duration) (out string, ok bool) {
	late := time.NewTimer(limit)
	defer late.Stop()
	for {
		select {
		case line, more := <-t.lines:
			if !more {
				return out, false
			}
			out += line + "\n"
			if line == last {
				return out, true
			}
		case <-late.C:
			return out, false
		}
	}
}

// pressCtrlCAndAwaitExit presses Ctrl-C and waits until everything is gone. Unless test is nil, anything but a
// clean exit fails it.
func (t *terminalProcess) pressCtrlCAndAwaitExit(test *testing.T) {
	t.once.Do(func() {
		group := -t.cmd.Process.Pid
		_ = syscall.Kill(group, syscall.SIGINT)
		select {
		case <-t.ended:
		case <-time.After(endTimeout):
			_ = syscall.Kill(group, syscall.SIGKILL)
			<-t.ended
			if test != nil {
				test.Errorf("Ctrl-C did not end %s within %v", t.cmd.Args[2], endTimeout)
			}
		}

		// After Ctrl-C go run exits with 1. It names the program's own status if that is not 0.
		clean := t.err == nil || strings.HasPrefix(t.cmd.Args[2], "go run ") && !regexp.MustCompile(`(?m)^(exit status|signal:) `).MatchString(t.stderrText())
		if test != nil && !clean {
			test.Errorf("after Ctrl-C %s ended with %v, want a clean exit\n%s", t.cmd.Args[2], t.err, t.stderrText())
		}
	})
}

// bashShell is the second terminal: commands go in as they would be pasted.
type bashShell struct {
	t     *testing.T
	cmd   *exec.Cmd
	in    io.WriteCloser
	out   *bufio.Reader
	env   []string
	count int
}

func startShell(t *testing.T, base int) *bashShell {
	t.Helper()
	s := &bashShell{t: t, cmd: exec.Command("bash", "--noprofile", "--norc")}
	s.env = append(cleanEnvironment(), "CLUSTER_PORT="+strconv.Itoa(base), "CLUSTER_DIR="+t.TempDir())
	s.cmd.Env = s.env
	s.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	in, err := s.cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	s.in, s.out = in, bufio.NewReader(r)
	s.cmd.Stdout, s.cmd.Stderr = w, w
	if err := s.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	runningProcessGroups.Store(s.cmd.Process.Pid, nil)
	_ = w.Close()
	t.Cleanup(func() { _ = r.Close() })
	return s
}

// run pastes a block and gives all that it prints.
func (s *bashShell) run(where, commands string) string {
	s.t.Helper()
	s.count++
	mark := fmt.Sprintf("block-%d-%016x", s.count, rand.Uint64())
	if _, err := fmt.Fprintf(s.in, "%s\necho %s\n", commands, mark); err != nil {
		s.t.Fatal(err)
	}

	type result struct {
		out string
		err error
	}
	done := make(chan result, 1)
	go func() {
		var out strings.Builder
		for {
			line, err := s.out.ReadString('\n')
			if before, found := strings.CutSuffix(line, mark+"\n"); found {
				out.WriteString(before)
				done <- result{out.String(), nil}
				return
			}
			out.WriteString(line)
			if err != nil {
				done <- result{out.String(), err}
				return
			}
		}
	}()

	select {
	case r := <-done:
		if r.err != nil {
			s.t.Fatalf("%s: the shell ended: %v\n%s", where, r.err, r.out)
		}
		return r.out
	case <-time.After(blockTimeout):
		_ = syscall.Kill(-s.cmd.Process.Pid, syscall.SIGKILL)
		s.t.Fatalf("%s: not done within %v; printed:\n%s", where, blockTimeout, (<-done).out)
		return ""
	}
}

// closeAndStopCluster ends the shell, and the processes of cluster.sh if a page was not
// followed to its end.
func (s *bashShell) closeAndStopCluster() {
	_ = s.in.Close()
	_ = s.cmd.Wait()
	stop := exec.Command("scripts/cluster.sh", "stop")
	stop.Env = s.env
	if out, err := stop.CombinedOutput(); err != nil {
		s.t.Errorf("cluster.sh stop: %v\n%s", err, out)
	}
	runningProcessGroups.Delete(s.cmd.Process.Pid)
}

// cleanEnvironment returns this process's environment, without the variables that would affect the commands.
func cleanEnvironment() (env []string) {
	for _, kv := range os.Environ() {
		if !strings.HasPrefix(kv, "ONCED_") && !strings.HasPrefix(kv, "CLUSTER_") {
			env = append(env, kv)
		}
	}
	return append(env, nodetest.LongRaftTimeoutsEnv)
}

// portOffsets are the distances from the first port to those of three nodes, a gateway, its admin
// port and the service behind it.
var portOffsets = []int{0, 1, 10, 11, 20, 21, 33, 34, 43}

const pagePort = 4747

// toTestPorts puts the ports of this run in the place of those of the pages.
func toTestPorts(s string, base int) string { return shiftPortsInText(s, pagePort, base) }

// toPagePorts does the reverse.
func toPagePorts(s string, base int) string { return shiftPortsInText(s, base, pagePort) }

// shiftPortsInText leaves the numbers of JSON alone: one of them may equal a port.
func shiftPortsInText(s string, from, to int) string {
	return regexp.MustCompile(`"?:\d+\b`).ReplaceAllStringFunc(s, func(port string) string {
		if port[0] == '"' {
			return port
		}
		n, _ := strconv.Atoi(port[1:])
		for _, o := range portOffsets {
			if n == from+o {
				return ":" + strconv.Itoa(to+o)
			}
		}
		return port
	})
}

func findFreeBasePort(t *testing.T) int { return nodetest.FreePorts(t, slices.Max(portOffsets)+1) }

func TestPortRewritingLeavesJSONNumbersAlone(t *testing.T) {
	t.Parallel()
	const want = `http://127.0.0.1:4757 {"leaseRemainingMs":30000}`
	if got := toPagePorts(toTestPorts(want, 30000), 30000); got != want {
		t.Errorf("moving the ports and moving them back = %s, want %s", got, want)
	}
}
