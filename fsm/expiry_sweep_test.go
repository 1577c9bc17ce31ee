package fsm

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// B58: everything whose time is over is removed, without being read first. B60:
// each step is limited, however much is due.
func TestB58_B60_SweepIsBoundedAndComplete(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	commitManyKeys(tm, 5000)
	// A ttl ends by time alone: nothing is due, and nothing is written.
	before := tm.mustGetRecord("order-00000000")
	if res := tm.advanceClock(24 * time.Hour).mustApply(sweepCmd(0)); res.Changed || res.More {
		t.Fatalf("sweep at the end of the ttl = %+v, want nothing to do", res)
	}
	if after := tm.mustGetRecord("order-00000000"); after.Version != before.Version ||
		stateLetterOfKey(tm.m, after.Key) != "E" {
		t.Fatalf("record at the end of its ttl: version = %d, want it expired and still at version %d",
			after.Version, before.Version)
	}
	if _, ok := tm.m.store.engine.Get(responseEngineKey(nil, before), nil); ok {
		t.Fatal("the response is kept beyond its ttl")
	}
	tm.advanceClock(7 * 24 * time.Hour)
	if res := tm.mustApply(sweepCmd(0)); res.Removed != DefaultSweepLimit || !res.More {
		t.Fatalf("sweep without a limit = %+v, want %d removed and more due", res, DefaultSweepLimit)
	}
	if res := tm.mustApply(sweepCmd(1 << 31)); res.Removed != 4000 || res.More {
		t.Fatalf("second sweep = %+v, want the other 4000 removed and no more due", res)
	}
	if st := tm.m.StatsByNamespace(tm.logAndLeaseTime())["default"]; st != (NamespaceStats{}) {
		t.Fatalf("stats after everything was swept = %+v, want all zero", st)
	}
	if _, ok := tm.m.NextDue(); ok {
		t.Fatal("a sweep is still due after everything was swept")
	}
	assertIndexesAndCountsConsistent(t, tm.m)

	commitManyKeys(tm, 12_000)
	tm.advanceClock(8 * 24 * time.Hour)
	if res := tm.mustApply(sweepCmd(1 << 31)); res.Removed != MaxSweep {
		t.Fatalf("sweep with a huge limit = %+v, want %d removed", res, MaxSweep)
	}
}

func TestSweepRemovesRecordsInExpiryOrder(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	for i, ttl := range []time.Duration{3 * time.Hour, time.Hour, 2 * time.Hour} {
		c := reserveCmd(fmt.Sprintf("order-%08d", i), "a")
		c.TtlUs = Micros(ttl)
		r := tm.mustApply(c).Record
		tm.mustApply(commitCmd(r.Key, r.Token, "o1"))
	}
	tm.advanceClock(8 * 24 * time.Hour)
	for _, key := range []string{"order-00000001", "order-00000002", "order-00000000"} {
		tm.mustApply(sweepCmd(1))
		if _, ok := tm.m.Record("default", key); ok {
			t.Fatalf("a sweep of one record has left %s, which expired first", key)
		}
	}
}

// Claims that must not be removed do not delay the removal of others.
func TestUncertainClaimsDoNotDelayTheSweep(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.putNamespace("default", rerunPolicy())
	for i := range 50 {
		tm.mustApply(reserveCmd(fmt.Sprintf("order-%08d", i), "a"))
	}
	tm.putNamespace("default", noRerunPolicy())
	tm.putNamespace("team", rerunPolicy())
	for i := range 5 {
		c := reserveCmd(fmt.Sprintf("order-%08d", i), "a")
		c.Namespace = "team"
		tm.advanceClock(time.Second).mustApply(c)
	}

	tm.advanceClock(9 * 24 * time.Hour)
	if at, ok := tm.m.NextDue(); !ok || at > tm.now {
		t.Fatal("no sweep is due for lapsed claims past their retention")
	}
	if res := tm.mustApply(sweepCmd(3)); res.Removed != 3 || !res.More {
		t.Fatalf("first sweep of 5 lapsed claims = %+v, want 3 removed and more due", res)
	}
	if res := tm.mustApply(sweepCmd(3)); res.Removed != 2 || res.More {
		t.Fatalf("second sweep of 5 lapsed claims = %+v, want 2 removed and no more due", res)
	}
	if _, ok := tm.m.NextDue(); ok {
		t.Fatal("a sweep is due although only uncertain claims are left")
	}

	tm.putNamespace("default", rerunPolicy())
	if res := tm.mustApply(sweepCmd(30)); res.Removed != 30 || !res.More {
		t.Fatalf("sweep after the policy is rerun again = %+v, want 30 removed and more due", res)
	}
	assertIndexesAndCountsConsistent(t, tm.m)
}

// A node that kept running still expects the removal of a record that was claimed again
// since. A node that was restarted does not. Their sweeps must do the same.
func TestSweepIsTheSameAfterARestart(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.mustApply(releaseCmd(key1, tm.mustApply(reserveCmd(key1, "a")).Record.Token))
	tm.putNamespace("default", &fsmpb.PolicyPatch{Caller: proto.String("none")})
	tm.mustApply(commitCmd(key1, tm.mustApply(reserveCmd(key1, "b")).Record.Token, "o1"))
	restarted := &testMachine{tb: t, m: loadSnapshot(t, snapshotOf(t, tm.m)), now: tm.now}
	for _, replica := range []*testMachine{tm, restarted} {
		replica.advanceClock(25 * time.Hour).mustApply(sweepCmd(MaxSweep))
	}
	if ns, _ := tm.m.Namespace("default"); tm.m.StateHash() != restarted.m.StateHash() || len(ns.FormerCallers) != 1 {
		t.Errorf("running replica after the sweep: namespace = %+v, "+
			"want 1 former caller rule and the restarted one's hash", ns)
	}
}

// B28: after a time without a leader, the first sweeps remove everything that
// became due, however late. Until then, calls get the same results as if it had
// been removed in time.
func TestB28_ALateSweepFindsEverything(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	commitManyKeys(tm, 1500)
	tm.mustApply(cancelCmd("cancelled-0001"))
	r := tm.mustApply(reserveCmd("released-0001", "a")).Record
	tm.mustApply(releaseCmd("released-0001", r.Token))
	tm.mustApply(reserveCmd("uncertain-0001", "a"))
	tm.advanceClock(30 * 24 * time.Hour)
	tm.mustRefuse(idem.CodeKeyExpired, reserveCmd("order-00000000", "b"))
	for range 2 { // DefaultSweepLimit is 1,000
		tm.mustApply(sweepCmd(0))
	}
	if st := tm.m.StatsByNamespace(tm.logAndLeaseTime())["default"]; st.Records != 1 || st.Uncertain != 1 {
		t.Errorf("stats after two late sweeps = %+v, want only the uncertain record left", st)
	}
	if res := tm.mustApply(sweepCmd(0)); res.Changed || res.More {
		t.Errorf("third sweep = %+v, want nothing left to do", res)
	}
	assertIndexesAndCountsConsistent(t, tm.m)
}

// A key that carries its creation time has expired for ever once it may have run.
func TestSweptUUIDv7KeyStaysExpiredForEver(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	ahead := uuidV7At(t0.Add(time.Hour), 1) // the clock of its maker is an hour ahead
	r := tm.mustApply(reserveCmd(ahead, "a")).Record
	tm.mustApply(commitCmd(ahead, r.Token, "o1"))
	tm.advanceClock(8*24*time.Hour - time.Microsecond).mustApply(sweepCmd(0))
	tm.mustRefuse("idempotency_key_expired", reserveCmd(ahead, "b"))
	tm.advanceClock(time.Microsecond)
	if res := tm.mustApply(sweepCmd(0)); res.Removed != 1 {
		t.Fatalf("sweep at the end of the retention = %+v, want 1 removed", res)
	}
	tm.mustRefuse("idempotency_key_expired", reserveCmd(ahead, "b"))
	tm.mustRefuse("idempotency_key_expired", cancelCmd(ahead))
	tm.m = loadSnapshot(t, snapshotOf(t, tm.m))
	tm.mustRefuse("idempotency_key_expired", reserveCmd(ahead, "b"))
	tm.mustRefuse("idempotency_key_expired", reserveCmd(uuidV7At(t0.Add(time.Hour-time.Millisecond), 2), "b"))
	tm.mustApply(reserveCmd(uuidV7At(t0.Add(time.Hour+time.Millisecond), 3), "b"))
	tm.mustApply(reserveCmd(key1, "b")) // carries no creation time
}

func TestKeyCreatedTooFarInTheFutureIsRefused(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.mustApply(reserveCmd(uuidV7At(t0.Add(24*time.Hour), 1), "a"))
	for _, d := range []time.Duration{24*time.Hour + time.Millisecond, 200 * 365 * 24 * time.Hour} {
		tm.mustRefuse("idempotency_key_invalid", reserveCmd(uuidV7At(t0.Add(d), 2), "a"))
		tm.mustRefuse("idempotency_key_invalid", cancelCmd(uuidV7At(t0.Add(d), 2)))
	}
	tm.mustRefuse("idempotency_key_invalid", reserveCmd("ffffffff-ffff-7000-8000-000000000000", "a"))
	tm.putNamespace("default", &fsmpb.PolicyPatch{RetentionUs: proto.Int64(Micros(time.Hour))})
	tm.mustApply(reserveCmd(uuidV7At(t0.Add(time.Hour), 3), "a"))
	tm.mustRefuse("idempotency_key_invalid", reserveCmd(uuidV7At(t0.Add(time.Hour+time.Millisecond), 4), "a"))

	// Under rerun nothing raises the horizon, and retention 0 is no limit.
	tm.putNamespace("default", &fsmpb.PolicyPatch{Preset: proto.String("gateway")})
	far := uuidV7At(t0.Add(48*time.Hour), 5)
	tm.mustApply(cancelCmd(far))
	tm.advanceClock(5 * time.Minute).mustApply(sweepCmd(0))
	if ns, _ := tm.m.Namespace("default"); ns.Horizon != 0 {
		t.Fatal("a sweep under rerun has raised the horizon")
	}
	// A creation time far ahead never raises the horizon that far, whatever the
	// policy has become.
	tm.mustApply(cancelCmd(far))
	tm.putNamespace("default", &fsmpb.PolicyPatch{Preset: proto.String("strict")})
	tm.advanceClock(5 * time.Minute).mustApply(sweepCmd(0))
	if ns, _ := tm.m.Namespace("default"); ns.Horizon != tm.now.Add(-5*time.Minute) {
		t.Fatalf("horizon after sweeping a key from the far future = %d µs from now, want its cancellation 5m ago",
			ns.Horizon-tm.now)
	}
}

func TestRandomKeyThatLooksLikeUUIDv7CountsAsUndated(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	random := uuidV7At(t0.Add(undatedBeyond+time.Millisecond), 1)
	tm.mustApply(&Command{Op: fsmpb.Op_OP_LEVEL, Level: undatedLevel - 1})
	tm.mustRefuse("idempotency_key_invalid", reserveCmd(random, "a"))
	tm.mustApply(&Command{Op: fsmpb.Op_OP_LEVEL, Level: undatedLevel})
	tm.mustRefuse("idempotency_key_invalid", reserveCmd(uuidV7At(t0.Add(undatedBeyond), 2), "a"))
	tm.mustApply(commitCmd(random, tm.mustApply(reserveCmd(random, "a")).Record.Token, "o1"))
	tm.advanceClock(9 * 24 * time.Hour).mustApply(sweepCmd(0))
	if ns, _ := tm.m.Namespace("default"); ns.Horizon != t0 {
		t.Errorf("after sweeping an undated key, the horizon is %v after its claim, want 0s", ns.Horizon.Sub(t0))
	}
}

// The removal of a cancelled key raises the horizon, unless all three say rerun:
// the claim that was released, the policy at the cancellation, and the present one.
func TestSweptCancellationRaisesTheHorizonUnlessPolicyIsRerun(t *testing.T) {
	t.Parallel()
	for i := range 8 {
		claim, cancelled, today := i&1 != 0, i&2 != 0, i&4 != 0
		tm := newTestMachine(t)
		k := uuidV7At(t0, 1)
		set := func(rerun bool) { tm.putNamespace("default", &fsmpb.PolicyPatch{RerunOnExpired: &rerun}) }
		set(claim)
		tm.mustApply(releaseCmd(k, tm.mustApply(reserveCmd(k, "a")).Record.Token))
		set(cancelled)
		tm.mustApply(cancelCmd(k))
		set(today)
		if res := tm.advanceClock(8 * 24 * time.Hour).mustApply(sweepCmd(0)); res.Removed != 1 {
			t.Fatalf("sweep of a cancelled key after its retention = %+v, want 1 removed", res)
		}
		if ns, _ := tm.m.Namespace("default"); (ns.Horizon == 0) != (claim && cancelled && today) {
			t.Errorf("rerun at the claim %v, at the cancellation %v, now %v: horizon = %d, want 0 only with all three",
				claim, cancelled, today, ns.Horizon)
		}
	}
}

// A key that does not carry its creation time, but whose caller has sent it, is
// refused by the horizon, too.
func TestSweptKeyWithAReportedCreationTimeStaysExpired(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	c := reserveCmd(key1, "a")
	c.KeyBornUs = int64(t0.Add(time.Hour))
	tm.mustApply(commitCmd(key1, tm.mustApply(c).Record.Token, "o1"))
	tm.advanceClock(8 * 24 * time.Hour).mustApply(sweepCmd(0))
	again := reserveCmd(key1, "b")
	again.KeyBornUs = c.KeyBornUs
	tm.mustRefuse("idempotency_key_expired", again)
	again.KeyBornUs = int64(tm.now.Add(25 * time.Hour))
	tm.mustRefuse("idempotency_key_invalid", again)
}
