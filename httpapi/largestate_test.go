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

// largeNode has its records on a disk.
type largeNode struct {
	Node
	readsAhead atomic.Int32
	crowded    atomic.Bool
	busy       bool
}

func (n *largeNode) Busy() bool { return n.busy }

func (n *largeNode) ReadAhead(func(*fsm.Machine) []fsm.ColdRead) { n.readsAhead.Add(1) }

var errCrowded = errors.New("the disk is tight")

func (n *largeNode) BackupMustEnd() error {
	if n.crowded.Load() {
		return errCrowded
	}
	return nil
}

func TestQueriesOfRecordsReadAhead(t *testing.T) {
	t.Parallel()
	node := &largeNode{}
	e := newEdge(t, func(o *Options) { node.Node, o.Node = o.Node, node })
	e.reserve("order-0001", attemptA)
	for _, path := range []string{
		"/v1/namespaces/default/records/order-0001", "/v1/namespaces/default/records/order-0001/events", "/v1/find?key=order-0001", "/v1/stats",
	} {
		e.do("GET", path, "").ok(200)
		if node.readsAhead.Swap(0) == 0 {
			t.Errorf("GET %s did not read ahead, so it would wait for the disk while it holds the lock", path)
		}
	}
}

// slowConnection takes some time for each write, and keeps to its deadline.
type slowConnection struct {
	http.ResponseWriter
	each     time.Duration
	deadline atomic.Pointer[time.Time]
}

func (c *slowConnection) SetWriteDeadline(at time.Time) error {
	c.deadline.Store(&at)
	return nil
}

func (c *slowConnection) Write(b []byte) (int, error) {
	for end := time.Now().Add(c.each); time.Now().Before(end); time.Sleep(time.Second) {
		if !time.Now().Before(*c.deadline.Load()) {
			return 0, http.ErrHandlerTimeout
		}
	}
	return len(b), nil
}

func TestABackupEndsOnlyWithoutProgressOrFreeSpace(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		node, link := &largeNode{}, &slowConnection{each: backupStallTimeout / 2}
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
		link.each = 2 * backupStallTimeout
		if _, err := w.Write([]byte("records")); err == nil {
			t.Error("a reader that stands still was not cut off")
		}
		node.crowded.Store(true)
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
			w := &throttledBackupWriter{t.Context(), &largeNode{busy: busy}, io.Discard, pace.Begin(pace.Quarter)}
			time.Sleep(time.Second)
			if _, err := w.Write([]byte("records")); err != nil || time.Since(began) != want {
				t.Errorf("busy %t: a second's work took %v, want %v: %v", busy, time.Since(began), want, err)
			}
		})
	}
}
