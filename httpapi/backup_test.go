package httpapi

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/pace"
)

// A backup contains everything that was acknowledged before the call: the node first
// catches up with the others. Only one backup runs at a time.
func TestBackupHasAllCommitsAndRunsOneAtATime(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	token := ts.reserveKey("order-0001", attemptA)
	ts.postOp("commit", `{"key":"order-0001","token":"`+token+`","response":{"chargeId":"ch_1"}}`).wantStatus(200)
	ts.node.withLock(func() { ts.node.reads = nil })
	resp := ts.request("GET", BackupPath, "").wantStatus(200)
	if reads := ts.node.reads; len(reads) != 1 || !reads[0].Strong {
		t.Errorf("the backup read the state with %+v, want one strong read", reads)
	}
	m, err := fsm.ReadSnapshot(strings.NewReader(resp.raw), fsm.NewMemory())
	if err != nil {
		t.Fatal(err)
	}
	if r, ok := m.Record("default", "order-0001"); !ok || string(r.Response) != `{"chargeId":"ch_1"}` {
		t.Errorf("record in the backup = %+v, want it with the committed response", r)
	}
	if got, want := resp.header.Get("Onced-Index"), itoa(m.Index()); got != want {
		t.Errorf("Onced-Index %s, want %s", got, want)
	}
	if got := resp.header.Get("Content-Disposition"); got != `attachment; filename="-20261130T100000Z-2.onced"` {
		t.Errorf("Content-Disposition = %s, want an attachment named -20261130T100000Z-2.onced", got)
	}

	ts.srv.backupSlot <- struct{}{}
	ts.request("GET", BackupPath, "").wantProblem(429, idem.CodeTooManyRequests).wantDetail("another node")
	nodetest.Receive(t, ts.srv.backupSlot)
	ts.request("GET", BackupPath, "").wantStatus(200)
}

// A reader that is too slow is disconnected, and can tell that the backup is
// incomplete.
func TestStalledBackupEndsWithUnexpectedEOF(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.srv.backupStallTimeout = 0
	res, err := ts.client.Get(ts.url + BackupPath)
	if err != nil {
		t.Fatalf("a backup that stalls got no response headers: %v", err)
	}
	defer res.Body.Close()
	if _, err = io.ReadAll(res.Body); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("reading an aborted backup: error = %v, want io.ErrUnexpectedEOF", err)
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

func TestBackupIsAbortedOnlyIfItStallsOrDiskSpaceIsLow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		node, link := &fakeDiskBackedNode{}, &slowResponseWriter{timePerWrite: backupStallTimeout / 2}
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
		if _, err := w.Write([]byte("records")); err == nil || ctx.Err() == nil ||
			time.Since(began) > backupStallTimeout/10 {
			t.Errorf("the backup went on for %v on a disk that is low on space, want it aborted promptly",
				time.Since(began))
		}
	})
}

func TestABackupIsThrottledOnlyOnABusyNode(t *testing.T) {
	t.Parallel()
	for busy, want := range map[bool]time.Duration{false: time.Second, true: 4 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			w := &throttledBackupWriter{t.Context(), &fakeDiskBackedNode{busy: busy}, io.Discard, pace.Begin(pace.Quarter)}
			time.Sleep(time.Second)
			if _, err := w.Write([]byte("records")); err != nil || time.Since(began) != want {
				t.Errorf("busy %t: a second's work took %v, want %v: %v", busy, time.Since(began), want, err)
			}
		})
	}
}
