package nodetest

import (
	"context"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/testio"
	"github.com/onced/onced/internal/localcluster"
)

// Process is a running program.
type Process struct {
	*localcluster.Process
	Stdout, Stderr Output

	t testing.TB
}

// LongRaftTimeoutsEnv is the variable that gives a node Raft timeouts of one second, which outlast
// the pauses of a busy machine. The flag --raft-multiplier has precedence over it.
const LongRaftTimeoutsEnv = "ONCED_RAFT_MULTIPLIER=5"

// longestWait limits a wait for something that a test expects to happen.
const longestWait = 3 * time.Minute

// Start starts onced with these arguments. A node gets LongRaftTimeoutsEnv.
func Start(t testing.TB, args ...string) *Process {
	t.Helper()
	var env []string
	if len(args) > 0 && (args[0] == "server" || args[0] == "dev") {
		env = []string{LongRaftTimeoutsEnv}
	}
	return startProcess(t, env, append([]string{BuildOnced(t)}, args...))
}

// StartProgram starts a program, without the ONCED_ variables of this process. It
// is killed when the test ends. If the test has failed, its log shows the program's
// last lines.
func StartProgram(t testing.TB, program string, args ...string) *Process {
	t.Helper()
	return startProcess(t, nil, append([]string{program}, args...))
}

func startProcess(t testing.TB, env, line []string) *Process {
	t.Helper()
	p, cmd := &Process{t: t}, exec.Command(line[0], line[1:]...)
	cmd.Stdout, cmd.Stderr = &p.Stdout, &p.Stderr
	cmd.Env = append(localcluster.CleanEnvironment(), env...)
	var err error
	if p.Process, err = localcluster.Start(cmd); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() {
			t.Logf("%s\n%v. Its last lines:\n%s\n%s",
				strings.Join(p.Cmd.Args, " "), p.Cmd.ProcessState, p.Stdout.Tail(), p.Stderr.Tail())
		}
	})
	return p
}

// Signal sends s, unless the process has ended. After SIGSTOP it returns once every
// thread has stopped: until then the process may still take a request.
func (p *Process) Signal(s syscall.Signal) {
	p.t.Helper()
	if !p.Running() {
		return
	}
	_ = p.Process.Signal(s)
	if s == syscall.SIGSTOP {
		Eventually(p.t, "the process has stopped", p.Paused)
	}
}

// WaitForExit waits for the end of the process and returns its exit code.
func (p *Process) WaitForExit() int {
	p.t.Helper()
	code, ended := p.Wait(time.Minute)
	if !ended {
		p.t.Fatalf("%s did not end within a minute", strings.Join(p.Cmd.Args, " "))
	}
	return code
}

// WaitForLine waits until the process has written text, to stdout or stderr, and returns
// the line that has it.
func (p *Process) WaitForLine(text string) (line string) {
	p.t.Helper()
	Eventually(p.t, "the process prints "+text, func() bool {
		running := p.Running()
		for _, output := range []string{p.Stdout.String(), p.Stderr.String()} {
			for l := range strings.Lines(output) {
				if strings.HasSuffix(l, "\n") && strings.Contains(l, text) {
					line = strings.TrimSuffix(l, "\n")
					return true
				}
			}
		}
		if !running {
			p.t.Fatalf("%s exited without printing %q", strings.Join(p.Cmd.Args, " "), text)
		}
		return false
	})
	return line
}

// Output is the output of a process. It can be read while the process runs.
type Output struct{ testio.Buffer }

// Tail returns the last 25 lines, for the message of a failed test.
func (o *Output) Tail() string {
	lines := strings.Split(strings.TrimRight(o.String(), "\n"), "\n")
	return strings.Join(lines[max(0, len(lines)-25):], "\n")
}

// Eventually calls ok until it returns true. The test fails after a minute.
func Eventually(t testing.TB, what string, ok func() bool) {
	t.Helper()
	poll := time.NewTicker(10 * time.Millisecond)
	defer poll.Stop()
	ctx, cancel := WithElasticTimeout(context.Background(), time.Minute)
	defer cancel()
	for ; !ok(); <-poll.C {
		if ctx.Err() != nil {
			t.Fatalf("timed out after a minute, waiting for this: %s", what)
		}
	}
}
