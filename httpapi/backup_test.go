package httpapi

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// A backup contains everything that was acknowledged before the call: the node first
// catches up with the others. Only one backup runs at a time.
func TestBackup(t *testing.T) {
	t.Parallel()
	e := newEdge(t)
	token := e.reserve("order-0001", attemptA)
	e.post("commit", `{"key":"order-0001","token":"`+token+`","response":{"chargeId":"ch_1"}}`).ok(200)
	e.node.set(func() { e.node.reads = nil })
	g := e.do("GET", BackupPath, "").ok(200)
	if reads := e.node.reads; len(reads) != 1 || !reads[0].Strong {
		t.Errorf("the backup read the state with %+v, want one strong read", reads)
	}
	m, err := fsm.ReadSnapshot(strings.NewReader(g.raw), fsm.NewMemory())
	if err != nil {
		t.Fatal(err)
	}
	if r, ok := m.Record("default", "order-0001"); !ok || string(r.Response) != `{"chargeId":"ch_1"}` {
		t.Errorf("record in the backup = %+v, want it with the committed response", r)
	}
	if got, want := g.header.Get("Onced-Index"), itoa(m.Index()); got != want {
		t.Errorf("Onced-Index %s, want %s", got, want)
	}
	if got := g.header.Get("Content-Disposition"); got != `attachment; filename="-20261130T100000Z-2.onced"` {
		t.Errorf("Content-Disposition = %s, want an attachment named -20261130T100000Z-2.onced", got)
	}

	e.srv.backupSlot <- struct{}{}
	e.do("GET", BackupPath, "").problem(429, idem.CodeTooManyRequests).says("another node")
	nodetest.Receive(t, e.srv.backupSlot)
	e.do("GET", BackupPath, "").ok(200)
}

// A reader that is too slow is disconnected, and can tell that the backup is
// incomplete.
func TestBackupThatBreaksOff(t *testing.T) {
	t.Parallel()
	e := newEdge(t)
	e.srv.backupStallTimeout = 0
	res, err := e.http.Get(e.url + BackupPath)
	if err != nil {
		t.Fatalf("a backup that stalls got no response headers: %v", err)
	}
	defer res.Body.Close()
	if _, err = io.ReadAll(res.Body); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("reading an aborted backup: error = %v, want io.ErrUnexpectedEOF", err)
	}
}
