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
func TestBackupThatBreaksOff(t *testing.T) {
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
