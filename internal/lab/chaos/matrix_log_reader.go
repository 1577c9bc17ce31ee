package chaos

import (
	"context"
	"errors"
	"io"
	"os"
	"sync"
	"syscall"
	"time"
)

// logPipeReader stands for journald or a container runtime: it copies a node's output from a
// named pipe into its log file.
type logPipeReader struct {
	path string // of the pipe
	log  *os.File

	pipe    *os.File
	copying sync.WaitGroup
}

// pipeLogs makes each node write its output into a pipe.
func pipeLogs(cr *cellRun, nodes []*Node) error {
	cr.logReaders = map[*Node]*logPipeReader{}
	for _, n := range nodes {
		n.output = n.Dir + ".pipe"
		if err := syscall.Mkfifo(n.output, 0o600); err != nil {
			return err
		}
		log, err := os.Create(n.Dir + ".log")
		if err != nil {
			return err
		}
		r := &logPipeReader{path: n.output, log: log}
		cr.logReaders[n] = r
		cr.closers = append(cr.closers, log.Close, r.close)
		if err := r.open(); err != nil {
			return err
		}
	}
	return nil
}

// open opens the pipe and starts to copy. It opens it for writing, too, so that it does not
// end when the node does.
func (r *logPipeReader) open() (err error) {
	r.pipe, err = os.OpenFile(r.path, os.O_RDWR, 0)
	if err == nil {
		r.resume()
	}
	return err
}

func (r *logPipeReader) resume() {
	pipe := r.pipe
	_ = pipe.SetDeadline(time.Time{})
	r.copying.Go(func() { _, _ = io.Copy(r.log, struct{ io.Reader }{pipe}) })
}

func (r *logPipeReader) suspend() {
	_ = r.pipe.SetReadDeadline(time.Now())
	r.copying.Wait()
	_ = r.pipe.SetReadDeadline(time.Time{})
}

func (r *logPipeReader) close() error {
	err := r.pipe.Close()
	r.copying.Wait()
	return err
}

// fillPipe fills the pipe, as earlier lines would have, and returns how many bytes that took.
func (r *logPipeReader) fillPipe() (bytes int, err error) {
	fd, err := syscall.Open(r.path, syscall.O_WRONLY|syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	defer syscall.Close(fd)
	for {
		_, err := syscall.Write(fd, []byte{'\n'})
		if errors.Is(err, syscall.EAGAIN) {
			return bytes, nil
		}
		if err != nil {
			return bytes, err
		}
		bytes++
	}
}

func injectLogReaderFault(ctx context.Context, cr *cellRun) (healFunc, error) {
	r := cr.logReaders[cr.victim]
	if cr.result.column == modeFailing {
		return func() (string, error) { return "the pipe had no reader", r.open() }, r.close()
	}
	r.suspend()
	bytes, err := r.fillPipe()
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(ctx)
	if cr.result.column == modeSlow {
		r.copying.Go(func() {
			for sleepCtx(ctx, time.Second) == nil {
				_, _ = io.CopyN(r.log, struct{ io.Reader }{r.pipe}, 100)
			}
		})
	}
	return func() (string, error) {
		stop()
		r.suspend()
		r.resume()
		return proofIfNonzero(bytes, "bytes filled the pipe"), nil
	}, nil
}
