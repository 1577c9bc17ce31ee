package fsm

import (
	"bytes"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/lab/nodetest"
)

const committed, failed = fsmpb.Verdict_VERDICT_COMMITTED, fsmpb.Verdict_VERDICT_FAILED

func TestHoldAndOpen(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	before, _ := g.m.Namespace("default")
	res := g.must(hold("default"))
	if ns := res.Namespace; !res.Changed || ns.HeldSince != g.now || ns.HoldReason != "the first import" || ns.Version != before.Version+1 {
		t.Errorf("hold = %+v, want the namespace held since now, with the reason and the next version", res)
	}
	if res := g.pass(time.Second).must(hold("default")); res.Changed || res.Namespace.HeldSince == g.now {
		t.Errorf("repeated hold = %+v, want no change", res)
	}

	g.refused("idempotency_held", reserve(key1, "a"))
	for _, m := range []*Machine{restored(t, snapshotOf(t, g.m)), opened(t, g.m)} {
		if ns, _ := m.Namespace("default"); !ns.Held() || m.StateHash() != g.m.StateHash() {
			t.Error("a hold does not outlast a restart")
		}
	}

	stale := open("default")
	stale.ExpectedVersion = before.Version
	g.refused("idempotency_stale_version", stale)
	if res := g.must(open("default")); !res.Changed || res.Namespace.Held() || res.Namespace.HoldReason != "" {
		t.Errorf("open = %+v, want the hold and its reason removed", res)
	}
	if res := g.must(open("default")); res.Changed {
		t.Errorf("repeated open = %+v, want no change", res)
	}
	g.must(reserve(key1, "a"))
	g.refused("namespace_not_found", hold("nowhere"))

	var said []string
	for _, e := range g.m.Audit(0, 10) {
		said = append(said, e.Action+" "+e.Actor+" "+e.Reason)
	}
	if got := strings.Join(said, "; "); got != "namespace.hold ann the first import; namespace.open ann all is in" {
		t.Errorf("audit trail = %q, want ann's hold and open, each with its reason", got)
	}
	audit(t, g.m)
}

func opened(tb testing.TB, m *Machine) *Machine {
	tb.Helper()
	again, ok, err := Open(m.store.engine)
	if !ok || err != nil {
		tb.Fatalf("reopening the engine = %t, %v; want its stored state", ok, err)
	}
	return again
}

// Only a creation time that is later than the hold by more than birthLead proves
// that a key has no history.
func TestM_HeldKeysWithABirth(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	g.namespace("default", &fsmpb.PolicyPatch{BirthLeadUs: proto.Int64(Micros(time.Minute))})
	g.restore()
	g.pass(time.Hour).entry() // the old cluster has certainly ended at the first decision, not at the restore
	since := g.now
	ms := time.Millisecond
	g.pass(30 * time.Second)
	g.refused("idempotency_held", reserve(keyBorn(since.Add(time.Second), 1), "a"))
	g.refused("idempotency_held", reserve(keyBorn(since.Add(time.Minute), 2), "a"))
	late := keyBorn(since.Add(time.Minute+ms), 3)
	r := g.must(reserve(late, "a")).Record
	g.refused("idempotency_held", reserve(keyBorn(g.now.Add(time.Minute+ms), 4), "a")) // not "invalid", after which a new key would be safe
	g.refused("idempotency_held", cancel(keyBorn(since.Add(time.Second), 1)))
	g.refused("idempotency_key_expired", reserve(keyBorn(since.Add(-time.Hour-ms), 5), "a"))

	// Everything is known about such a key, so everything works as usual.
	g.must(extend(late, r.Token))
	g.must(release(late, r.Token))
	r = g.must(reserve(late, "b")).Record
	g.must(release(late, r.Token))
	g.must(cancel(late))
	g.must(cancel(keyBorn(since.Add(time.Minute+ms), 6)))

	told := reserve("order-of-a-gateway", "a")
	told.KeyBornUs = int64(since.Add(time.Minute))
	g.refused("idempotency_held", told)
	told.KeyBornUs++
	g.must(told)
	signal := trade("trade:x", "a")
	signal.KeyBornUs = told.KeyBornUs
	g.refused("idempotency_held", signal)

	// Under onExpired rerun, the old cluster did not limit creation times.
	g.namespace("default", &fsmpb.PolicyPatch{RerunOnExpired: proto.Bool(true)})
	g.refused("idempotency_held", reserve(keyBorn(since.Add(time.Minute+ms), 7), "a"))
	audit(t, g.m)
}

// If the claim may have been taken over since the backup, its holder must not go
// on. If nobody can have taken it over, the holder may. But the holder may have
// released it, so its attempt cannot resume.
func TestM_RestoredHoldersMayBeLost(t *testing.T) {
	t.Parallel()
	for _, rerun := range []bool{false, true} {
		g := newRig(t)
		g.namespace("default", &fsmpb.PolicyPatch{RerunOnLeaseExpiry: proto.Bool(rerun)})
		r := g.must(reserve(key1, "a")).Record
		g.restore()
		g.namespace("default", rerunNone()) // the present policy says nothing about the past
		g.refused("idempotency_held", reserve(key1, "a"))
		if res := g.do(extend(key1, r.Token)); (res.Code == "idempotency_held") != rerun {
			t.Errorf("extend after a restore, claimed with rerun %v: code = %q, want idempotency_held only with rerun", rerun, res.Code)
		}
		g.must(commit(key1, r.Token, "o1")) // the work was done, so the record must say so
	}
	g := newRig(t) // a hold alone takes no claim away
	g.namespace("default", rerunBoth())
	r := g.must(reserve(key1, "a")).Record
	g.must(hold("default"))
	g.must(extend(key1, r.Token))
}

// A namespace that was created after the backup is lost with its keys. If somebody
// creates it again, it must not grant them.
func TestM_LostNamespacesComeBackHeld(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	g.restore()
	g.pass(time.Minute).entry()
	since := g.now
	in := func(ns string, c *Command) *Command { c.Namespace = ns; return c }
	born := keyBorn(since.Add(-time.Second), 1)
	g.pass(time.Hour).namespace("lost", nil)
	g.refused("idempotency_held", in("lost", reserve(key1, "a")))
	g.refused("idempotency_key_expired", in("lost", reserve(born, "a")))
	g.must(in("lost", settle(settlement(key1, committed, "o1"))))
	for _, ns := range []string{"lost", "default"} {
		g.must(open(ns))
	}
	g.namespace("late", nil) // all outcomes are imported, and the callers of the lost namespace begin to complain
	g.refused("idempotency_held", in("late", reserve(key1, "a")))
	g.must(&Command{Op: fsmpb.Op_OP_NAMESPACE_DELETE, Namespace: "late"})
	g.pass(holdNewNamespacesFor).namespace("new", nil)
	g.must(in("new", reserve(key1, "a")))
	g.refused("idempotency_key_expired", in("new", reserve(born, "a")))
	g.must(hold("new"))
	g.namespace("newer", nil)
	g.must(in("newer", reserve(key1, "a")))
	audit(t, g.m)
}

func TestRestoreBeginsAGeneration(t *testing.T) {
	t.Parallel()
	g := richState(t)
	hash := g.m.StateHash()
	g.m.FenceRestore(g.pass(time.Hour).now, "cluster-2", true)
	audit(t, g.m)
	if g.m.Generation() != 1 || g.m.RestoredFrom() != "cluster-1" || g.m.ClusterID() != "cluster-2" || g.m.Level() != 2 || g.m.Now() != g.now {
		t.Errorf("after a restore: generation %d, from %s, cluster %s, level %d; want 1, cluster-1, cluster-2, 2, and its time", g.m.Generation(), g.m.RestoredFrom(), g.m.ClusterID(), g.m.Level())
	}
	if len(g.m.Nodes()) != 0 || g.m.ReplaySequence("n2") != 0 || g.m.StateHash() == hash {
		t.Error("the nodes of the old cluster are not forgotten")
	}
	for _, ns := range g.m.Namespaces() {
		if !ns.Held() || !strings.Contains(ns.HoldReason, "2027-01-23T") {
			t.Errorf("namespace %s after a restore = %+v, want it held, with the backup's time in the reason", ns.Name, ns)
		}
	}
	if ns, _ := g.m.Namespace("gone"); ns.Held() {
		t.Error("a deleted namespace is held")
	}
	again := func(m *Machine, generation uint64) {
		t.Helper()
		for _, m := range []*Machine{restored(t, snapshotOf(t, m)), opened(t, m)} {
			if m.Generation() != generation || m.RestoredFrom() != g.m.RestoredFrom() || m.restoredAt != g.m.restoredAt || m.StateHash() != g.m.StateHash() {
				t.Errorf("after a restart: generation %d, from %q, first decision %d; want %d, %q, %d and the same hash", m.Generation(), m.RestoredFrom(), m.restoredAt, generation, g.m.RestoredFrom(), g.m.restoredAt)
			}
		}
	}
	again(g.m, 1)
	g.pass(time.Hour).entry()
	g.pass(time.Hour).entry()
	if g.m.restoredAt != g.now.Add(-time.Hour) {
		t.Errorf("the first decision after the restore is noted at %d, want %d", g.m.restoredAt, g.now.Add(-time.Hour))
	}
	again(g.m, 1)
	g.m.FenceRestore(g.now, "cluster-3", false)
	if ns, _ := g.m.Namespace("team"); g.m.Generation() != 2 || g.m.RestoredFrom() != "cluster-2 cluster-1" || g.m.restoredAt != 1 || !ns.Held() {
		t.Error("a second restore must begin generation 2, name both earlier clusters, reset restoredAt and keep the hold")
	}
	again(g.m, 2)

	g = richState(t)
	g.m.FenceRestore(g.now, "cluster-2", false)
	g.must(reserve("order-of-no-hold", "a"))
}

func TestARestoreKeepsAnEarlierHold(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	g.namespace("moving", nil)
	g.namespace("opened", nil)
	g.must(hold("moving"))
	first := g.now
	g.pass(time.Hour).restore()
	g.must(open("opened"))
	between := keyBorn(g.pass(time.Hour).now, 0)
	g.pass(time.Hour).entry()
	second := g.now
	g.pass(time.Hour).restore()
	for name, want := range map[string][2]Time{"moving": {first, first}, "default": {first, first.Add(time.Hour)}, "opened": {second, g.now}} {
		ns, _ := g.m.Namespace(name)
		if after, ok := ns.UnknownAfter(); !ok || TimeOf(after) != want[0] || ns.HeldSince != want[1] {
			t.Errorf("after two restores, %s is held since %v (%s); want since %v, with keys unknown after %v", name, ns.HeldSince.Std(), ns.HoldReason, want[1].Std(), want[0].Std())
		}
	}
	if ns, _ := g.m.Namespace("moving"); !strings.HasSuffix(ns.HoldReason, "it was held before: the first import") {
		t.Errorf("hold reason after two restores = %q, want it to end with that of the earlier hold", ns.HoldReason)
	}
	// Both keys were born long after the hold began, and may have run in the second cluster.
	g.refused("idempotency_key_expired", reserve(between, "a"))
	g.refused("idempotency_held", reserve(keyBorn(g.now.Add(time.Second), 0), "a"))
}

// If a restored cluster grants, cancels or calls safe what the old one ran after
// the backup, a payment is made twice. Keys in every state at the time of the
// backup continue in every way, and then the backup is restored.
func TestM_RestoreGrantsNothingTwice(t *testing.T) {
	t.Parallel()
	ran := 0
	claim := func(g *rig, k string) uint64 { // a new attempt claims the key and does the work
		res := g.do(reserve(k, fmt.Sprint("after-", g.m.Index())))
		if res.Code != "" || res.Outcome != OutcomeReserved {
			return 0
		}
		ran++
		return res.Record.Token
	}
	last := func(g *rig, k string) uint64 {
		if r, ok := g.m.Record("default", k); ok {
			return r.Token
		}
		return 0
	}

	moves := []func(g *rig, k string){
		func(g *rig, k string) { claim(g, k) },
		func(g *rig, k string) { g.do(commit(k, claim(g, k), "new")) },
		func(g *rig, k string) { g.do(release(k, last(g, k))) },
		func(g *rig, k string) { g.do(resolve(k, last(g, k), fsmpb.Verdict_VERDICT_NOT_APPLIED)) },
		func(g *rig, k string) { g.do(cancel(k)) },
		func(g *rig, _ string) { g.namespace("default", rerunBoth()) },
		func(g *rig, _ string) { g.pass(lease30) },
		func(g *rig, _ string) { g.pass(24 * time.Hour).do(sweep(0)) },
		func(g *rig, _ string) { g.pass(8 * 24 * time.Hour).do(sweep(0)) },
	}

	for _, state := range matrixStates {
		for _, k := range []string{key1, keyBorn(t0.Add(-time.Hour), 1)} {
			old := newRig(t)
			state.build(old, k, fsmpb.Op_OP_COMMIT)
			backup := snapshotOf(t, old.m)
			way := make([]int, nodetest.Length(2, 3))
			for n := range int(math.Pow(float64(len(moves)), float64(len(way)))) {
				for i := range way {
					way[i], n = n%len(moves), n/len(moves)
				}

				g := &rig{tb: t, m: restored(t, backup), now: old.now}
				ran = 0
				for _, i := range way {
					moves[i](g, k)
				}
				if ran == 0 {
					continue
				}

				after := last(g, k)
				g.m = restored(t, backup)
				g.m.FenceRestore(g.now, "cluster-2", true)
				checkRestored(t, g, k, after, fmt.Sprintf("%s at the backup, then moves %v", describeState(state.name), way))
			}
		}
	}
}

// checkRestored does what an operator would do with a key that has run since the
// backup. token is that of the run; 0: there is none any more.
func checkRestored(t *testing.T, g *rig, k string, token uint64, what string) {
	t.Helper()
	g.entry()
	other := reserve(k, "another")
	other.RequestDigest = bHash
	for _, c := range []*Command{reserve(k, "mine"), reserve(k, "new"), other, cancel(k)} {
		res := g.do(c)
		if res.Outcome == OutcomeReserved || c.Op == fsmpb.Op_OP_CANCEL && res.Changed || res.Code.SafeNewKey() {
			t.Errorf("%s: %v of a key that ran after the backup = %q, %v; want it not granted, cancelled or called safe", what, c.Op, res.Code, res.Outcome)
		}
	}
	if r, ok := g.m.Record("default", k); token != 0 && (!ok || r.Token != token) {
		if res := g.do(commit(k, token, "new")); res.Code != "idempotency_stale_token" && res.Code != "idempotency_not_found" {
			t.Errorf("%s: commit with a fencing token from after the backup = %q, %v; want stale_token or not_found", what, res.Code, res.Outcome)
		}
	}
	// All runs are found and recorded. Then the namespace can be opened.
	g.pass(time.Hour)
	res := g.must(settle(settlement(k, committed, "new")))
	if len(res.Unsettled) > 0 {
		t.Errorf("%s: the import of the lost outcome was refused: %v", what, res.Unsettled)
	}
	g.must(open("default"))
	g.do(sweep(0))
	if res := g.do(reserve(k, "newer")); res.Outcome != OutcomeReplayed && res.Code != "idempotency_key_expired" {
		t.Errorf("%s: reserve after the import and open = %q, %v; want it replayed or expired", what, res.Code, res.Outcome)
	}
}

func TestSettleWithoutAClaim(t *testing.T) {
	t.Parallel()
	// The columns are those of TestMatrix. The rows are the results of "committed"
	// and "failed" for a record that says committed.
	same := strings.Fields("settled settled in_flight settled settled stands stands settled settled settled settled")
	other := strings.Fields("settled settled in_flight settled settled already_settled already_settled settled settled settled settled")
	for i, state := range matrixStates {
		for v, want := range map[fsmpb.Verdict][]string{committed: same, failed: other} {
			k := keyBorn(t0.Add(-time.Hour), 1)
			g := newRig(t)
			state.build(g, k, fsmpb.Op_OP_COMMIT)
			g.refused("namespace_not_held", settle(settlement(k, v, "o2")))
			g.must(hold("default"))

			before, was := g.m.Record("default", k)
			res := g.must(settle(settlement(k, v, "o2")))
			got := "stands"
			if res.Recorded == 1 {
				got = "settled"
			} else if len(res.Unsettled) == 1 {
				got = strings.TrimPrefix(res.Unsettled[0].Code, "idempotency_")
			}
			if got != want[i] {
				t.Errorf("state %s: import of %v = %s, want %s", describeState(state.name), v, got, want[i])
			}

			r, is := g.m.Record("default", k)
			if got != "settled" {
				if was != is || was && r.Version != before.Version {
					t.Errorf("state %s: an import of %v that recorded nothing has changed the record", state.name, v)
				}
				continue
			}

			if again := g.must(settle(settlement(k, v, "o2"))); again.Changed || len(again.Unsettled) != 0 {
				t.Errorf("state %s: repeated import of %v = %+v, want it accepted without a change", state.name, v, again)
			}
			if r.Status != statusForVerdict(v) || r.ExpiresAt != g.now.Add(24*time.Hour) || string(r.Response) != `{"id":"o2"}` ||
				r.Resolution == nil || r.Resolution.Actor != "ann" || r.Resolution.Reason != "from Redis" {
				t.Errorf("state %s: record after an import of %v = %+v, want its verdict, response, actor, reason and a full ttl", state.name, v, r)
			}

			audit(t, g.m)
			g.must(open("default"))
			if res := g.must(reserve(k, "later")); res.Outcome != OutcomeReplayed {
				t.Errorf("state %s: reserve after an import of %v: outcome = %v, want replayed", state.name, v, res.Outcome)
			}
		}
	}
}

// If a key had no claim, its request and its owner are unknown: every request is a
// duplicate, and no caller with credentials sees the response.
func TestSettledWithoutAClaimIsForEveryRequest(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	g.must(hold("default"))
	if res := g.must(settle(
		settlement(key1, committed, "o1"),
		settlement("order-00000002", failed, "o2"),
		&fsmpb.Settlement{Key: "order-00000003"},
	)); res.Recorded != 2 || len(res.Unsettled) != 1 || res.Unsettled[0].Code != "invalid_request" {
		t.Errorf("import = %+v, want 2 recorded, and the key without a verdict refused as invalid_request", res)
	}
	if list := g.m.Audit(0, 10); len(list) != 2 || list[1].Action != "settle" || list[1].Detail != "2 outcomes recorded" {
		t.Errorf("audit trail = %v, want the hold and an import of 2 outcomes", list)
	}
	for _, digest := range []string{aHash, bHash} {
		c := reserve(key1, "a")
		c.RequestDigest = digest
		local, ok := g.m.Replay(c, g.now)
		if res := g.must(c); res.Outcome != OutcomeReplayed || !ok || !sameResult(res, local) {
			t.Errorf("reserve of an imported key with digest %s = %+v, want the same replay from the log and from memory", digest, res)
		}
		c.CredentialDigest = "somebody"
		g.refused("idempotency_duplicate", c)
	}
	g.must(&Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "default", Policy: &fsmpb.PolicyPatch{MaxRecords: proto.Int64(2), RetentionUs: proto.Int64(0)}})
	res := g.must(settle(settlement("order-00000004", committed, "o1"), settlement(keyBorn(g.now.Add(time.Second), 1), committed, "o1")))
	if len(res.Unsettled) != 2 || res.Unsettled[0].Code != "quota_exceeded" || res.Unsettled[1].Code != "idempotency_key_invalid" || res.Changed {
		t.Errorf("import over the quota and of a future key = %+v, want quota_exceeded, key_invalid and no change", res)
	}
	audit(t, g.m)
}

// After a redaction the record looks as if the response had been too large to keep,
// on every node and after a restart, and the bytes are gone.
func TestRedactAResponse(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	r := g.must(reserve(key1, "a")).Record
	g.refused("idempotency_in_flight", redact(key1))
	g.refused("idempotency_not_found", redact("order-00000002"))

	c := commit(key1, r.Token, "a-secret")
	c.Redacted = []string{"/a-secret"}
	g.must(c)
	size := g.m.namespaces["default"].bytes
	res := g.must(redact(key1))
	if r := res.Record; !res.Changed || r.Status != Committed || r.HasResponse || !r.ResponseOmitted || r.Response != nil || r.Redacted != nil {
		t.Errorf("redacted record = %+v, want it committed, with the response omitted and no pointers", r)
	}
	if g.m.namespaces["default"].bytes >= size {
		t.Error("the redacted response still counts towards the namespace's bytes")
	}

	if res := g.must(redact(key1)); res.Changed {
		t.Error("a repeated redaction has changed the record")
	}
	if res := g.must(reserve(key1, "b")); res.Outcome != OutcomeReplayed || !res.Record.ResponseOmitted || res.Record.Response != nil {
		t.Errorf("reserve after a redaction = %+v, want a replay with the response omitted", res)
	}

	g.must(commit(key1, r.Token, "a-secret")) // the holder's repeat
	g.m.store.engine.Scan(Span{nil, []byte{0xff}}, func(key, value []byte) bool {
		if bytes.Contains(value, []byte(`"a-secret"`)) {
			t.Errorf("the engine key %q still has the redacted response", key)
		}
		return true
	})
	audit(t, g.m)
	audit(t, restored(t, snapshotOf(t, g.m)))
}
