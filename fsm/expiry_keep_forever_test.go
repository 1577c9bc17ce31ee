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

func keepForever(on bool) *fsmpb.PolicyPatch { return &fsmpb.PolicyPatch{KeepForever: &on} }

func rigAtLevel(tb testing.TB, level uint32) *rig {
	g := newRig(tb)
	g.must(&Command{Op: fsmpb.Op_OP_LEVEL, Level: level})
	return g
}

func (g *rig) paid(key string) (token uint64) {
	g.tb.Helper()
	token = g.must(reserve(key, "a")).Record.Token
	g.must(commit(key, token, "receipt-of-"+key))
	return token
}

// keptState has a kept key of each kind. The first was settled before the policy was set.
func keptState(tb testing.TB) *rig {
	g := rigAtLevel(tb, 7)
	g.paid("order-earlier")
	g.namespace("default", keepForever(true))
	g.paid("order-paid")
	g.must(fail("order-failed", g.must(reserve("order-failed", "a")).Record.Token, "declined"))
	g.must(cancel("order-cancelled"))
	g.must(release("order-released", g.must(reserve("order-released", "a")).Record.Token))
	if res := g.pass(nineDays).must(sweep(0)); res.Kept != 4 || res.Removed != 1 || !res.Changed {
		tb.Fatalf("sweep under keepForever = %+v, want 4 records kept and the released one removed", res)
	}
	return g
}

func (g *rig) refusesTheKeptKeys() {
	g.tb.Helper()
	for key, verdict := range map[string]Status{"order-earlier": Committed, "order-paid": Committed, "order-failed": Failed} {
		other := reserve(key, "c")
		other.RequestDigest = bHash
		for _, c := range []*Command{reserve(key, "a"), reserve(key, "b"), other, cancel(key)} {
			if r := g.refused(idem.CodeKeyExpired, c).Record; r == nil || r.Status != verdict {
				g.tb.Fatalf("kept key %s is refused with the record %+v, want status %v", key, r, verdict)
			}
		}
	}
	g.refused(idem.CodeCancelled, reserve("order-cancelled", "b"))
	audit(g.tb, g.m)
}

func TestAKeptKeyIsRefusedAfterTenYears(t *testing.T) {
	t.Parallel()
	g := keptState(t)
	for year := range 10 {
		if _, due := g.m.NextDue(); due {
			t.Fatal("a kept record is due for a sweep")
		}
		if res := g.pass(oneYear).must(sweep(0)); res.Changed {
			t.Fatalf("sweep over records that are kept for ever = %+v, want no change", res)
		}
		g.refusesTheKeptKeys()
		if year%2 == 0 {
			g.m = restored(t, snapshotOf(t, g.m))
			continue
		}
		g.m, _, _ = Open(g.m.store.engine)
		filling := g.m.Fill()
		if whole, err := filling.ReadIndexes(func() bool { return false }); !whole || err != nil {
			t.Fatalf("building the key filter over kept records = %t, %v; want it complete", whole, err)
		}
		g.m.Filled(filling)
	}
	g.refusesTheKeptKeys()
	g.must(reserve("order-released", "b"))
}

func TestNoLaterPolicyForgetsAKeptKey(t *testing.T) {
	t.Parallel()
	g := keptState(t)
	g.paid("order-young")
	g.namespace("default", keepForever(false))
	g.namespace("default", rerunBoth())
	if res := g.pass(oneYear).must(sweep(0)); res.Kept != 0 || res.Removed != 1 {
		t.Fatalf("sweep after keepForever was turned off = %+v, want only the newest record removed, and none newly kept", res)
	}
	g.refusesTheKeptKeys()
	var trail string
	for _, e := range g.m.Audit(0, 100) {
		trail += e.Detail + "\n"
	}
	if !strings.Contains(trail, "keepForever false to true") || !strings.Contains(trail, "keepForever true to false") {
		t.Errorf("the audit trail does not show keepForever turned on and off:\n%s", trail)
	}
}

func TestAKeyThatWasClaimedUnderRerunIsKeptToo(t *testing.T) {
	t.Parallel()
	g := rigAtLevel(t, 7)
	g.namespace("default", rerunBoth())
	g.paid(key1)
	g.namespace("default", rerunNone())
	g.namespace("default", keepForever(true))
	g.pass(nineDays).must(sweep(0))
	g.namespace("default", keepForever(false))
	g.namespace("default", rerunBoth())
	g.refused(idem.CodeKeyExpired, reserve(key1, "b"))
}

func TestKeepForeverContradictsRerun(t *testing.T) {
	t.Parallel()
	put := func(p *fsmpb.PolicyPatch) *Command {
		return &Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "default", Policy: p}
	}
	for _, c := range []struct {
		first, second *fsmpb.PolicyPatch
		says          string
	}{
		{keepForever(true), &fsmpb.PolicyPatch{RerunOnExpired: new(true)}, "onExpired: "},
		{keepForever(true), &fsmpb.PolicyPatch{RerunOnLeaseExpiry: new(true)}, "onLeaseExpiry: "},
		{keepForever(true), &fsmpb.PolicyPatch{Preset: new("gateway")}, "onExpired: "},
		{&fsmpb.PolicyPatch{RerunOnExpired: new(true)}, keepForever(true), "keepForever: contradicts onExpired"},
		{&fsmpb.PolicyPatch{RerunOnLeaseExpiry: new(true)}, keepForever(true), "keepForever: contradicts onLeaseExpiry"},
		{nil, &fsmpb.PolicyPatch{Preset: new("gateway"), KeepForever: new(true)}, "keepForever: contradicts onExpired"},
	} {
		g := rigAtLevel(t, 7)
		before := g.must(put(c.first)).Namespace
		c.second.TtlUs = new(Micros(time.Hour))
		if res := g.refused(idem.CodeInvalidRequest, put(c.second)); !strings.HasPrefix(res.Detail, c.says) {
			t.Errorf("policy %v after %v: refusal = %s, want it to begin with %q", c.second, c.first, res.Detail, c.says)
		}
		if after, _ := g.m.Namespace("default"); after != before {
			t.Errorf("%v after %v has changed the namespace", c.second, c.first)
		}
	}
}

func TestOnlyItsOwnFieldTurnsKeepForeverOff(t *testing.T) {
	t.Parallel()
	on, _ := ApplyPatch(Policy{}, &fsmpb.PolicyPatch{Preset: new("strict"), KeepForever: new(true)})
	for _, patch := range []*fsmpb.PolicyPatch{nil, {}, {Preset: new("strict")}, {RetentionUs: new(int64(0))}} {
		if p, err := ApplyPatch(on, patch); err != nil || !p.KeepForever {
			t.Errorf("patch %v of a policy with keepForever = %+v, %v; want keepForever still on", patch, p, err)
		}
	}
}

func TestWhatAKeptRecordHas(t *testing.T) {
	t.Parallel()
	g := rigAtLevel(t, 7)
	g.namespace("default", keepForever(true))
	claim := reserve(key1, "a")
	claim.CorrelationId, claim.Holder = "request-1", "a-host"
	token := g.must(claim).Record.Token
	done := commit(key1, token, "the-first-outcome")
	before := g.must(done).Record
	g.namespace("default", &fsmpb.PolicyPatch{Caller: new("header:A")})
	g.pass(nineDays).must(sweep(0))

	r := g.rec(key1)
	if !r.Kept || r.Operation != "pay" || r.CorrelationID != "request-1" || r.CreatedAt != before.CreatedAt || r.SettledAt != before.SettledAt ||
		r.Version != before.Version+1 || r.HasResponse || r.Holder != "" {
		t.Errorf("kept record = %+v, want its operation, request id and times, the next version, no response or holder", r)
	}
	if stats := g.m.Stats(g.moment())["default"]; stats.Kept != 1 || stats.Expired != 1 || stats.Bytes > Size(before)-before.ResponseSize {
		t.Errorf("stats = %+v, want 1 kept and expired record, whose response no longer counts", stats)
	}
	if ns, _ := g.m.Namespace("default"); len(ns.FormerCallers) != 1 || ns.Horizon != 0 {
		t.Errorf("namespace with a kept record = %+v, want its former caller rule, and no horizon", ns)
	}
	renamed := reserve("order-by-the-new-rule", "b")
	renamed.FormerKeys = []string{key1}
	g.refused(idem.CodeKeyExpired, renamed)
	if g.must(done).Changed {
		t.Error("a repeated commit has changed the record")
	}
	g.refused(idem.CodeAlreadySettled, commit(key1, token, "another-result"))
	bare := &Command{Op: fsmpb.Op_OP_RESERVE, Namespace: "default", Key: key1, Operation: "pay", AttemptId: "b"}
	if res, local := g.m.Replay(bare, t0); local {
		t.Errorf("a node whose clock is behind replays %+v", res)
	}
}

// A sweep rewrites records without reading them, and from 256 on it clears the index as a span.
func TestTheEntryOfASweepSeesWhatItKept(t *testing.T) {
	t.Parallel()
	for _, records := range []int{3, 2 * minSweptAsSpan} {
		g := rigAtLevel(t, 7)
		for i := range records {
			if i == records/2 {
				g.namespace("default", keepForever(true))
			}
			g.paid(fmt.Sprintf("order-%04d", i))
		}
		last := fmt.Sprintf("order-%04d", records-1)
		results := g.pass(nineDays).entry(sweep(uint32(records-1)), sweep(0), reserve("order-0000", "b"), reserve(last, "b"))
		if results[0].Kept != records-1 || !results[0].More || results[1].Kept != 1 {
			t.Errorf("two sweeps of %d records = %+v, want the first to keep all but one, and the second the last", records, results[:2])
		}
		if results[2].Code != idem.CodeKeyExpired || results[3].Code != idem.CodeKeyExpired {
			t.Errorf("reserves in the entry that kept %d records = %+v, want both refused as expired", records, results[2:])
		}
		audit(t, g.m)
	}
}

func TestALateCommitOfAKeptCancellationStaysKept(t *testing.T) {
	t.Parallel()
	g := rigAtLevel(t, 7)
	g.namespace("default", keepForever(true))
	token := g.must(reserve(key1, "a")).Record.Token
	g.must(release(key1, token))
	g.must(cancel(key1))
	g.pass(nineDays).must(sweep(0))
	g.namespace("default", keepForever(false))
	g.must(commit(key1, token, "it-did-run"))
	audit(t, g.m)
	g.pass(oneYear).must(sweep(0))
	if r := g.refused(idem.CodeKeyExpired, reserve(key1, "b")).Record; r.Status != Committed {
		t.Errorf("kept cancellation after a late commit = %+v, want it committed", r)
	}
}

func TestARestoreTrustsKeptKeys(t *testing.T) {
	t.Parallel()
	g := keptState(t)
	g.paid("order-young")
	if removed := g.m.RemovedBy(g.now.Add(oneYear)); removed != 0 {
		t.Errorf("a restore would report %d records as removed, want 0 under keepForever", removed)
	}
	g.pass(oneYear).restore()
	g.refusesTheKeptKeys()
	g.refused(idem.CodeKeyExpired, reserve("order-young", "b"))
	res := g.must(settle(
		settlement("order-paid", committed, "o1"), settlement("order-young", committed, "o1"),
		settlement("order-earlier", failed, "o1"), settlement("order-imported", committed, "o1"),
	))
	if res.Recorded != 1 || len(res.Unsettled) != 1 || res.Unsettled[0].Key != "order-earlier" {
		t.Errorf("import over kept keys = %+v, want 1 recorded and only order-earlier refused", res)
	}
	g.must(open("default"))
	g.pass(oneYear).must(sweep(0))
	g.refusesTheKeptKeys()
	g.refused(idem.CodeKeyExpired, reserve("order-imported", "b"))
}

func TestDeletingANamespaceRemovesItsKeptKeys(t *testing.T) {
	t.Parallel()
	g := rigAtLevel(t, 7)
	g.namespace("shop", keepForever(true))
	withdrawn := cancel(key1)
	withdrawn.Namespace = "shop"
	g.must(withdrawn)
	g.pass(nineDays).entry(sweep(0), &Command{Op: fsmpb.Op_OP_NAMESPACE_DELETE, Namespace: "shop", Force: true})
	if g.m.RecordCount() != 0 || len(g.m.namespacesWithKeptForeverRecords()) != 0 {
		t.Errorf("after deleting the namespace: %d records, want none, and no namespace with kept records", g.m.RecordCount())
	}
	audit(t, g.m)
}

func TestKeptKeysOutgrowTheFilter(t *testing.T) {
	t.Parallel()
	g, random := keptState(t), rand.NewPCG(1, 1)
	for f := g.m.store.filter; len(f.layers) <= maxFilterLayers; {
		if g.m.FilterIsStale() {
			t.Fatalf("the key filter is stale with %d layers, want that only above %d", len(f.layers), maxFilterLayers)
		}
		f.layers[len(f.layers)-1].freeKeys = 0
		f.add(random.Uint64())
	}
	if !g.m.FilterIsStale() {
		t.Error("the key filter is not stale with too many layers, although each adds false positives")
	}
}

func TestGoldenKeptKeys(t *testing.T) {
	g := keptState(t)
	g.paid("order-young")
	checkGoldenState(t, "state_2_kept_forever.bin", g.m)
	today := snapshotOf(t, g.m)
	stored := golden(t, "snapshot_3_kept_forever.bin", today)
	if !bytes.Equal(stored, today) {
		t.Error("the snapshot with kept keys differs from its golden file")
	}
	g.m = restored(t, stored)
	g.refusesTheKeptKeys()
}
