package fsm

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

func putNamespaceCmd(name, call string, patch *fsmpb.PolicyPatch) *Command {
	return &Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: name, AttemptId: call, Policy: patch, Actor: "ann"}
}

func deleteNamespaceCmd(name, call string, force bool) *Command {
	return &Command{Op: fsmpb.Op_OP_NAMESPACE_DELETE, Namespace: name, AttemptId: call, Force: force, Actor: "ann"}
}

func TestDefaultNamespaceIsStrictAndCannotBeDeleted(t *testing.T) {
	t.Parallel()
	ns, ok := New(NewMemory()).Namespace("default")
	strict, _ := Preset("strict")
	if !ok || ns.Version != 1 || ns.CreatedAt != 0 || ns.Policy != strict {
		t.Fatalf("default namespace of a new machine = %+v, want version 1, no creation time and the strict policy", ns)
	}
	newTestMachine(t).mustRefuse("invalid_request", deleteNamespaceCmd("default", "d", true))
}

func TestNamespacePutCreatesAndUpdatesIdempotently(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	hour := &fsmpb.PolicyPatch{TtlUs: proto.Int64(Micros(time.Hour))}
	res := tm.mustApply(putNamespaceCmd("team", "c1", hour))
	if res.Outcome != OutcomeNamespaceCreated || !res.Changed || res.Namespace.Version != 1 ||
		res.Namespace.Policy.TTL != time.Hour {
		t.Fatalf("first put = %+v, want the namespace created at version 1 with a ttl of 1h", res)
	}
	if res = tm.mustApply(putNamespaceCmd("team", "c1", hour)); res.Outcome != OutcomeNamespaceCreated || res.Changed {
		t.Fatalf("repeated put = %+v, want the outcome created, without a change", res)
	}
	if res = tm.mustApply(putNamespaceCmd("team", "c2", hour)); res.Outcome != OutcomeNamespaceChanged || res.Changed ||
		res.Namespace.Version != 1 {
		t.Fatalf("new put of the same policy = %+v, want the outcome changed, but no write and still version 1", res)
	}

	c := putNamespaceCmd("team", "c3", &fsmpb.PolicyPatch{Preset: proto.String("gateway"), TtlUs: proto.Int64(Micros(time.Minute))})
	c.ExpectedVersion = 2
	if res = tm.mustRefuse("idempotency_stale_version", c); res.Namespace.Version != 1 {
		t.Fatalf("put with a stale version = %+v, want the refusal to show version 1", res)
	}
	c.ExpectedVersion = 1
	res = tm.advanceClock(time.Second).mustApply(c)
	want, _ := Preset("gateway")
	want.TTL = time.Minute
	if res.Outcome != OutcomeNamespaceChanged || res.Namespace.Version != 2 || res.Namespace.Policy != want ||
		res.Namespace.CreatedAt != t0 || res.Namespace.UpdatedAt != tm.now {
		t.Fatalf("changed namespace = %+v, want version 2, updated now, with the policy %+v", res.Namespace, want)
	}
	// A repeat is recognised before expectedVersion is checked.
	if res = tm.mustApply(c); res.Changed || res.Outcome != OutcomeNamespaceChanged {
		t.Fatalf("repeated put with expectedVersion = %+v, want the outcome changed, without a write", res)
	}

	c = putNamespaceCmd("other", "c4", nil)
	c.ExpectedVersion = 1
	tm.mustRefuse("idempotency_stale_version", c)
	c.ExpectedVersion, c.NotAfterUs = 0, int64(tm.now)-1
	tm.mustRefuse("idempotency_unavailable", c)
	if _, ok := tm.m.Namespace("other"); ok {
		t.Fatal("a refused put has created the namespace")
	}

	for _, name := range []string{"", "A", "-a", "a/b", "a b", strings.Repeat("a", 64)} {
		tm.mustRefuse("invalid_request", putNamespaceCmd(name, "c5", nil))
	}
	tm.mustApply(putNamespaceCmd(strings.Repeat("a", 63), "c6", nil))
	assertIndexesAndCountsConsistent(t, tm.m)
}

func TestNamespaceDeleteRemovesAllItsRecords(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.mustApply(putNamespaceCmd("team", "c1", nil))
	tm.mustApply(putNamespaceCmd("tean", "c1", nil))
	tm.mustRefuse("namespace_not_found", deleteNamespaceCmd("nowhere", "d", false))
	in := func(ns string, c *Command) *Command { c.Namespace = ns; return c }
	for i := range 25 {
		tm.mustApply(in("team", reserveByFingerprintCmd("trade:"+string(rune('a'+i)), "a")))
		tm.mustApply(in("tean", reserveCmd(key1+string(rune('a'+i)), "a")))
	}

	tm.mustRefuse("namespace_not_empty", deleteNamespaceCmd("team", "d1", false))
	tm.mustRefuse("namespace_retired", in("team", func() *Command { tm.mustApply(deleteNamespaceCmd("team", "d1", true)); return reserveCmd(key1, "b") }()))
	if res := tm.mustApply(deleteNamespaceCmd("team", "d1", true)); res.Changed ||
		res.Outcome != OutcomeNamespaceDeleted {
		t.Fatalf("repeated deletion = %+v, want the outcome deleted, without a change", res)
	}
	tm.mustRefuse("namespace_retired", deleteNamespaceCmd("team", "d2", true))

	// Every read must miss it at once.
	key := "trade:a:30000000"
	if _, ok := tm.m.Record("team", key); ok {
		t.Error("Record finds a key of the deleted namespace")
	}
	if recs, _ := tm.m.RecordsPage("team", ListOptions{Limit: 99}, tm.logAndLeaseTime()); len(recs) != 0 {
		t.Error("Records lists keys of the deleted namespace")
	}
	if _, ok := tm.m.StatsByNamespace(tm.logAndLeaseTime())["team"]; ok {
		t.Error("Stats counts the deleted namespace")
	}
	if ns, ok := tm.m.Namespace("team"); !ok || !ns.Retired {
		t.Error("Namespace does not show the deleted namespace as retired")
	}

	// Nothing is left to sweep, and nothing of it is in the engine.
	if _, ok := tm.m.NextDue(); ok {
		t.Error("a sweep is due after the namespace was deleted")
	}
	tm.m.store.engine.Scan(Span{nil, []byte{0xff}}, func(key, _ []byte) bool {
		if bytes.Contains(key, []byte("team\x00")) {
			t.Errorf("the engine still has the key %q of the deleted namespace", key)
		}
		return true
	})

	if !bytes.Equal(snapshotOf(t, tm.m), snapshotOf(t, loadSnapshot(t, snapshotOf(t, tm.m)))) {
		t.Error("after the deletion, a restored machine writes another snapshot")
	}
	assertIndexesAndCountsConsistent(t, tm.m)
	if tm.m.StatsByNamespace(tm.logAndLeaseTime())["tean"].Records != 25 {
		t.Error("the deletion has changed the number of records in the neighbouring namespace")
	}
}

// If an entry deletes a namespace, its earlier changes in that namespace are
// removed, too.
func TestNamespaceDeleteDropsChangesOfTheSameEntry(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.mustApply(putNamespaceCmd("team", "c1", nil))
	in := func(c *Command) *Command { c.Namespace = "team"; return c }
	r := tm.mustApply(in(reserveCmd(key1, "a"))).Record
	old := tm.mustApply(in(reserveByFingerprintCmd("trade:a", "a"))).Record
	tm.mustApply(in(commitCmd(old.Key, old.Token, "o1")))

	tm.advanceClock(8 * 24 * time.Hour)
	results := tm.applyEntry(
		in(commitCmd(key1, r.Token, "o1")), in(reserveCmd("order-00000002", "a")),
		in(reserveByFingerprintCmd("trade:b", "a")), sweepCmd(1),
		deleteNamespaceCmd("team", "d1", true), in(reserveCmd("order-00000003", "a")), sweepCmd(10),
	)
	if swept := results[3]; swept.Removed != 1 {
		t.Errorf("sweep before the deletion = %+v, want 1 removed", swept)
	}
	if swept := results[6]; swept.Removed != 0 || swept.More {
		t.Errorf("sweep after the deletion = %+v, want nothing to do", swept)
	}
	if got := results[5]; got.Code != idem.CodeNamespaceRetired {
		t.Errorf("reserve after the deletion = %+v, want namespace_retired", got)
	}

	tm.m.store.engine.Scan(Span{nil, []byte{0xff}}, func(key, _ []byte) bool {
		if bytes.Contains(key, []byte("team\x00")) {
			t.Errorf("the engine still has the key %q of the deleted namespace", key)
		}
		return true
	})
	assertIndexesAndCountsConsistent(t, tm.m)
}

// After a change of the caller rule, a key with a record under its former name does
// not run again under the new one.
func TestRule_KeyDoesNotRunAgainAfterACallerRuleChange(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	set := func(rule string) *Namespace {
		tm.putNamespace("default", &fsmpb.PolicyPatch{Caller: &rule})
		ns, _ := tm.m.Namespace("default")
		return ns
	}
	as := func(key string, epoch uint32, formers ...string) *Command {
		c := reserveCmd(key, "a"+key)
		c.CallerEpoch, c.FormerKeys = epoch, formers
		return c
	}
	if ns := set("none"); ns.CallerEpoch != 2 || ns.FormerCallers != nil { // nothing was claimed yet
		t.Fatalf("empty namespace with a new caller rule = %+v, want epoch 2 and no former rules", ns)
	}
	tm.mustRefuse("idempotency_caller_changed", as("former-done", 1))
	tm.mustApply(commitCmd("former-done", tm.mustApply(as("former-done", 2)).Record.Token, "o1"))
	tm.mustApply(as("former-held", 2))
	tm.mustApply(releaseCmd("former-free", tm.mustApply(as("former-free", 2)).Record.Token))

	ns := set("header:X-User-Id")
	if ns.CallerEpoch != 3 || len(ns.FormerCallers) != 1 || ns.FormerCallers[0] != (FormerCaller{"none", 2}) {
		t.Fatalf("used namespace with a new caller rule = %+v, want epoch 3 and the former rule none of epoch 2", ns)
	}
	if _, local := tm.m.Replay(as("former-done", 2), tm.now); local {
		t.Fatal("a reserve under the former caller rule was replayed from memory")
	}
	tm.mustRefuse("idempotency_caller_changed", as("former-done", 2))
	if res := tm.mustApply(as("new-name-done", 3, "former-done")); res.Outcome != OutcomeReplayed ||
		res.Record.Key != "former-done" {
		t.Fatalf("reserve of a key committed under its former name = %+v, want a replay of former-done", res)
	}
	tm.mustRefuse("idempotency_in_flight", as("new-name-held", 3, "former-free", "former-held"))
	if res := tm.mustApply(as("new-name-free", 3, "former-free")); res.Record.Key != "new-name-free" ||
		res.Record.Attempt != 1 {
		t.Fatalf("reserve of a key released under its former name = %+v, want attempt 1 under the new name", res)
	}

	// The former rule is forgotten with its last record.
	tm.m = loadSnapshot(t, snapshotOf(t, tm.m))
	tm.mustApply(commitCmd("former-held", tm.mustGetRecord("former-held").Token, "o1"))
	tm.advanceClock(8*24*time.Hour - time.Microsecond).mustApply(sweepCmd(0))
	if ns, _ = tm.m.Namespace("default"); len(ns.FormerCallers) != 1 {
		t.Fatal("the former caller rule was forgotten while it still has records")
	}
	tm.advanceClock(time.Microsecond).mustApply(sweepCmd(0))
	if ns, _ = tm.m.Namespace("default"); len(ns.FormerCallers) != 0 || ns.CallerEpoch != 3 {
		t.Fatalf("namespace after the former rule's last record was swept = %+v, want epoch 3 and no former rules", ns)
	}
	assertIndexesAndCountsConsistent(t, tm.m)

	// Too many former rules are refused, and nothing changes.
	for i := range MaxFormerKeys + 1 {
		key := "order-000000" + string(rune('a'+i))
		tm.mustApply(as(key, 3+uint32(i)))
		if i < MaxFormerKeys {
			set("rule " + key)
		}
	}
	before := tm.m.sum
	oneMore := putNamespaceCmd("default", "c9", &fsmpb.PolicyPatch{Caller: proto.String("one more")})
	if res := tm.mustRefuse("invalid_request", oneMore); tm.m.sum != before || res.Changed {
		t.Fatalf("the refusal of one caller rule too many has changed the state: %+v", res)
	}
	assertIndexesAndCountsConsistent(t, tm.m)
}

func TestClaimMarksTheDefaultCallerRuleAsInUse(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	claim := func(epoch uint32, want bool) {
		t.Helper()
		c := reserveCmd(fmt.Sprint("order-000", tm.m.Index()), "a")
		c.CallerEpoch = epoch
		tm.mustApply(c)
		if ns, _ := loadSnapshot(t, snapshotOf(t, tm.m)).Namespace("default"); ns.CallerInUse != want {
			t.Errorf("callerInUse = %v after a claim with caller epoch %d, want %v", ns.CallerInUse, epoch, want)
		}
	}
	claim(1, false) // older nodes must get the same state
	tm.mustApply(&Command{Op: fsmpb.Op_OP_LEVEL, Level: CallerInUseLevel})
	claim(0, false)
	claim(1, true)
	tm.putNamespace("default", &fsmpb.PolicyPatch{Caller: proto.String("none")})
	claim(2, false)
}
