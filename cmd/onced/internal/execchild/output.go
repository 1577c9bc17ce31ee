package execchild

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
	// outputLinger is how long exec waits for the output of processes that the command
	// has left running.
	outputLinger = 5 * time.Second
	// After outputLinger, a slow reader still gets the output that is waiting in the pipe. Two limits
	// keep a daemon that never stops writing from blocking exec: the time spent waiting for more
	// output, and a size above the capacity of a pipe.
	backlogWait  = 250 * time.Millisecond
	backlogBytes = 2 << 20
)

// recordingOutputPipe forwards the stdout or stderr of a command, and keeps a copy of it unless it has more
// than limit bytes.
type recordingOutputPipe struct {
	name        string
	in, out     *os.File // the command writes to in
	destination io.Writer
	limit       int

	done       chan struct{} // closed when the fields below are final
	recorded   []byte
	incomplete bool   // the output had more than limit bytes, or had not ended
	writeErr   error  // the first error of destination
	warning    string // for the user
}

func newRecordingOutputPipe(name string, destination io.Writer, limit int) (*recordingOutputPipe, error) {
	out, in, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	p := &recordingOutputPipe{name: name, in: in, out: out, destination: destination, limit: limit, done: make(chan struct{})}
	go func() {
		defer close(p.done)
		defer out.Close()
		if _, err := io.Copy(p, out); err != nil && !p.forwardBacklog() {
			p.incomplete = true
			p.handOverToCatProcess()
		}
	}()
	return p, nil
}

// Write never fails: if nobody reads the output any more, the command continues anyway.
func (p *recordingOutputPipe) Write(b []byte) (int, error) {
	if p.incomplete = p.incomplete || len(p.recorded)+len(b) > p.limit; p.incomplete {
		p.recorded = nil
	} else {
		p.recorded = append(p.recorded, b...)
	}
	if _, err := p.destination.Write(b); p.writeErr == nil {
		p.writeErr = err
	}
	return len(b), nil
}

// closeWriterAndSetDeadline is called when the command has ended. Processes that it has left
// running may write for linger more.
func (p *recordingOutputPipe) closeWriterAndSetDeadline(linger time.Duration) {
	_ = p.out.SetReadDeadline(time.Now().Add(linger))
	p.in.Close()
}

// forwardBacklog forwards what is waiting in the pipe, and reports whether the output has ended. It
// polls, because a read after its deadline fails even if there is data.
func (p *recordingOutputPipe) forwardBacklog() (ended bool) {
	_ = p.out.SetReadDeadline(time.Time{})
	ready := []unix.PollFd{{Fd: int32(p.out.Fd()), Events: unix.POLLIN}}
	buf := make([]byte, 64<<10)
	for wait, bytesLeft := backlogWait, backlogBytes; bytesLeft > 0; {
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
		bytesLeft -= n
	}
	return false
}

// handOverToCatProcess starts cat to read the pipe, because a process that still writes to it would
// die without a reader. A file or a terminal gets the rest of the output. A pipe or a
// socket does not: its reader would wait for as long as a daemon lives.
func (p *recordingOutputPipe) handOverToCatProcess() {
	cat := exec.Command("cat")
	if cat.Err != nil {
		cat = exec.Command("/bin/cat")
	}
	cat.Stdin, cat.Dir, cat.SysProcAttr = p.out, "/", &syscall.SysProcAttr{Setsid: true}
	to := p.destination
	if wrapper, ok := to.(interface{ Unwrap() io.Writer }); ok {
		to = wrapper.Unwrap()
	}
	if f, ok := to.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode()&(os.ModeNamedPipe|os.ModeSocket) == 0 {
			cat.Stdout = f
		}
	}
	if err := cat.Start(); err != nil {
		p.warning = fmt.Sprintf("the command has left a process running, "+
			"which may die when it writes to its %s (%v): redirect that to a file", p.name, err)
		return
	}
	_ = cat.Process.Release()
	if cat.Stdout == nil {
		p.warning = "the command has left a process running, whose further " + p.name + " is dropped: " +
			"redirect it to a file, or wait for the process"
	}
}
