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

// backupStallTimeout is how long a caller may leave a backup unread. Until the backup ends, the node
// keeps the old versions of everything that changes, and erases nothing.
const backupStallTimeout = time.Minute

// serveBackup sends the whole state, including everything that was acknowledged before
// the call. A backup that breaks off has neither a trailer nor a last chunk.
func (c *call) serveBackup() *reply {
	select {
	case c.srv.backupSlot <- struct{}{}:
		defer func() { <-c.srv.backupSlot }()
	default:
		return c.errorReply(&idem.Error{
			Code:   idem.CodeTooManyRequests,
			Detail: "this node sends one backup at a time: use another node, or retry when the running backup is done",
		})
	}

	if _, _, err := c.readStateMachine(fsm.ReadOptions{Strong: true}, func(*fsm.Machine, fsm.Moment) {}); err != nil {
		return c.errorReply(err)
	}
	view := c.srv.node.View()
	defer view.Release()

	h := c.w.Header()
	c.setCommonHeaders(h)
	h["Content-Type"] = []string{"application/octet-stream"}
	h["Content-Disposition"] = []string{fmt.Sprintf("attachment; filename=%q", view.BackupName())}
	c.headerValues.setReplyHeaders(h, &reply{index: view.Index(), at: view.Moment().Time}, -1)
	c.status, c.outcome, c.sent = http.StatusOK, "ok", true
	c.w.WriteHeader(http.StatusOK)
	if c.r.Method == http.MethodHead {
		return nil
	}

	conn := http.NewResponseController(c.w)
	_ = conn.Flush() // without headers, an early failure would look like a dead node
	ctx, stop := c.abortBackupIfNodeAsks(conn)
	size, err := view.WriteTo(&throttledBackupWriter{
		ctx, c.srv.node, perWriteTimeoutWriter{c.w, conn, c.srv.backupStallTimeout}, pace.Begin(pace.Quarter),
	})
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	stop()
	if err != nil {
		c.srv.log.Warn("a backup was interrupted and is incomplete", "error", err, "bytes", size,
			"credential", c.callerCredentialName(), "remote", c.r.RemoteAddr, "correlation_id", c.correlationID)
		panic(http.ErrAbortHandler)
	}

	c.srv.log.Info("a backup was sent", "index", view.Index(), "bytes", size,
		"credential", c.callerCredentialName(), "remote", c.r.RemoteAddr, "correlation_id", c.correlationID)
	return nil
}

// abortBackupIfNodeAsks polls the node every second until stop is called, and cancels the returned
// context when the backup must be aborted. Once that context has ended, a write that waits for the
// caller is interrupted.
func (c *call) abortBackupIfNodeAsks(conn *http.ResponseController) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(c.r.Context())
	done := make(chan struct{})
	var watching sync.WaitGroup
	watching.Go(func() {
		for poll := time.Tick(time.Second); ; {
			select {
			case <-done:
				return
			case <-poll:
			}
			if err := c.srv.node.BackupMustEnd(); err != nil {
				cancel(err)
			}
			if ctx.Err() != nil {
				_ = conn.SetWriteDeadline(time.Now())
			}
		}
	})

	return ctx, func() {
		close(done)
		watching.Wait()
		cancel(nil)
	}
}

// perWriteTimeoutWriter gives each write the same timeout, however long all of them take.
type perWriteTimeoutWriter struct {
	to      io.Writer
	conn    *http.ResponseController
	timeout time.Duration
}

func (w perWriteTimeoutWriter) Write(b []byte) (int, error) {
	_ = w.conn.SetWriteDeadline(time.Now().Add(w.timeout)) // every connection supports deadlines
	return w.to.Write(b)
}

// throttledBackupWriter is a writer that stops when ctx ends. While the node is busy, it sleeps before each
// write three times as long as the data took to produce.
type throttledBackupWriter struct {
	ctx  context.Context
	node Node
	to   io.Writer
	pace *pace.Pacer
}

func (w *throttledBackupWriter) Write(b []byte) (int, error) {
	restIfBusy(w.ctx, w.node, w.pace)
	defer w.pace.Skip() // waiting for the reader is no work
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	return w.to.Write(b)
}
