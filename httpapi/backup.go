package httpapi

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/pace"
)

// BackupPath is the path of backups. A backup is larger than a node should buffer, and
// its length is not known in advance: a server must send it while it is written.
const BackupPath = "/v1/cluster/backup"

// BackupTime is how long a caller should wait for more of a backup.
const BackupTime = 30 * time.Minute

// backupStall is how long a caller may leave a backup unread. Until the backup ends, the node
// keeps the old versions of everything that changes, and erases nothing.
const backupStall = time.Minute

// serveBackup sends the whole state, including everything that was acknowledged before
// the call. A backup that breaks off has neither a trailer nor a last chunk.
func (c *call) serveBackup() *reply {
	select {
	case c.srv.backup <- struct{}{}:
		defer func() { <-c.srv.backup }()
	default:
		return c.refuse(&idem.Error{Code: idem.CodeTooManyRequests, Detail: "this node sends one backup at a time: use another node, or retry when the running backup is done"})
	}
	if _, _, err := c.read(fsm.ReadOptions{Strong: true}, func(*fsm.Machine, fsm.Moment) {}); err != nil {
		return c.refuse(err)
	}
	view := c.srv.node.View()
	defer view.Release()
	h := c.w.Header()
	c.headers(h)
	h["Content-Type"] = []string{"application/octet-stream"}
	h["Content-Disposition"] = []string{fmt.Sprintf("attachment; filename=%q", view.BackupName())}
	c.lines.reply(h, &reply{index: view.Index(), at: view.Moment().Time}, -1)
	c.status, c.outcome, c.sent = http.StatusOK, "ok", true
	c.w.WriteHeader(http.StatusOK)
	if c.r.Method == http.MethodHead {
		return nil
	}
	conn := http.NewResponseController(c.w)
	_ = conn.Flush() // without headers, an early failure would look like a dead node
	ctx, stop := c.watchBackup(conn)
	size, err := view.WriteTo(&calmly{ctx, c.srv.node, patientWriter{c.w, conn, c.srv.backupTime}, pace.Begin(pace.Quarter)})
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	stop()
	if err != nil {
		c.srv.log.Warn("a backup was interrupted and is incomplete", "error", err, "bytes", size,
			"credential", c.credential(), "remote", c.r.RemoteAddr, "correlation_id", c.correlation)
		panic(http.ErrAbortHandler)
	}
	c.srv.log.Info("a backup was sent", "index", view.Index(), "bytes", size,
		"credential", c.credential(), "remote", c.r.RemoteAddr, "correlation_id", c.correlation)
	return nil
}

// crowdedNode is a Node whose disk may need the room that a backup keeps.
type crowdedNode interface {
	// BackupMustEnd returns why, or nil.
	BackupMustEnd() error
}

// watchBackup returns a context that ends when the backup must, until stop is called. From
// then on, a write that waits for the caller is interrupted.
func (c *call) watchBackup(conn *http.ResponseController) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(c.r.Context())
	done := make(chan struct{})
	var watching sync.WaitGroup
	if node, ok := c.srv.node.(crowdedNode); ok {
		watching.Go(func() {
			for look := time.Tick(time.Second); ; {
				select {
				case <-done:
					return
				case <-look:
				}
				if err := node.BackupMustEnd(); err != nil {
					cancel(err)
				}
				if ctx.Err() != nil {
					_ = conn.SetWriteDeadline(time.Now())
				}
			}
		})
	}
	return ctx, func() {
		close(done)
		watching.Wait()
		cancel(nil)
	}
}

// patientWriter gives each write the same time, however long all of them take.
type patientWriter struct {
	to   io.Writer
	conn *http.ResponseController
	each time.Duration
}

func (w patientWriter) Write(b []byte) (int, error) {
	_ = w.conn.SetWriteDeadline(time.Now().Add(w.each)) // every connection supports deadlines
	return w.to.Write(b)
}

// busyNode is a Node that knows whether callers need its processors.
type busyNode interface{ Busy() bool }

// calmly is a writer that stops when ctx ends. While the node is busy, it sleeps before each
// write three times as long as the data took to produce.
type calmly struct {
	ctx  context.Context
	node Node
	to   io.Writer
	pace *pace.Pacer
}

func (w *calmly) Write(b []byte) (int, error) {
	if node, knows := w.node.(busyNode); !knows || node.Busy() {
		w.pace.Rest(w.ctx)
	}
	defer w.pace.Skip() // waiting for the reader is no work
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	return w.to.Write(b)
}
