package httpapi

import (
	"errors"
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/pace"
)

// diskBackedNode has its records on a disk.
type diskBackedNode struct {
	Node
	readsAhead atomic.Int32
	lowOnSpace atomic.Bool
	busy       bool
}

func (n *diskBackedNode) Busy() bool { return n.busy }

func (n *diskBackedNode) ReadAhead(func(*fsm.Machine) []fsm.ColdRead) { n.readsAhead.Add(1) }

var errLowOnSpace = errors.New("the disk is tight")

func (n *diskBackedNode) BackupMustEnd() error {
	if n.lowOnSpace.Load() {
		return errLowOnSpace
	}
	return nil
}

func TestQueriesOfRecordsReadAhead(t *testing.T) {
	t.Parallel()
	node := &diskBackedNode{}
	ts := startTestServer(t, func(o *Options) { node.Node, o.Node = o.Node, node })
	ts.reserveKey("order-0001", attemptA)
	for _, path := range []string{
		"/v1/namespaces/default/records/order-0001", "/v1/namespaces/default/records/order-0001/events", "/v1/find?key=order-0001", "/v1/stats",
	} {
		ts.request("GET", path, "").wantStatus(200)
		if node.readsAhead.Swap(0) == 0 {
			t.Errorf("GET %s did not read ahead, so it would wait for the disk while it holds the lock", path)
		}
	}
}

// slowResponseWriter takes some time for each write, and keeps to its deadline.
type slowResponseWriter struct {
	http.ResponseWriter
	timePerWrite time.Duration
	deadline     atomic.Pointer[time.Time]
}

func (w *slowResponseWriter) SetWriteDeadline(at time.Time) error {
	w.deadline.Store(&at)
	return nil
}

func (w *slowResponseWriter) Write(b []byte) (int, error) {
	for end := time.Now().Add(w.timePerWrite); time.Now().Before(end); time.Sleep(time.Second) {
		if !time.Now().Before(*w.deadline.Load()) {
			return 0, http.ErrHandlerTimeout
		}
	}
	return len(b), nil
}

func TestABackupEndsOnlyWithoutProgressOrFreeSpace(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		node, link := &diskBackedNode{}, &slowResponseWriter{timePerWrite: backupStallTimeout / 2}
		c := &call{srv: &Server{node: node}, r: new(http.Request).WithContext(t.Context())}
		conn := http.NewResponseController(link)
		ctx, stop := c.abortBackupIfNodeAsks(conn)
		defer stop()
		w := perWriteTimeoutWriter{link, conn, backupStallTimeout}
		for range 5 {
			if _, err := w.Write([]byte("records")); err != nil || ctx.Err() != nil {
				t.Fatalf("a slow reader was cut off: %v", err)
			}
		}
		link.timePerWrite = 2 * backupStallTimeout
		if _, err := w.Write([]byte("records")); err == nil {
			t.Error("a reader that stands still was not cut off")
		}
		node.lowOnSpace.Store(true)
		began := time.Now()
		if _, err := w.Write([]byte("records")); err == nil || ctx.Err() == nil || time.Since(began) > backupStallTimeout/10 {
			t.Errorf("the backup went on for %v on a disk that is low on space, want it aborted promptly", time.Since(began))
		}
	})
}

func TestABackupIsThrottledOnlyOnABusyNode(t *testing.T) {
	t.Parallel()
	for busy, want := range map[bool]time.Duration{false: time.Second, true: 4 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			w := &throttledBackupWriter{t.Context(), &diskBackedNode{busy: busy}, io.Discard, pace.Begin(pace.Quarter)}
			time.Sleep(time.Second)
			if _, err := w.Write([]byte("records")); err != nil || time.Since(began) != want {
				t.Errorf("busy %t: a second's work took %v, want %v: %v", busy, time.Since(began), want, err)
			}
		})
	}
}
