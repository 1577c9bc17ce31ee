package fsm

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

const (
	nineDays = 9 * 24 * time.Hour
	oneYear  = 365 * 24 * time.Hour
)

func keepForeverPolicy(on bool) *fsmpb.PolicyPatch { return &fsmpb.PolicyPatch{KeepForever: &on} }

func (tm *testMachine) reserveAndCommit(key string) (token uint64) {
	tm.tb.Helper()
	token = tm.mustApply(reserveCmd(key, "a")).Record.Token
	tm.mustApply(commitCmd(key, token, "receipt-of-"+key))
	return token
}

// machineWithKeysKeptForever has a kept key of each kind. The first was settled before the policy was set.
func machineWithKeysKeptForever(tb testing.TB) *testMachine {
	tm := machineAtFeatureLevel(tb, 7)
	tm.reserveAndCommit("order-earlier")
	tm.putNamespace("default", keepForeverPolicy(true))
	tm.reserveAndCommit("order-paid")
	tm.mustApply(failCmd("order-failed", tm.mustApply(reserveCmd("order-failed", "a")).Record.Token, "declined"))
	tm.mustApply(cancelCmd("order-cancelled"))
	tm.mustApply(releaseCmd("order-released", tm.mustApply(reserveCmd("order-released", "a")).Record.Token))
	if res := tm.advanceClock(nineDays).mustApply(sweepCmd(0)); res.Kept != 4 || res.Removed != 1 || !res.Changed {
		tb.Fatalf("sweep under keepForever = %+v, want 4 records kept and the released one removed", res)
	}
	return tm
}

func (tm *testMachine) assertKeptKeysRefused() {
	tm.tb.Helper()
	for key, verdict := range map[string]Status{"order-earlier": Committed, "order-paid": Committed, "order-failed": Failed} {
		other := reserveCmd(key, "c")
		other.RequestDigest = digestB
		for _, c := range []*Command{reserveCmd(key, "a"), reserveCmd(key, "b"), other, cancelCmd(key)} {
			if r := tm.mustRefuse(idem.CodeKeyExpired, c).Record; r == nil || r.Status != verdict {
				tm.tb.Fatalf("kept key %s is refused with the record %+v, want status %v", key, r, verdict)
			}
		}
	}
	tm.mustRefuse(idem.CodeCancelled, reserveCmd("order-cancelled", "b"))
	assertIndexesAndCountsConsistent(tm.tb, tm.m)
}

func TestKeyKeptForeverIsStillRefusedAfterTenYears(t *testing.T) {
	t.Parallel()
	tm := machineWithKeysKeptForever(t)
	for year := range 10 {
		if _, due := tm.m.NextDue(); due {
			t.Fatal("a kept record is due for a sweep")
		}
		if res := tm.advanceClock(oneYear).mustApply(sweepCmd(0)); res.Changed {
			t.Fatalf("sweep over records that are kept for ever = %+v, want no change", res)
		}
		tm.assertKeptKeysRefused()
		if year%2 == 0 {
			tm.m = loadSnapshot(t, snapshotOf(t, tm.m))
			continue
		}
		tm.m, _, _ = Open(tm.m.store.engine)
		filling := tm.m.Fill()
		if whole, err := filling.ReadIndexes(func() bool { return false }); !whole || err != nil {
			t.Fatalf("building the key filter over kept records = %t, %v; want it complete", whole, err)
		}
		tm.m.Filled(filling)
	}
	tm.assertKeptKeysRefused()
	tm.mustApply(reserveCmd("order-released", "b"))
}

func TestKeyKeptForeverSurvivesLaterPolicyChanges(t *testing.T) {
	t.Parallel()
	tm := machineWithKeysKeptForever(t)
	tm.reserveAndCommit("order-young")
	tm.putNamespace("default", keepForeverPolicy(false))
	tm.putNamespace("default", rerunPolicy())
	if res := tm.advanceClock(oneYear).mustApply(sweepCmd(0)); res.Kept != 0 || res.Removed != 1 {
		t.Fatalf("sweep after keepForever was turned off = %+v, "+
			"want only the newest record removed, and none newly kept", res)
	}
	tm.assertKeptKeysRefused()
	var trail string
	for _, e := range tm.m.Audit(0, 100) {
		trail += e.Detail + "\n"
	}
	if !strings.Contains(trail, "keepForever false to true") || !strings.Contains(trail, "keepForever true to false") {
		t.Errorf("the audit trail does not show keepForever turned on and off:\n%s", trail)
	}
}

func TestKeepForeverAlsoKeepsAKeyClaimedUnderARerunPolicy(t *testing.T) {
	t.Parallel()
	tm := machineAtFeatureLevel(t, 7)
	tm.putNamespace("default", rerunPolicy())
	tm.reserveAndCommit(key1)
	tm.putNamespace("default", noRerunPolicy())
	tm.putNamespace("default", keepForeverPolicy(true))
	tm.advanceClock(nineDays).mustApply(sweepCmd(0))
	tm.putNamespace("default", keepForeverPolicy(false))
	tm.putNamespace("default", rerunPolicy())
	tm.mustRefuse(idem.CodeKeyExpired, reserveCmd(key1, "b"))
}

func TestKeepForeverCannotBeCombinedWithRerun(t *testing.T) {
	t.Parallel()
	put := func(p *fsmpb.PolicyPatch) *Command {
		return &Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "default", Policy: p}
	}
	for _, c := range []struct {
		first, second *fsmpb.PolicyPatch
		says          string
	}{
		{keepForeverPolicy(true), &fsmpb.PolicyPatch{RerunOnExpired: new(true)}, "onExpired: "},
		{keepForeverPolicy(true), &fsmpb.PolicyPatch{RerunOnLeaseExpiry: new(true)}, "onLeaseExpiry: "},
		{keepForeverPolicy(true), &fsmpb.PolicyPatch{Preset: new("gateway")}, "onExpired: "},
		{&fsmpb.PolicyPatch{RerunOnExpired: new(true)}, keepForeverPolicy(true), "keepForever: contradicts onExpired"},
		{&fsmpb.PolicyPatch{RerunOnLeaseExpiry: new(true)}, keepForeverPolicy(true), "keepForever: contradicts onLeaseExpiry"},
		{nil, &fsmpb.PolicyPatch{Preset: new("gateway"), KeepForever: new(true)}, "keepForever: contradicts onExpired"},
	} {
		tm := machineAtFeatureLevel(t, 7)
		before := tm.mustApply(put(c.first)).Namespace
		c.second.TtlUs = new(Micros(time.Hour))
		if res := tm.mustRefuse(idem.CodeInvalidRequest, put(c.second)); !strings.HasPrefix(res.Detail, c.says) {
			t.Errorf("policy %v after %v: refusal = %s, want it to begin with %q",
				c.second, c.first, res.Detail, c.says)
		}
		if after, _ := tm.m.Namespace("default"); after != before {
			t.Errorf("%v after %v has changed the namespace", c.second, c.first)
		}
	}
}

func TestPatchOfOtherPolicyFieldsLeavesKeepForeverOn(t *testing.T) {
	t.Parallel()
	on, _ := ApplyPatch(Policy{}, &fsmpb.PolicyPatch{Preset: new("strict"), KeepForever: new(true)}, Level)
	for _, patch := range []*fsmpb.PolicyPatch{nil, {}, {Preset: new("strict")}, {RetentionUs: new(int64(0))}} {
		if p, err := ApplyPatch(on, patch, Level); err != nil || !p.KeepForever {
			t.Errorf("patch %v of a policy with keepForever = %+v, %v; want keepForever still on", patch, p, err)
		}
	}
}

func TestRecordKeptForeverHasItsVerdictButNoResponse(t *testing.T) {
	t.Parallel()
	tm := machineAtFeatureLevel(t, 7)
	tm.putNamespace("default", keepForeverPolicy(true))
	claim := reserveCmd(key1, "a")
	claim.CorrelationId, claim.Holder = "request-1", "a-host"
	token := tm.mustApply(claim).Record.Token
	done := commitCmd(key1, token, "the-first-outcome")
	before := tm.mustApply(done).Record
	tm.putNamespace("default", &fsmpb.PolicyPatch{Caller: new("header:A")})
	tm.advanceClock(nineDays).mustApply(sweepCmd(0))

	r := tm.mustGetRecord(key1)
	if !r.Kept || r.Operation != "pay" || r.CorrelationID != "request-1" || r.CreatedAt != before.CreatedAt ||
		r.SettledAt != before.SettledAt ||
		r.Version != before.Version+1 || r.HasResponse || r.Holder != "" {
		t.Errorf("kept record = %+v, want its operation, request id and times, the next version, no response or holder",
			r)
	}
	if stats := tm.m.StatsByNamespace(tm.logAndLeaseTime())["default"]; stats.Kept != 1 || stats.Expired != 1 ||
		stats.Bytes > Size(before)-before.ResponseSize {
		t.Errorf("stats = %+v, want 1 kept and expired record, whose response no longer counts", stats)
	}
	if ns, _ := tm.m.Namespace("default"); len(ns.FormerCallers) != 1 || ns.Horizon != 0 {
		t.Errorf("namespace with a kept record = %+v, want its former caller rule, and no horizon", ns)
	}
	renamed := reserveCmd("order-by-the-new-rule", "b")
	renamed.FormerKeys = []string{key1}
	tm.mustRefuse(idem.CodeKeyExpired, renamed)
	if tm.mustApply(done).Changed {
		t.Error("a repeated commit has changed the record")
	}
	tm.mustRefuse(idem.CodeAlreadySettled, commitCmd(key1, token, "another-result"))
	bare := &Command{Op: fsmpb.Op_OP_RESERVE, Namespace: "default", Key: key1, Operation: "pay", AttemptId: "b"}
	if res, local := tm.m.Replay(bare, t0); local {
		t.Errorf("a node whose clock is behind replays %+v", res)
	}
}

// A sweep rewrites records without reading them, and from 256 on it clears the index as a span.
func TestKeysKeptForeverByASweepAreRefusedInTheSameLogEntry(t *testing.T) {
	t.Parallel()
	for _, records := range []int{3, 2 * minSweptAsSpan} {
		tm := machineAtFeatureLevel(t, 7)
		for i := range records {
			if i == records/2 {
				tm.putNamespace("default", keepForeverPolicy(true))
			}
			tm.reserveAndCommit(fmt.Sprintf("order-%04d", i))
		}
		last := fmt.Sprintf("order-%04d", records-1)
		results := tm.advanceClock(nineDays).applyEntry(sweepCmd(uint32(records-1)), sweepCmd(0),
			reserveCmd("order-0000", "b"), reserveCmd(last, "b"))
		if results[0].Kept != records-1 || !results[0].More || results[1].Kept != 1 {
			t.Errorf("two sweeps of %d records = %+v, want the first to keep all but one, and the second the last",
				records, results[:2])
		}
		if results[2].Code != idem.CodeKeyExpired || results[3].Code != idem.CodeKeyExpired {
			t.Errorf("reserves in the entry that kept %d records = %+v, want both refused as expired",
				records, results[2:])
		}
		assertIndexesAndCountsConsistent(t, tm.m)
	}
}

func TestCancelledKeyStaysKeptForeverAfterALateCommit(t *testing.T) {
	t.Parallel()
	tm := machineAtFeatureLevel(t, 7)
	tm.putNamespace("default", keepForeverPolicy(true))
	token := tm.mustApply(reserveCmd(key1, "a")).Record.Token
	tm.mustApply(releaseCmd(key1, token))
	tm.mustApply(cancelCmd(key1))
	tm.advanceClock(nineDays).mustApply(sweepCmd(0))
	tm.putNamespace("default", keepForeverPolicy(false))
	tm.mustApply(commitCmd(key1, token, "it-did-run"))
	assertIndexesAndCountsConsistent(t, tm.m)
	tm.advanceClock(oneYear).mustApply(sweepCmd(0))
	if r := tm.mustRefuse(idem.CodeKeyExpired, reserveCmd(key1, "b")).Record; r.Status != Committed {
		t.Errorf("kept cancellation after a late commit = %+v, want it committed", r)
	}
}

func TestKeysKeptForeverStayRefusedAfterARestore(t *testing.T) {
	t.Parallel()
	tm := machineWithKeysKeptForever(t)
	tm.reserveAndCommit("order-young")
	if removed := tm.m.RemovedBy(tm.now.Add(oneYear)); removed != 0 {
		t.Errorf("a restore would report %d records as removed, want 0 under keepForever", removed)
	}
	tm.advanceClock(oneYear).backUpAndRestoreWithHold()
	tm.assertKeptKeysRefused()
	tm.mustRefuse(idem.CodeKeyExpired, reserveCmd("order-young", "b"))
	res := tm.mustApply(importCmd(
		importedOutcome("order-paid", verdictCommitted, "o1"), importedOutcome("order-young", verdictCommitted, "o1"),
		importedOutcome("order-earlier", verdictFailed, "o1"), importedOutcome("order-imported", verdictCommitted, "o1"),
	))
	if res.Recorded != 1 || len(res.Unsettled) != 1 || res.Unsettled[0].Key != "order-earlier" {
		t.Errorf("import over kept keys = %+v, want 1 recorded and only order-earlier refused", res)
	}
	tm.mustApply(openNamespaceCmd("default"))
	tm.advanceClock(oneYear).mustApply(sweepCmd(0))
	tm.assertKeptKeysRefused()
	tm.mustRefuse(idem.CodeKeyExpired, reserveCmd("order-imported", "b"))
}

func TestDeletingANamespaceRemovesItsKeysKeptForever(t *testing.T) {
	t.Parallel()
	tm := machineAtFeatureLevel(t, 7)
	tm.putNamespace("shop", keepForeverPolicy(true))
	withdrawn := cancelCmd(key1)
	withdrawn.Namespace = "shop"
	tm.mustApply(withdrawn)
	tm.advanceClock(nineDays).applyEntry(sweepCmd(0), &Command{Op: fsmpb.Op_OP_NAMESPACE_DELETE, Namespace: "shop", Force: true})
	if tm.m.RecordCount() != 0 || len(tm.m.namespacesWithKeptForeverRecords()) != 0 {
		t.Errorf("after deleting the namespace: %d records, want none, and no namespace with kept records",
			tm.m.RecordCount())
	}
	assertIndexesAndCountsConsistent(t, tm.m)
}

func TestKeyFilterWithTooManyLayersIsStale(t *testing.T) {
	t.Parallel()
	tm, random := machineWithKeysKeptForever(t), rand.NewPCG(1, 1)
	for f := tm.m.store.filter; len(f.layers) <= maxFilterLayers; {
		if tm.m.FilterIsStale() {
			t.Fatalf("the key filter is stale with %d layers, want that only above %d", len(f.layers), maxFilterLayers)
		}
		f.layers[len(f.layers)-1].freeKeys = 0
		f.add(random.Uint64())
	}
	if !tm.m.FilterIsStale() {
		t.Error("the key filter is not stale with too many layers, although each adds false positives")
	}
}

func TestGoldenStateWithKeysKeptForever(t *testing.T) {
	tm := machineWithKeysKeptForever(t)
	tm.reserveAndCommit("order-young")
	assertStateMatchesGoldenFile(t, "state_2_kept_forever.bin", tm.m)
	today := snapshotOf(t, tm.m)
	stored := readOrCreateGoldenFile(t, "snapshot_3_kept_forever.bin", today)
	if !bytes.Equal(stored, today) {
		t.Error("the snapshot with kept keys differs from its golden file")
	}
	tm.m = loadSnapshot(t, stored)
	tm.assertKeptKeysRefused()
}
