package fsm

import (
	"fmt"
	"testing"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
)

func TestAuditTrailRecordsChangesAndTrimsOldEntries(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	r := tm.mustApply(reserveCmd(key1, "a")).Record
	c := releaseCmd(key1, r.Token)
	c.Actor, c.Reason, c.CorrelationId = "gw-1", "never sent", "corr"
	tm.mustApply(c)
	tm.mustApply(c) // a repeat changes nothing and is not recorded
	r = tm.mustApply(reserveCmd(key1, "b")).Record
	tm.mustRefuse("idempotency_in_flight", resolveCmd(key1, r.Token, fsmpb.Verdict_VERDICT_FAILED))
	tm.advanceClock(time.Minute).mustApply(resolveCmd(key1, r.Token, fsmpb.Verdict_VERDICT_NOT_APPLIED))
	tm.mustApply(cancelCmd(key1))
	tm.mustApply(putNamespaceCmd("team", "c1", nil))
	tm.mustApply(putNamespaceCmd("team", "c2", rerunPolicy()))
	in := reserveCmd(key1, "a")
	in.Namespace = "team"
	tm.mustApply(in)
	tm.mustApply(deleteNamespaceCmd("team", "d1", true))

	want := []string{
		"release attempt 1", "resolve not_applied", "cancel ", "namespace.create ",
		"namespace.change version 2: onLeaseExpiry uncertain to rerun, onExpired reject to rerun", "namespace.delete forced, with 1 records",
	}
	got := tm.m.Audit(0, 99)
	for i, e := range got {
		if e.Sequence != uint64(i+1) || i < len(want) && e.Action+" "+e.Detail != want[i] {
			t.Errorf("audit entry %d = %v, want sequence %d of the trail %q", i, e, i+1, want)
		}
	}
	if len(got) != len(want) {
		t.Fatalf("the audit trail has %d entries, want %d", len(got), len(want))
	}
	if e := got[0]; e.Actor != "gw-1" || e.Reason != "never sent" || e.CorrelationId != "corr" || e.Key != key1 ||
		e.Namespace != "default" || e.TimeUs != int64(t0) || e.Index != 2 {
		t.Errorf("audit entry of the release = %v, want its actor, reason, request id, key, namespace, time and index",
			e)
	}

	if page := tm.m.Audit(2, 2); len(page) != 2 || page[0].Sequence != 3 || page[1].Sequence != 4 {
		t.Errorf("2 audit entries after sequence 2 = %v, want sequences 3 and 4", page)
	}
	if page := tm.m.Audit(6, 2); page != nil {
		t.Errorf("audit entries after the last = %v, want none", page)
	}

	// The last AuditKept entries by programs are kept, and none of them displaces
	// one by a person: it is still there after 11,000 releases.
	var batch []*Command
	for i := range AuditKept {
		batch = append(batch, cancelCmd(fmt.Sprintf("order-%08d", i+10)))
	}
	tm.applyEntry(batch...)
	all := tm.m.Audit(0, 1<<30)
	if len(all) != AuditKept+4 || all[0].Action != "resolve" || all[3].Action != "namespace.delete" ||
		all[4].Sequence != 7 {
		t.Errorf("full audit trail: %d entries, from %v; want the 4 by people and the last %d by programs",
			len(all), all[:min(1, len(all))], AuditKept)
	}
	if page := tm.m.Audit(0, 5); len(page) != 5 || page[4].Sequence != 7 {
		t.Errorf("first page of the full audit trail = %v, want 5 entries, up to sequence 7", page)
	}

	tm.advanceClock(AuditKeptFor + time.Microsecond).mustApply(cancelCmd("order-last"))
	if all := tm.m.Audit(0, 1<<30); len(all) != 1 || all[0].Action != "cancel" {
		t.Errorf("audit trail after AuditKeptFor: %d entries, from %v; want only the new cancel", len(all), all[:min(1, len(all))])
	}
	assertIndexesAndCountsConsistent(t, tm.m)
}
