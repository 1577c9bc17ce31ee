package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// execLinger is how long exec waits for the output of processes that the command
	// has left running.
	execLinger = 5 * time.Second
	// After that, a slow reader still gets what has backed up. These limits keep a
	// talkative daemon from holding exec: the time spent waiting for more, and a size
	// above what pipes hold.
	backedUpWait  = 250 * time.Millisecond
	backedUpBytes = 2 << 20
)

// outputPipe passes one output of a command through, and keeps a copy of it unless
// there is more than limit.
type outputPipe struct {
	name    string
	in, out *os.File // the command writes to in
	through io.Writer
	limit   int

	done   chan struct{} // closed when the fields below are final
	b      []byte
	over   bool
	failed error  // the first of through
	note   string // for the user
}

func newOutputPipe(name string, through io.Writer, limit int) (*outputPipe, error) {
	out, in, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	p := &outputPipe{name: name, in: in, out: out, through: through, limit: limit, done: make(chan struct{})}
	go func() {
		defer close(p.done)
		defer out.Close()
		if _, err := io.Copy(p, out); err != nil && !p.catchUp() {
			p.handOver()
		}
	}()
	return p, nil
}

// Write never fails: if nobody reads the output any more, the command continues anyway.
func (p *outputPipe) Write(b []byte) (int, error) {
	if p.over = p.over || len(p.b)+len(b) > p.limit; p.over {
		p.b = nil
	} else {
		p.b = append(p.b, b...)
	}
	if _, err := p.through.Write(b); p.failed == nil {
		p.failed = err
	}
	return len(b), nil
}

// commandEnded limits the wait for other writers to linger.
func (p *outputPipe) commandEnded(linger time.Duration) {
	_ = p.out.SetReadDeadline(time.Now().Add(linger))
	p.in.Close()
}

// catchUp passes on what has backed up, and reports whether the output has ended. It
// polls, because a read after its deadline fails even if there is data.
func (p *outputPipe) catchUp() (ended bool) {
	_ = p.out.SetReadDeadline(time.Time{})
	ready := []unix.PollFd{{Fd: int32(p.out.Fd()), Events: unix.POLLIN}}
	buf := make([]byte, 64<<10)
	for wait, room := backedUpWait, backedUpBytes; room > 0; {
		began := time.Now()
		n, err := unix.Poll(ready, int(max(0, wait.Milliseconds())))
		wait -= time.Since(began)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if n <= 0 {
			break
		}
		if n, err = p.out.Read(buf); err != nil {
			return true
		}
		_, _ = p.Write(buf[:n])
		room -= n
	}
	return false
}

// handOver leaves the pipe to a cat, because a process that still writes to it would
// die without a reader. A file or a terminal gets the rest of the output. A pipe or a
// socket does not: its reader would wait for as long as a daemon lives.
func (p *outputPipe) handOver() {
	cat := exec.Command("cat")
	if cat.Err != nil {
		cat = exec.Command("/bin/cat")
	}
	cat.Stdin, cat.Dir, cat.SysProcAttr = p.out, "/", &syscall.SysProcAttr{Setsid: true}
	to := p.through
	if o, ok := to.(*stdout); ok {
		to = o.w
	}
	if f, ok := to.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode()&(os.ModeNamedPipe|os.ModeSocket) == 0 {
			cat.Stdout = f
		}
	}
	if err := cat.Start(); err != nil {
		p.note = fmt.Sprintf("the command has left a process running, which may die when it writes to its %s (%v): redirect that to a file", p.name, err)
		return
	}
	_ = cat.Process.Release()
	if cat.Stdout == nil {
		p.note = "the command has left a process running, whose further " + p.name + " is dropped: redirect it to a file, or wait for the process"
	}
}
