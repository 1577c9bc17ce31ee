package fsm

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

func put(name, call string, patch *fsmpb.PolicyPatch) *Command {
	return &Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: name, AttemptId: call, Policy: patch, Actor: "ann"}
}

func drop(name, call string, force bool) *Command {
	return &Command{Op: fsmpb.Op_OP_NAMESPACE_DELETE, Namespace: name, AttemptId: call, Force: force, Actor: "ann"}
}

func TestDefaultNamespace(t *testing.T) {
	t.Parallel()
	ns, ok := New(NewMemory()).Namespace("default")
	strict, _ := Preset("strict")
	if !ok || ns.Version != 1 || ns.CreatedAt != 0 || ns.Policy != strict {
		t.Fatalf("default namespace of a new machine = %+v, want version 1, no creation time and the strict policy", ns)
	}
	newRig(t).refused("invalid_request", drop("default", "d", true))
}

func TestNamespacePut(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	hour := &fsmpb.PolicyPatch{TtlUs: proto.Int64(Micros(time.Hour))}
	res := g.must(put("team", "c1", hour))
	if res.Outcome != OutcomeNamespaceCreated || !res.Changed || res.Namespace.Version != 1 || res.Namespace.Policy.TTL != time.Hour {
		t.Fatalf("first put = %+v, want the namespace created at version 1 with a ttl of 1h", res)
	}
	if res = g.must(put("team", "c1", hour)); res.Outcome != OutcomeNamespaceCreated || res.Changed {
		t.Fatalf("repeated put = %+v, want the outcome created, without a change", res)
	}
	if res = g.must(put("team", "c2", hour)); res.Outcome != OutcomeNamespaceChanged || res.Changed || res.Namespace.Version != 1 {
		t.Fatalf("new put of the same policy = %+v, want the outcome changed, but no write and still version 1", res)
	}

	c := put("team", "c3", &fsmpb.PolicyPatch{Preset: proto.String("gateway"), TtlUs: proto.Int64(Micros(time.Minute))})
	c.ExpectedVersion = 2
	if res = g.refused("idempotency_stale_version", c); res.Namespace.Version != 1 {
		t.Fatalf("put with a stale version = %+v, want the refusal to show version 1", res)
	}
	c.ExpectedVersion = 1
	res = g.pass(time.Second).must(c)
	want, _ := Preset("gateway")
	want.TTL = time.Minute
	if res.Outcome != OutcomeNamespaceChanged || res.Namespace.Version != 2 || res.Namespace.Policy != want ||
		res.Namespace.CreatedAt != t0 || res.Namespace.UpdatedAt != g.now {
		t.Fatalf("changed namespace = %+v, want version 2, updated now, with the policy %+v", res.Namespace, want)
	}
	// A repeat is recognised before expectedVersion is checked.
	if res = g.must(c); res.Changed || res.Outcome != OutcomeNamespaceChanged {
		t.Fatalf("repeated put with expectedVersion = %+v, want the outcome changed, without a write", res)
	}

	c = put("other", "c4", nil)
	c.ExpectedVersion = 1
	g.refused("idempotency_stale_version", c)
	c.ExpectedVersion, c.NotAfterUs = 0, int64(g.now)-1
	g.refused("idempotency_unavailable", c)
	if _, ok := g.m.Namespace("other"); ok {
		t.Fatal("a refused put has created the namespace")
	}

	for _, name := range []string{"", "A", "-a", "a/b", "a b", strings.Repeat("a", 64)} {
		g.refused("invalid_request", put(name, "c5", nil))
	}
	g.must(put(strings.Repeat("a", 63), "c6", nil))
	audit(t, g.m)
}

func TestNamespaceDelete(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	g.must(put("team", "c1", nil))
	g.must(put("tean", "c1", nil))
	g.refused("namespace_not_found", drop("nowhere", "d", false))
	in := func(ns string, c *Command) *Command { c.Namespace = ns; return c }
	for i := range 25 {
		g.must(in("team", trade("trade:"+string(rune('a'+i)), "a")))
		g.must(in("tean", reserve(key1+string(rune('a'+i)), "a")))
	}

	g.refused("namespace_not_empty", drop("team", "d1", false))
	g.refused("namespace_retired", in("team", func() *Command { g.must(drop("team", "d1", true)); return reserve(key1, "b") }()))
	if res := g.must(drop("team", "d1", true)); res.Changed || res.Outcome != OutcomeNamespaceDeleted {
		t.Fatalf("repeated deletion = %+v, want the outcome deleted, without a change", res)
	}
	g.refused("namespace_retired", drop("team", "d2", true))

	// Every read must miss it at once.
	key := "trade:a:30000000"
	if _, ok := g.m.Record("team", key); ok {
		t.Error("Record finds a key of the deleted namespace")
	}
	if recs, _ := g.m.Records("team", ListOptions{Limit: 99}, g.moment()); len(recs) != 0 {
		t.Error("Records lists keys of the deleted namespace")
	}
	if _, ok := g.m.Stats(g.moment())["team"]; ok {
		t.Error("Stats counts the deleted namespace")
	}
	if ns, ok := g.m.Namespace("team"); !ok || !ns.Retired {
		t.Error("Namespace does not show the deleted namespace as retired")
	}

	// Nothing is left to sweep, and nothing of it is in the engine.
	if _, ok := g.m.NextDue(); ok {
		t.Error("a sweep is due after the namespace was deleted")
	}
	g.m.store.engine.Scan(Span{nil, []byte{0xff}}, func(key, _ []byte) bool {
		if bytes.Contains(key, []byte("team\x00")) {
			t.Errorf("the engine still has the key %q of the deleted namespace", key)
		}
		return true
	})

	if !bytes.Equal(snapshotOf(t, g.m), snapshotOf(t, restored(t, snapshotOf(t, g.m)))) {
		t.Error("after the deletion, a restored machine writes another snapshot")
	}
	audit(t, g.m)
	if g.m.Stats(g.moment())["tean"].Records != 25 {
		t.Error("the deletion has changed the number of records in the neighbouring namespace")
	}
}

// If an entry deletes a namespace, its earlier changes in that namespace are
// removed, too.
func TestNamespaceDeleteWithinAnEntry(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	g.must(put("team", "c1", nil))
	in := func(c *Command) *Command { c.Namespace = "team"; return c }
	r := g.must(in(reserve(key1, "a"))).Record
	old := g.must(in(trade("trade:a", "a"))).Record
	g.must(in(commit(old.Key, old.Token, "o1")))

	g.pass(8 * 24 * time.Hour)
	results := g.entry(
		in(commit(key1, r.Token, "o1")), in(reserve("order-00000002", "a")), in(trade("trade:b", "a")), sweep(1),
		drop("team", "d1", true), in(reserve("order-00000003", "a")), sweep(10),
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

	g.m.store.engine.Scan(Span{nil, []byte{0xff}}, func(key, _ []byte) bool {
		if bytes.Contains(key, []byte("team\x00")) {
			t.Errorf("the engine still has the key %q of the deleted namespace", key)
		}
		return true
	})
	audit(t, g.m)
}

func TestApplyPatch(t *testing.T) {
	t.Parallel()
	strict, _ := Preset("strict")
	for _, c := range []struct {
		field string // the refused field; "": accepted
		patch *fsmpb.PolicyPatch
	}{
		{"", nil},
		{"", &fsmpb.PolicyPatch{}},
		{"preset", &fsmpb.PolicyPatch{Preset: proto.String("lax")}},
		{"preset", &fsmpb.PolicyPatch{Preset: proto.String("")}},
		{"ttl", &fsmpb.PolicyPatch{TtlUs: proto.Int64(999)}},
		{"", &fsmpb.PolicyPatch{TtlUs: proto.Int64(1000)}},
		{"", &fsmpb.PolicyPatch{TtlUs: proto.Int64(Micros(MaxTTL))}},
		{"ttl", &fsmpb.PolicyPatch{TtlUs: proto.Int64(Micros(MaxTTL) + 1)}},
		{"ttl", &fsmpb.PolicyPatch{TtlUs: proto.Int64(1 << 62)}},
		{"retention", &fsmpb.PolicyPatch{RetentionUs: proto.Int64(-1)}},
		{"", &fsmpb.PolicyPatch{RetentionUs: proto.Int64(0)}},
		{"retention", &fsmpb.PolicyPatch{RetentionUs: proto.Int64(Micros(MaxTTL) + 1)}},
		{"lease", &fsmpb.PolicyPatch{LeaseUs: proto.Int64(999)}},
		{"", &fsmpb.PolicyPatch{LeaseUs: proto.Int64(1000)}},
		{"", &fsmpb.PolicyPatch{LeaseUs: proto.Int64(Micros(time.Hour))}},
		{"lease", &fsmpb.PolicyPatch{LeaseUs: proto.Int64(Micros(time.Hour) + 1)}},
		{"maxLease", &fsmpb.PolicyPatch{MaxLeaseUs: proto.Int64(Micros(29 * time.Second))}},
		{"lease", &fsmpb.PolicyPatch{MaxLeaseUs: proto.Int64(1000), LeaseUs: proto.Int64(2000)}},
		{"", &fsmpb.PolicyPatch{MaxLeaseUs: proto.Int64(1000), LeaseUs: proto.Int64(1000)}},
		{"maxLease", &fsmpb.PolicyPatch{MaxLeaseUs: proto.Int64(0)}},
		{"maxResponseBytes", &fsmpb.PolicyPatch{MaxResponseBytes: proto.Int64(-1)}},
		{"", &fsmpb.PolicyPatch{MaxResponseBytes: proto.Int64(0)}},
		{"", &fsmpb.PolicyPatch{MaxResponseBytes: proto.Int64(256 << 10)}},
		{"maxResponseBytes", &fsmpb.PolicyPatch{MaxResponseBytes: proto.Int64(256<<10 + 1)}},
		{"maxRecords", &fsmpb.PolicyPatch{MaxRecords: proto.Int64(-1)}},
		{"maxBytes", &fsmpb.PolicyPatch{MaxBytes: proto.Int64(-1)}},
		{"maxBytes", &fsmpb.PolicyPatch{MaxBytes: proto.Int64(1<<62 + 1)}},
		{"fingerprintWindow", &fsmpb.PolicyPatch{FingerprintWindowUs: proto.Int64(-1)}},
		{"fingerprintWindow", &fsmpb.PolicyPatch{FingerprintWindowUs: proto.Int64(Micros(24*time.Hour) + 1)}},
		{"birthLead", &fsmpb.PolicyPatch{BirthLeadUs: proto.Int64(0)}},
		{"birthLead", &fsmpb.PolicyPatch{BirthLeadUs: proto.Int64(Micros(24*time.Hour) + 1)}},
	} {
		p, err := ApplyPatch(strict, c.patch)
		var field *FieldError
		switch {
		case c.field == "" && err != nil:
			t.Errorf("ApplyPatch(%v) = %v, want it accepted", c.patch, err)
		case c.field != "" && (!errors.As(err, &field) || field.Field != c.field || p != strict):
			t.Errorf("%v: want %s refused, got %v", c.patch, c.field, err)
		}

		g := newRig(t)
		before := g.m.sum
		if res := g.do(put("default", "c", c.patch)); (res.Code == "invalid_request") != (c.field != "") ||
			c.field != "" && (!strings.HasPrefix(res.Detail, c.field+": ") || g.m.sum != before) {
			t.Errorf("namespace put with %v = %+v, want the refused field to be %q, and no change on a refusal", c.patch, res, c.field)
		}
	}

	// The preset is applied first, then the members.
	p, err := ApplyPatch(strict, &fsmpb.PolicyPatch{
		Preset: proto.String("gateway"), TtlUs: proto.Int64(5000), RetentionUs: proto.Int64(6000),
		LeaseUs: proto.Int64(7000), MaxLeaseUs: proto.Int64(8000), RerunOnLeaseExpiry: proto.Bool(true),
		RerunOnExpired: proto.Bool(false), RejectDuplicates: proto.Bool(false), Redact: proto.Bool(true),
		MaxResponseBytes: proto.Int64(1), MaxRecords: proto.Int64(2), MaxBytes: proto.Int64(3),
		FingerprintWindowUs: proto.Int64(9000), BirthLeadUs: proto.Int64(10_000),
	})
	want := Policy{
		TTL: 5 * time.Millisecond, Retention: 6 * time.Millisecond, Lease: 7 * time.Millisecond, MaxLease: 8 * time.Millisecond,
		RerunOnLeaseExpiry: true, Redact: true, MaxResponseBytes: 1, MaxRecords: 2, MaxBytes: 3, FingerprintWindow: 9 * time.Millisecond,
		BirthLead: 10 * time.Millisecond,
	}
	if err != nil || p != want {
		t.Errorf("ApplyPatch with a preset and all fields = %+v, %v; want %+v", p, err, want)
	}
}

// After a change of the caller rule, a key with a record under its former name does
// not run again under the new one.
func TestM_CallerRuleChanges(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	set := func(rule string) *Namespace {
		g.namespace("default", &fsmpb.PolicyPatch{Caller: &rule})
		ns, _ := g.m.Namespace("default")
		return ns
	}
	as := func(key string, epoch uint32, formers ...string) *Command {
		c := reserve(key, "a"+key)
		c.CallerEpoch, c.FormerKeys = epoch, formers
		return c
	}
	if ns := set("none"); ns.CallerEpoch != 2 || ns.FormerCallers != nil { // nothing was claimed yet
		t.Fatalf("empty namespace with a new caller rule = %+v, want epoch 2 and no former rules", ns)
	}
	g.refused("idempotency_caller_changed", as("former-done", 1))
	g.must(commit("former-done", g.must(as("former-done", 2)).Record.Token, "o1"))
	g.must(as("former-held", 2))
	g.must(release("former-free", g.must(as("former-free", 2)).Record.Token))

	ns := set("header:X-User-Id")
	if ns.CallerEpoch != 3 || len(ns.FormerCallers) != 1 || ns.FormerCallers[0] != (FormerCaller{"none", 2}) {
		t.Fatalf("used namespace with a new caller rule = %+v, want epoch 3 and the former rule none of epoch 2", ns)
	}
	if _, local := g.m.Replay(as("former-done", 2), g.now); local {
		t.Fatal("a reserve under the former caller rule was replayed from memory")
	}
	g.refused("idempotency_caller_changed", as("former-done", 2))
	if res := g.must(as("new-name-done", 3, "former-done")); res.Outcome != OutcomeReplayed || res.Record.Key != "former-done" {
		t.Fatalf("reserve of a key committed under its former name = %+v, want a replay of former-done", res)
	}
	g.refused("idempotency_in_flight", as("new-name-held", 3, "former-free", "former-held"))
	if res := g.must(as("new-name-free", 3, "former-free")); res.Record.Key != "new-name-free" || res.Record.Attempt != 1 {
		t.Fatalf("reserve of a key released under its former name = %+v, want attempt 1 under the new name", res)
	}

	// The former rule is forgotten with its last record.
	g.m = restored(t, snapshotOf(t, g.m))
	g.must(commit("former-held", g.rec("former-held").Token, "o1"))
	g.pass(8*24*time.Hour - time.Microsecond).must(sweep(0))
	if ns, _ = g.m.Namespace("default"); len(ns.FormerCallers) != 1 {
		t.Fatal("the former caller rule was forgotten while it still has records")
	}
	g.pass(time.Microsecond).must(sweep(0))
	if ns, _ = g.m.Namespace("default"); len(ns.FormerCallers) != 0 || ns.CallerEpoch != 3 {
		t.Fatalf("namespace after the former rule's last record was swept = %+v, want epoch 3 and no former rules", ns)
	}
	audit(t, g.m)

	// Too many former rules are refused, and nothing changes.
	for i := range MaxFormerKeys + 1 {
		key := "order-000000" + string(rune('a'+i))
		g.must(as(key, 3+uint32(i)))
		if i < MaxFormerKeys {
			set("rule " + key)
		}
	}
	before := g.m.sum
	if res := g.refused("invalid_request", put("default", "c9", &fsmpb.PolicyPatch{Caller: proto.String("one more")})); g.m.sum != before || res.Changed {
		t.Fatalf("the refusal of one caller rule too many has changed the state: %+v", res)
	}
	audit(t, g.m)
}

// A key that does not carry its creation time, but whose caller has sent it, is
// refused by the horizon, too.
func TestKeyBornIsReported(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	c := reserve(key1, "a")
	c.KeyBornUs = int64(t0.Add(time.Hour))
	g.must(commit(key1, g.must(c).Record.Token, "o1"))
	g.pass(8 * 24 * time.Hour).must(sweep(0))
	again := reserve(key1, "b")
	again.KeyBornUs = c.KeyBornUs
	g.refused("idempotency_key_expired", again)
	again.KeyBornUs = int64(g.now.Add(25 * time.Hour))
	g.refused("idempotency_key_invalid", again)
}
