package httpapi

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// BackupPath is the path of backups. A backup is larger than a node should buffer, and
// its length is not known in advance: a server must send it while it is written.
const BackupPath = "/v1/cluster/backup"

// BackupTime is how long a caller may take to read a backup. Until it is done, the node
// keeps the old versions of everything that changes.
const BackupTime = 30 * time.Minute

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
	ctx, cancel := context.WithTimeout(c.r.Context(), c.srv.backupTime)
	defer cancel()
	end, _ := ctx.Deadline()
	conn := http.NewResponseController(c.w)
	_ = conn.Flush()               // without headers, an early failure would look like a dead node
	_ = conn.SetWriteDeadline(end) // every connection supports deadlines
	size, err := view.WriteTo(&calmly{ctx, c.w, time.Now()})
	if err != nil {
		c.srv.log.Warn("a backup was interrupted and is incomplete", "error", err, "bytes", size,
			"credential", c.credential(), "remote", c.r.RemoteAddr, "correlation_id", c.correlation)
		panic(http.ErrAbortHandler)
	}
	c.srv.log.Info("a backup was sent", "index", view.Index(), "bytes", size,
		"credential", c.credential(), "remote", c.r.RemoteAddr, "correlation_id", c.correlation)
	return nil
}

// calmly is a writer that stops when ctx ends. Before each write it sleeps three times
// as long as the data took to produce, so that a backup leaves the processor to other
// calls.
type calmly struct {
	ctx  context.Context
	to   io.Writer
	last time.Time // when the last piece was written
}

func (w *calmly) Write(b []byte) (int, error) {
	time.Sleep(3 * time.Since(w.last))
	defer func() { w.last = time.Now() }()
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	return w.to.Write(b)
}
