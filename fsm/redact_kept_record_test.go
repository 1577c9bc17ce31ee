package fsm

import (
	"testing"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// claimWithRequestID reserves a key with an operation and a correlation id, and returns its token.
func (tm *testMachine) claimWithRequestID(key, attempt string) uint64 {
	tm.tb.Helper()
	c := reserveCmd(key, attempt)
	c.Operation, c.CorrelationId = "POST /people/7/pay", "request-7"
	return tm.mustApply(c).Record.Token
}

func (tm *testMachine) assertKeptAndErased(key string, erased bool) {
	tm.tb.Helper()
	want := [2]string{"POST /people/7/pay", "request-7"}
	if erased {
		want = [2]string{idem.RedactedOperation, ""}
	}
	r := tm.mustRefuse(idem.CodeKeyExpired, reserveCmd(key, "late")).Record
	if got := [2]string{r.Operation, r.CorrelationID}; got != want || !r.Kept || r.Status != Committed {
		tm.tb.Errorf("%s has %q, status %v, kept %t; want %q in a kept commit", key, got, r.Status, r.Kept, want)
	}
	assertIndexesAndCountsConsistent(tm.tb, tm.m)
}

func TestARecordThatWasRedactedAtAnyTimeIsKeptWithoutOperationAndRequestID(t *testing.T) {
	t.Parallel()
	tm := newlyFoundedMachine(t)
	for _, key := range []string{"order-in-ttl", "order-in-retention", "order-when-kept", "order-never"} {
		tm.mustApply(commitCmd(key, tm.claimWithRequestID(key, "a"), "paid"))
	}
	tm.mustApply(cmdWithFencingToken(fsmpb.Op_OP_COMMIT, "order-no-response", tm.claimWithRequestID("order-no-response", "a")))
	tooLarge := cmdWithFencingToken(fsmpb.Op_OP_COMMIT, "order-too-large", tm.claimWithRequestID("order-too-large", "a"))
	tooLarge.ResponseOmitted = true
	tm.mustApply(tooLarge)
	tm.mustApply(releaseCmd("order-released", tm.claimWithRequestID("order-released", "a")))

	redactTwice := func(key string) *Record {
		t.Helper()
		first, again := tm.mustApply(redactCmd(key)), tm.mustApply(redactCmd(key))
		if !first.Changed || again.Changed {
			t.Errorf("two redactions of %s changed it: %t and %t, want only the first", key, first.Changed, again.Changed)
		}
		return first.Record
	}
	if r := redactTwice("order-in-ttl"); r.Operation != "POST /people/7/pay" {
		t.Errorf("before it is kept, a record needs its operation to recognise a retry, but has %q", r.Operation)
	}
	if r := redactTwice("order-no-response"); r.ResponseOmitted {
		t.Error("a record that never had a response says that it was omitted")
	}
	redactTwice("order-released")
	tm.mustApply(commitCmd("order-released", tm.claimWithRequestID("order-released", "b"), "paid"))
	tm.advanceClock(48 * time.Hour)
	redactTwice("order-in-retention")

	tm.m = loadSnapshot(t, snapshotOf(t, tm.m))
	tm.advanceClock(nineDays).mustApply(sweepCmd(0))
	redactTwice("order-when-kept")
	for _, key := range []string{"order-in-ttl", "order-in-retention", "order-when-kept", "order-no-response", "order-released"} {
		tm.assertKeptAndErased(key, true)
	}
	tm.assertKeptAndErased("order-never", false)
	tm.assertKeptAndErased("order-too-large", false)
}

func TestAnImportedRecordThatWasRedactedIsKeptAsAnImportedOne(t *testing.T) {
	t.Parallel()
	tm := newlyFoundedMachine(t)
	tm.mustApply(holdNamespaceCmd("default"))
	c := importCmd(importedOutcome(key1, verdictCommitted, "paid"))
	c.CorrelationId = "request-7"
	tm.mustApply(c)
	tm.advanceClock(nineDays).mustApply(sweepCmd(0))
	if r := tm.mustApply(redactCmd(key1)).Record; r.Operation != "" || r.CorrelationID != "" {
		t.Errorf("the record has the operation %q and the request id %q, want neither", r.Operation, r.CorrelationID)
	}
}

func TestAKeptRecordWithoutARequestIDLosesItsOperation(t *testing.T) {
	t.Parallel()
	tm := newlyFoundedMachine(t)
	tm.reserveAndCommit(key1)
	tm.advanceClock(nineDays).mustApply(sweepCmd(0))
	version := tm.mustGetRecord(key1).Version
	if r := tm.mustApply(redactCmd(key1)).Record; r.Operation != idem.RedactedOperation || r.Version != version+1 {
		t.Errorf("the record has the operation %q and version %d, want it redacted and version %d", r.Operation, r.Version, version+1)
	}
}

func TestNoLevelBelow9MarksARedaction(t *testing.T) {
	t.Parallel()
	tm := machineAtFeatureLevel(t, 7)
	tm.reserveAndCommit(key1)
	tm.mustApply(redactCmd(key1))
	tm.mustApply(&Command{Op: fsmpb.Op_OP_LEVEL, Level: 8})
	if tm.mustGetRecord(key1).Erased {
		t.Error("the record has a field that 0.9.0 cannot read")
	}
}

func TestLevel9PassesOverRedactionsInADeletedNamespace(t *testing.T) {
	t.Parallel()
	tm := machineAtFeatureLevel(t, 8)
	tm.putNamespace("gone", nil)
	in := func(c *Command) *Command { c.Namespace = "gone"; return c }
	tm.mustApply(in(commitCmd(key1, tm.mustApply(in(reserveCmd(key1, "a"))).Record.Token, "paid")))
	tm.mustApply(in(redactCmd(key1)))
	tm.mustApply(in(&Command{Op: fsmpb.Op_OP_NAMESPACE_DELETE, Force: true}))
	tm.mustApply(&Command{Op: fsmpb.Op_OP_LEVEL, Level: 9})
	assertIndexesAndCountsConsistent(t, tm.m)
}

func TestLevel9CoversTheRedactionsThatAreInTheAuditTrail(t *testing.T) {
	t.Parallel()
	tm := machineAtFeatureLevel(t, 8)
	pay := func(key string) { tm.mustApply(commitCmd(key, tm.claimWithRequestID(key, "a"), "paid")) }
	payAndRedact := func(key string) { pay(key); tm.mustApply(redactCmd(key)) }
	payAndRedact("order-used-again")
	payAndRedact("order-gone")
	tm.advanceClock(nineDays).mustApply(sweepCmd(0))

	tm.putNamespace("default", keepForeverPolicy(true))
	pay("order-used-again")
	payAndRedact("order-kept")
	tm.advanceClock(nineDays).mustApply(sweepCmd(0))
	tm.assertKeptAndErased("order-kept", false)
	payAndRedact("order-young")
	token := tm.claimWithRequestID("order-resolved", "a")
	tm.advanceClock(time.Hour).mustApply(resolveCmd("order-resolved", token, verdictCommitted))

	version := tm.mustGetRecord("order-kept").Version
	tm.mustApply(&Command{Op: fsmpb.Op_OP_LEVEL, Level: 9})
	if got := tm.mustGetRecord("order-kept").Version; got != version+1 {
		t.Errorf("the changed record has version %d, want %d", got, version+1)
	}
	tm.advanceClock(nineDays).mustApply(sweepCmd(0))
	for key, erased := range map[string]bool{"order-kept": true, "order-young": true, "order-used-again": false, "order-resolved": false} {
		tm.assertKeptAndErased(key, erased)
	}
}
