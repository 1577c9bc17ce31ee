package fsm

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/lab/nodetest"
)

const verdictCommitted, verdictFailed = fsmpb.Verdict_VERDICT_COMMITTED, fsmpb.Verdict_VERDICT_FAILED

func TestHeldNamespaceRefusesNewKeysUntilOpened(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	before, _ := tm.m.Namespace("default")
	res := tm.mustApply(holdNamespaceCmd("default"))
	if ns := res.Namespace; !res.Changed || ns.HeldSince != tm.now || ns.HoldReason != "the first import" ||
		ns.Version != before.Version+1 {
		t.Errorf("hold = %+v, want the namespace held since now, with the reason and the next version", res)
	}
	if res := tm.advanceClock(time.Second).mustApply(holdNamespaceCmd("default")); res.Changed ||
		res.Namespace.HeldSince == tm.now {
		t.Errorf("repeated hold = %+v, want no change", res)
	}

	tm.mustRefuse("idempotency_held", reserveCmd(key1, "a"))
	for _, m := range []*Machine{loadSnapshot(t, snapshotOf(t, tm.m)), reopenMachine(t, tm.m)} {
		if ns, _ := m.Namespace("default"); !ns.Held() || m.StateHash() != tm.m.StateHash() {
			t.Error("a hold does not outlast a restart")
		}
	}

	stale := openNamespaceCmd("default")
	stale.ExpectedVersion = before.Version
	tm.mustRefuse("idempotency_stale_version", stale)
	if res := tm.mustApply(openNamespaceCmd("default")); !res.Changed || res.Namespace.Held() ||
		res.Namespace.HoldReason != "" {
		t.Errorf("open = %+v, want the hold and its reason removed", res)
	}
	if res := tm.mustApply(openNamespaceCmd("default")); res.Changed {
		t.Errorf("repeated open = %+v, want no change", res)
	}
	tm.mustApply(reserveCmd(key1, "a"))
	tm.mustRefuse("namespace_not_found", holdNamespaceCmd("nowhere"))

	var trail []string
	for _, e := range tm.m.Audit(0, 10) {
		trail = append(trail, e.Action+" "+e.Actor+" "+e.Reason)
	}
	if got := strings.Join(trail, "; "); got != "namespace.hold ann the first import; namespace.open ann all is in" {
		t.Errorf("audit trail = %q, want ann's hold and open, each with its reason", got)
	}
	assertIndexesAndCountsConsistent(t, tm.m)
}

// Only a creation time that is later than the hold by more than birthLead proves
// that a key has no history.
func TestRule_HeldNamespaceGrantsOnlyKeysNewerThanTheHold(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.putNamespace("default", &fsmpb.PolicyPatch{BirthLeadUs: proto.Int64(Micros(time.Minute))})
	tm.backUpAndRestoreWithHold()
	tm.advanceClock(time.Hour).applyEntry() // the old cluster has certainly ended at the first decision, not at the restore
	since := tm.now
	ms := time.Millisecond
	tm.advanceClock(30 * time.Second)
	tm.mustRefuse("idempotency_held", reserveCmd(uuidV7At(since.Add(time.Second), 1), "a"))
	tm.mustRefuse("idempotency_held", reserveCmd(uuidV7At(since.Add(time.Minute), 2), "a"))
	late := uuidV7At(since.Add(time.Minute+ms), 3)
	r := tm.mustApply(reserveCmd(late, "a")).Record
	// The code is not "invalid", after which a new key would be safe.
	tm.mustRefuse("idempotency_held", reserveCmd(uuidV7At(tm.now.Add(time.Minute+ms), 4), "a"))
	tm.mustRefuse("idempotency_held", cancelCmd(uuidV7At(since.Add(time.Second), 1)))
	tm.mustRefuse("idempotency_key_expired", reserveCmd(uuidV7At(since.Add(-time.Hour-ms), 5), "a"))

	// Everything is known about such a key, so everything works as usual.
	tm.mustApply(extendCmd(late, r.Token))
	tm.mustApply(releaseCmd(late, r.Token))
	r = tm.mustApply(reserveCmd(late, "b")).Record
	tm.mustApply(releaseCmd(late, r.Token))
	tm.mustApply(cancelCmd(late))
	tm.mustApply(cancelCmd(uuidV7At(since.Add(time.Minute+ms), 6)))

	dated := reserveCmd("order-of-a-gateway", "a")
	dated.KeyBornUs = int64(since.Add(time.Minute))
	tm.mustRefuse("idempotency_held", dated)
	dated.KeyBornUs++
	tm.mustApply(dated)
	signal := reserveByFingerprintCmd("trade:x", "a")
	signal.KeyBornUs = dated.KeyBornUs
	tm.mustRefuse("idempotency_held", signal)

	// Under onExpired rerun, the old cluster did not limit creation times.
	tm.putNamespace("default", &fsmpb.PolicyPatch{RerunOnExpired: proto.Bool(true)})
	tm.mustRefuse("idempotency_held", reserveCmd(uuidV7At(since.Add(time.Minute+ms), 7), "a"))
	assertIndexesAndCountsConsistent(t, tm.m)
}

// A move can take any time, and its other cluster would run the key too.
func TestRule_HoldWithTheDefaultBirthLeadGrantsNoKey(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		level uint32
		lead  time.Duration
		held  bool
	}{{8, maxBirthLead, false}, {9, maxBirthLead, true}, {9, maxBirthLead - time.Millisecond, false}} {
		tm := machineAtFeatureLevel(t, c.level)
		tm.putNamespace("default", &fsmpb.PolicyPatch{BirthLeadUs: new(Micros(c.lead))})
		tm.mustApply(holdNamespaceCmd("default"))
		tm.advanceClock(25 * time.Hour)
		dated := reserveCmd("order-of-a-gateway", "a")
		dated.KeyBornUs = int64(tm.now)
		for _, call := range []*Command{reserveCmd(uuidV7At(tm.now, 1), "a"), cancelCmd(uuidV7At(tm.now, 2)), dated} {
			if res := tm.apply(call); (res.Code == "idempotency_held") != c.held || !c.held && res.Code != "" {
				t.Errorf("%+v: %v of a new key = %q, want it held: %t", c, call.Op, res.Code, c.held)
			}
		}
	}
}

// A released key may have run after the backup. Its record proves that it is older than the hold.
func TestRule_RetryCannotPassAHoldByReportingALaterCreationTime(t *testing.T) {
	t.Parallel()
	for _, recorded := range []Time{0, t0} {
		tm := newTestMachine(t)
		tm.putNamespace("default", &fsmpb.PolicyPatch{BirthLeadUs: proto.Int64(Micros(time.Minute))})
		first := reserveCmd(key1, "a")
		first.KeyBornUs = int64(recorded)
		tm.mustApply(releaseCmd(key1, tm.mustApply(first).Record.Token))
		tm.backUpAndRestoreWithHold()
		tm.applyEntry()

		tm.advanceClock(time.Hour)
		for _, c := range []*Command{reserveCmd(key1, "b"), cancelCmd(key1)} {
			c.KeyBornUs = int64(tm.now)
			tm.mustRefuse("idempotency_held", c)
		}
	}
}

// If the claim may have been taken over since the backup, its holder must not go
// on. If nobody can have taken it over, the holder may. But the holder may have
// released it, so its attempt cannot resume.
func TestRule_RestoreStopsHoldersThatMayHaveLostTheirClaim(t *testing.T) {
	t.Parallel()
	for _, rerun := range []bool{false, true} {
		tm := newTestMachine(t)
		tm.putNamespace("default", &fsmpb.PolicyPatch{RerunOnLeaseExpiry: proto.Bool(rerun)})
		r := tm.mustApply(reserveCmd(key1, "a")).Record
		tm.backUpAndRestoreWithHold()
		tm.putNamespace("default", noRerunPolicy()) // the present policy says nothing about the past
		tm.mustRefuse("idempotency_held", reserveCmd(key1, "a"))
		if res := tm.apply(extendCmd(key1, r.Token)); (res.Code == "idempotency_held") != rerun {
			t.Errorf("extend after a restore, claimed with rerun %v: code = %q, want idempotency_held only with rerun",
				rerun, res.Code)
		}
		tm.mustApply(commitCmd(key1, r.Token, "o1")) // the work was done, so the record must say so
	}
	tm := newTestMachine(t) // a hold alone takes no claim away
	tm.putNamespace("default", rerunPolicy())
	r := tm.mustApply(reserveCmd(key1, "a")).Record
	tm.mustApply(holdNamespaceCmd("default"))
	tm.mustApply(extendCmd(key1, r.Token))
}

// A namespace that was created after the backup is lost with its keys. If somebody
// creates it again, it must not grant them.
func TestRule_NamespaceCreatedSoonAfterARestoreIsHeld(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.backUpAndRestoreWithHold()
	tm.advanceClock(time.Minute).applyEntry()
	since := tm.now
	in := func(ns string, c *Command) *Command { c.Namespace = ns; return c }
	born := uuidV7At(since.Add(-time.Second), 1)
	tm.advanceClock(time.Hour).putNamespace("lost", nil)
	tm.mustRefuse("idempotency_held", in("lost", reserveCmd(key1, "a")))
	tm.mustRefuse("idempotency_key_expired", in("lost", reserveCmd(born, "a")))
	tm.mustApply(in("lost", importCmd(importedOutcome(key1, verdictCommitted, "o1"))))
	for _, ns := range []string{"lost", "default"} {
		tm.mustApply(openNamespaceCmd(ns))
	}
	tm.putNamespace("late", nil) // all outcomes are imported, and the callers of the lost namespace begin to complain
	tm.mustRefuse("idempotency_held", in("late", reserveCmd(key1, "a")))
	tm.mustApply(&Command{Op: fsmpb.Op_OP_NAMESPACE_DELETE, Namespace: "late"})
	tm.advanceClock(holdNewNamespacesFor).putNamespace("new", nil)
	tm.mustApply(in("new", reserveCmd(key1, "a")))
	tm.mustRefuse("idempotency_key_expired", in("new", reserveCmd(born, "a")))
	tm.mustApply(holdNamespaceCmd("new"))
	tm.putNamespace("newer", nil)
	tm.mustApply(in("newer", reserveCmd(key1, "a")))
	assertIndexesAndCountsConsistent(t, tm.m)
}

func TestRule_NewNamespaceIsHeldWhileARestoreStillHoldsAnother(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.backUpAndRestoreWithHold()
	tm.applyEntry()
	tm.advanceClock(2*holdNewNamespacesFor).putNamespace("lost", nil)

	c := reserveCmd(key1, "a")
	c.Namespace = "lost"
	tm.mustRefuse("idempotency_held", c)
}

func TestHorizonOfANewNamespaceIsKnownBeforeItIsCreated(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	create := func(name string) {
		t.Helper()
		got := tm.m.HorizonOfNewNamespace()
		if want := tm.mustApply(putNamespaceCmd(name, "", nil)).Namespace.Horizon; got != want {
			t.Errorf("namespace %s: predicted horizon = %d, want %d", name, got, want)
		}
		tm.advanceClock(time.Hour).applyEntry()
	}

	tm.applyEntry()
	create("before-a-restore")
	tm.backUpAndRestoreWithHold()
	create("in-the-first-decision")
	create("an-hour-later")
}

func TestRestoreBeginsAGenerationAndHoldsNamespaces(t *testing.T) {
	t.Parallel()
	tm := populatedMachine(t)
	hash := tm.m.StateHash()
	tm.m.FenceRestore(tm.advanceClock(time.Hour).now, "cluster-2", true)
	assertIndexesAndCountsConsistent(t, tm.m)
	if tm.m.Generation() != 1 || tm.m.RestoredFrom() != "cluster-1" || tm.m.ClusterID() != "cluster-2" ||
		tm.m.Level() != 2 || tm.m.Now() != tm.now {
		t.Errorf("after a restore: generation %d, from %s, cluster %s, level %d; "+
			"want 1, cluster-1, cluster-2, 2, and its time",
			tm.m.Generation(), tm.m.RestoredFrom(), tm.m.ClusterID(), tm.m.Level())
	}
	if len(tm.m.Nodes()) != 0 || tm.m.ReplaySequence("n2") != 0 || tm.m.StateHash() == hash {
		t.Error("the nodes of the old cluster are not forgotten")
	}
	for _, ns := range tm.m.Namespaces() {
		if !ns.Held() || !strings.Contains(ns.HoldReason, "2027-01-23T") {
			t.Errorf("namespace %s after a restore = %+v, want it held, with the backup's time in the reason",
				ns.Name, ns)
		}
	}
	if ns, _ := tm.m.Namespace("gone"); ns.Held() {
		t.Error("a deleted namespace is held")
	}
	assertAfterRestart := func(m *Machine, generation uint64) {
		t.Helper()
		for _, m := range []*Machine{loadSnapshot(t, snapshotOf(t, m)), reopenMachine(t, m)} {
			if m.Generation() != generation || m.RestoredFrom() != tm.m.RestoredFrom() ||
				m.restoredAt != tm.m.restoredAt || m.StateHash() != tm.m.StateHash() {
				t.Errorf("after a restart: generation %d, from %q, first decision %d; "+
					"want %d, %q, %d and the same hash",
					m.Generation(), m.RestoredFrom(), m.restoredAt, generation, tm.m.RestoredFrom(), tm.m.restoredAt)
			}
		}
	}
	assertAfterRestart(tm.m, 1)
	tm.advanceClock(time.Hour).applyEntry()
	tm.advanceClock(time.Hour).applyEntry()
	if tm.m.restoredAt != tm.now.Add(-time.Hour) {
		t.Errorf("the first decision after the restore is noted at %d, want %d",
			tm.m.restoredAt, tm.now.Add(-time.Hour))
	}
	assertAfterRestart(tm.m, 1)
	tm.m.FenceRestore(tm.now, "cluster-3", false)
	if ns, _ := tm.m.Namespace("team"); tm.m.Generation() != 2 || tm.m.RestoredFrom() != "cluster-2 cluster-1" ||
		tm.m.restoredAt != 1 || !ns.Held() {
		t.Error("a second restore must begin generation 2, name both earlier clusters, reset restoredAt and keep the hold")
	}
	assertAfterRestart(tm.m, 2)

	tm = populatedMachine(t)
	tm.m.FenceRestore(tm.now, "cluster-2", false)
	tm.mustApply(reserveCmd("order-of-no-hold", "a"))
}

func TestARestoreKeepsAnEarlierNamespaceHold(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.putNamespace("moving", nil)
	tm.putNamespace("opened", nil)
	tm.mustApply(holdNamespaceCmd("moving"))
	first := tm.now
	tm.advanceClock(time.Hour).backUpAndRestoreWithHold()
	tm.mustApply(openNamespaceCmd("opened"))
	between := uuidV7At(tm.advanceClock(time.Hour).now, 0)
	tm.advanceClock(time.Hour).applyEntry()
	second := tm.now
	tm.advanceClock(time.Hour).backUpAndRestoreWithHold()
	for name, want := range map[string][2]Time{"moving": {first, first}, "default": {first, first.Add(time.Hour)}, "opened": {second, tm.now}} {
		ns, _ := tm.m.Namespace(name)
		if after, ok := ns.UnknownAfter(); !ok || TimeOf(after) != want[0] || ns.HeldSince != want[1] {
			t.Errorf("after two restores, %s is held since %v (%s); want since %v, with keys unknown after %v",
				name, ns.HeldSince.Std(), ns.HoldReason, want[1].Std(), want[0].Std())
		}
	}
	if ns, _ := tm.m.Namespace("moving"); !strings.HasSuffix(ns.HoldReason, "it was held before: the first import") {
		t.Errorf("hold reason after two restores = %q, want it to end with that of the earlier hold", ns.HoldReason)
	}
	// Both keys were born long after the hold began, and may have run in the second cluster.
	tm.mustRefuse("idempotency_key_expired", reserveCmd(between, "a"))
	tm.mustRefuse("idempotency_held", reserveCmd(uuidV7At(tm.now.Add(time.Second), 0), "a"))
}

// If a restored cluster grants, cancels or calls safe what the old one ran after
// the backup, a payment is made twice. Keys in every state at the time of the
// backup continue in every way, and then the backup is restored.
func TestRule_RestoreGrantsNothingTwice(t *testing.T) {
	t.Parallel()
	ran := 0
	claim := func(tm *testMachine, k string) uint64 { // a new attempt claims the key and does the work
		res := tm.apply(reserveCmd(k, fmt.Sprint("after-", tm.m.Index())))
		if res.Code != "" || res.Outcome != OutcomeReserved {
			return 0
		}
		ran++
		return res.Record.Token
	}
	last := func(tm *testMachine, k string) uint64 {
		if r, ok := tm.m.Record("default", k); ok {
			return r.Token
		}
		return 0
	}

	moves := []func(tm *testMachine, k string){
		func(tm *testMachine, k string) { claim(tm, k) },
		func(tm *testMachine, k string) { tm.apply(commitCmd(k, claim(tm, k), "new")) },
		func(tm *testMachine, k string) { tm.apply(releaseCmd(k, last(tm, k))) },
		func(tm *testMachine, k string) {
			tm.apply(resolveCmd(k, last(tm, k), fsmpb.Verdict_VERDICT_NOT_APPLIED))
		},
		func(tm *testMachine, k string) { tm.apply(cancelCmd(k)) },
		func(tm *testMachine, _ string) { tm.putNamespace("default", rerunPolicy()) },
		func(tm *testMachine, _ string) { tm.advanceClock(leaseWithMargin) },
		func(tm *testMachine, _ string) { tm.advanceClock(24 * time.Hour).apply(sweepCmd(0)) },
		func(tm *testMachine, _ string) { tm.advanceClock(8 * 24 * time.Hour).apply(sweepCmd(0)) },
	}

	for _, state := range matrixStates {
		for _, k := range []string{key1, uuidV7At(t0.Add(-time.Hour), 1)} {
			old := newTestMachine(t)
			state.build(old, k, fsmpb.Op_OP_COMMIT)
			backup := snapshotOf(t, old.m)
			way := make([]int, nodetest.ShortOrLong(2, 3))
			for n := range int(math.Pow(float64(len(moves)), float64(len(way)))) {
				for i := range way {
					way[i], n = n%len(moves), n/len(moves)
				}

				tm := &testMachine{tb: t, m: loadSnapshot(t, backup), now: old.now}
				ran = 0
				for _, i := range way {
					moves[i](tm, k)
				}
				if ran == 0 {
					continue
				}

				after := last(tm, k)
				tm.m = loadSnapshot(t, backup)
				tm.m.FenceRestore(tm.now, "cluster-2", true)
				assertNoRerunAsHoldIsLifted(t, tm, k, after,
					fmt.Sprintf("%s at the backup, then moves %v", describeMatrixState(state.name), way))
			}
		}
	}
}

// assertNoRerunAsHoldIsLifted does what an operator would do with a key that has run since the
// backup. token is that of the run; 0: there is none any more.
func assertNoRerunAsHoldIsLifted(t *testing.T, tm *testMachine, k string, token uint64, what string) {
	t.Helper()
	tm.applyEntry()
	other := reserveCmd(k, "another")
	other.RequestDigest = digestB
	for _, c := range []*Command{reserveCmd(k, "mine"), reserveCmd(k, "new"), other, cancelCmd(k)} {
		res := tm.apply(c)
		if res.Outcome == OutcomeReserved || c.Op == fsmpb.Op_OP_CANCEL && res.Changed || res.Code.SafeNewKey() {
			t.Errorf("%s: %v of a key that ran after the backup = %q, %v; "+
				"want it not granted, cancelled or called safe", what, c.Op, res.Code, res.Outcome)
		}
	}

	if r, ok := tm.m.Record("default", k); token != 0 && (!ok || r.Token != token) {
		if res := tm.apply(commitCmd(k, token, "new")); res.Code != "idempotency_stale_token" && res.Code != "idempotency_not_found" {
			t.Errorf("%s: commit with a fencing token from after the backup = %q, %v; want stale_token or not_found",
				what, res.Code, res.Outcome)
		}
	}

	// All runs are found and recorded. Then the namespace can be opened.
	tm.advanceClock(time.Hour)
	res := tm.mustApply(importCmd(importedOutcome(k, verdictCommitted, "new")))
	if len(res.Unsettled) > 0 {
		t.Errorf("%s: the import of the lost outcome was refused: %v", what, res.Unsettled)
	}
	tm.mustApply(openNamespaceCmd("default"))
	tm.apply(sweepCmd(0))
	if res := tm.apply(reserveCmd(k, "newer")); res.Outcome != OutcomeReplayed && res.Code != "idempotency_key_expired" {
		t.Errorf("%s: reserve after the import and open = %q, %v; want it replayed or expired",
			what, res.Code, res.Outcome)
	}
}

func TestUUIDv7KeyFromBeforeARestoreIsRefusedAsExpired(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	old := snapshotOf(t, tm.m)
	born := uuidV7At(tm.now, 1)
	r := tm.mustApply(reserveCmd(born, "a")).Record
	tm.mustApply(commitCmd(born, r.Token, "o1"))
	tm.m = loadSnapshot(t, old)
	tm.m.FenceRestore(tm.advanceClock(time.Second).now, "c2", false)
	tm.mustRefuse("idempotency_key_expired", reserveCmd(born, "b"))
	tm.mustApply(reserveCmd(uuidV7At(tm.now.Add(time.Millisecond), 2), "c"))
	if tm.m.Now() != tm.now {
		t.Fatal("log time went back")
	}
	assertIndexesAndCountsConsistent(t, tm.m)
}
