package storage

import (
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

func TestPurgeBacklogReportsRedactionsAndExpiries(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, m := openStoreWithState(t, dir)
	want := func(when string, waits, requested bool) {
		t.Helper()
		s.States.PurgeDue()
		if waited, asked := s.States.PurgeBacklog(); waited > 0 != waits || asked != requested {
			t.Errorf("%s: the purge backlog has waited %v, requested = %v; want a backlog = %v, requested = %v",
				when, waited, asked, waits, requested)
		}
	}

	commitRandomResponse(m, "default", "secret", 200_000/4)
	commitRandomResponse(m, "default", "other", 1000)
	want("at first", false, false)
	must(t, s.States.Compact(t.Context()))
	if held := s.States.HeldByViews(); held > 10_000 {
		t.Errorf("HeldByViews before any deletion = %d bytes, want at most 10,000", held)
	}

	applyCommandAtTime(m, 0, &fsm.Command{
		Op: fsmpb.Op_OP_REDACT, Namespace: "default", Key: "secret", Actor: "ops", Reason: "asked",
	})
	want("after a redaction", true, true)
	if held := s.States.HeldByViews(); held < 50_000 {
		t.Errorf("HeldByViews = %d bytes, want at least the 50,000 that wait for a purge", held)
	}

	must(t, s.States.Purge(t.Context()))
	want("after its purge", false, false)
	applyCommandAtTime(m, 25*time.Hour, &fsm.Command{Op: fsmpb.Op_OP_TICK})
	want("after an expiry", true, false)

	mustCloseStore(t, s)
	s, _ = openStoreWithState(t, dir)
	want("after a restart", true, false)
}
