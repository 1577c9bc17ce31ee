package fsm

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

const (
	t0    Time = 1_800_000_000_000_000
	aHash      = "sha256-aaaa"
	bHash      = "sha256-bbbb"
	key1       = "order-00000001"
)

// keyBorn returns a UUIDv7 that was created at t, to the millisecond.
func keyBorn(t Time, n int) string {
	ms := int64(t) / 1000
	return fmt.Sprintf("%08x-%04x-7000-8000-%012x", ms>>16, ms&0xffff, n)
}

// rig drives a machine as a log does: every entry is encoded and decoded.
type rig struct {
	tb  testing.TB
	m   *Machine
	now Time

	leaseLags LeaseTime // how far lease time has fallen behind
}

// Records returns a page, from a view like all callers.
func (m *Machine) Records(ns string, o ListOptions, now Moment) ([]*Record, string) {
	return m.View().Records(ns, o, now)
}

// Namespaces returns the live namespaces in name order.
func (m *Machine) Namespaces() []*Namespace {
	list, _ := m.View().Namespaces("", len(m.namespaces))
	return list
}

// Stats runs all steps of a census.
func (m *Machine) Stats(now Moment) map[string]NamespaceStats {
	c := NewCensus(now)
	for c.Step(m) {
	}
	return c.Largest(len(m.namespaces))
}

func newRig(tb testing.TB) *rig {
	return &rig{tb: tb, m: New(NewMemory()), now: t0}
}

// leaseBase is lease time at t0. It differs from all other times.
const leaseBase LeaseTime = 7_000_000_000

// lease30 is how long a lease of 30 s really lasts.
const lease30 = 30*time.Second + 30*time.Millisecond

// lease returns the present lease time. Both clocks run alike, except for
// leaseLags.
func (g *rig) lease() LeaseTime { return leaseBase + LeaseTime(g.now-t0) - g.leaseLags }

func (g *rig) moment() Moment { return Moment{g.now, g.lease()} }

func (g *rig) pass(d time.Duration) *rig { g.now = g.now.Add(d); return g }

func (g *rig) entry(commands ...*Command) []Result {
	g.tb.Helper()
	b, err := EncodeEntry(&Entry{TimeUs: int64(g.now), LeaseTimeUs: int64(g.lease()), Commands: commands})
	if err != nil {
		g.tb.Fatal(err)
	}
	e, err := DecodeEntry(b)
	if err != nil {
		g.tb.Fatal(err)
	}
	return g.m.Apply(g.m.Index()+1, e)
}

func (g *rig) do(c *Command) Result {
	g.tb.Helper()
	return g.entry(c)[0]
}

// must applies a command that must not be refused.
func (g *rig) must(c *Command) Result {
	g.tb.Helper()
	res := g.do(c)
	if res.Code != "" {
		g.tb.Fatalf("%v %s: refused with %s (%s), want it accepted", c.Op, c.Key, res.Code, res.Detail)
	}
	return res
}

// refused applies a command that must be refused with code.
func (g *rig) refused(code idem.Code, c *Command) Result {
	g.tb.Helper()
	res := g.do(c)
	if res.Code != code {
		g.tb.Fatalf("%v %s%s (attempt %q): code = %q, outcome = %v; want it refused with %q", c.Op, c.Key, c.Fingerprint, c.AttemptId, res.Code, res.Outcome, code)
	}
	return res
}

// restore turns the present state into a new cluster, as if from a backup.
func (g *rig) restore() {
	g.tb.Helper()
	g.m = restored(g.tb, snapshotOf(g.tb, g.m))
	g.m.FenceRestore(g.now, "cluster-2", true)
}

func (g *rig) rec(key string) *Record {
	g.tb.Helper()
	r, ok := g.m.Record("default", key)
	if !ok {
		g.tb.Fatalf("the record of %s is missing", key)
	}
	return r
}

func (g *rig) namespace(name string, patch *fsmpb.PolicyPatch) {
	g.tb.Helper()
	g.must(&Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: name, Policy: patch})
}

func reserve(key, attempt string) *Command {
	return &Command{Op: fsmpb.Op_OP_RESERVE, Namespace: "default", Key: key, AttemptId: attempt, RequestDigest: aHash, Operation: "pay"}
}

func trade(text, attempt string) *Command {
	c := reserve("", attempt)
	c.Fingerprint = text
	return c
}

func holder(op fsmpb.Op, key string, token uint64) *Command {
	return &Command{Op: op, Namespace: "default", Key: key, Token: token}
}

func commit(key string, token uint64, digest string) *Command {
	c := holder(fsmpb.Op_OP_COMMIT, key, token)
	c.OutcomeDigest, c.HasResponse, c.Response = digest, true, []byte(`{"id":"`+digest+`"}`)
	return c
}

func fail(key string, token uint64, digest string) *Command {
	c := holder(fsmpb.Op_OP_FAIL, key, token)
	c.OutcomeDigest, c.ErrorCode = digest, "declined"
	return c
}

func release(key string, token uint64) *Command {
	return holder(fsmpb.Op_OP_RELEASE, key, token)
}

func extend(key string, token uint64) *Command {
	return holder(fsmpb.Op_OP_EXTEND, key, token)
}

func doubt(key string, token uint64) *Command {
	c := holder(fsmpb.Op_OP_DOUBT, key, token)
	c.Reason = "the answer was cut"
	return c
}

func resolve(key string, token uint64, v fsmpb.Verdict) *Command {
	c := holder(fsmpb.Op_OP_RESOLVE, key, token)
	c.Verdict, c.Reason, c.Actor = v, "looked at the exchange", "ann"
	return c
}

func cancel(key string) *Command {
	return &Command{Op: fsmpb.Op_OP_CANCEL, Namespace: "default", Key: key, Reason: "withdrawn"}
}

func hold(ns string) *Command {
	return &Command{Op: fsmpb.Op_OP_NAMESPACE_HOLD, Namespace: ns, Reason: "the first import", Actor: "ann"}
}

func open(ns string) *Command {
	return &Command{Op: fsmpb.Op_OP_NAMESPACE_OPEN, Namespace: ns, Reason: "all is in", Actor: "ann"}
}

func settle(list ...*fsmpb.Settlement) *Command {
	return &Command{Op: fsmpb.Op_OP_SETTLE, Namespace: "default", Reason: "from Redis", Actor: "ann", Settlements: list}
}

func settlement(key string, v fsmpb.Verdict, digest string) *fsmpb.Settlement {
	return &fsmpb.Settlement{Key: key, Verdict: v, OutcomeDigest: digest, HasResponse: true, Response: []byte(`{"id":"` + digest + `"}`)}
}

func redact(key string) *Command {
	return &Command{Op: fsmpb.Op_OP_REDACT, Namespace: "default", Key: key, Reason: "it names a person", Actor: "ann"}
}

func sweep(limit uint32) *Command { return &Command{Op: fsmpb.Op_OP_SWEEP, Limit: limit} }

func rerunBoth() *fsmpb.PolicyPatch {
	return &fsmpb.PolicyPatch{RerunOnLeaseExpiry: proto.Bool(true), RerunOnExpired: proto.Bool(true)}
}

func rerunNone() *fsmpb.PolicyPatch {
	return &fsmpb.PolicyPatch{RerunOnLeaseExpiry: proto.Bool(false), RerunOnExpired: proto.Bool(false)}
}

func snapshotOf(tb testing.TB, m *Machine) []byte {
	tb.Helper()
	var b bytes.Buffer
	n, err := written(m, &b)
	if err != nil || n != int64(b.Len()) {
		tb.Fatalf("snapshot: WriteTo reports %d bytes and wrote %d, error %v; want equal counts and no error", n, b.Len(), err)
	}
	return b.Bytes()
}

func written(m *Machine, w io.Writer) (int64, error) {
	v := m.View()
	defer v.Release()
	return v.WriteTo(w)
}

func restored(tb testing.TB, b []byte) *Machine {
	tb.Helper()
	m, err := ReadSnapshot(bytes.NewReader(b), NewMemory())
	if err != nil {
		tb.Fatal(err)
	}
	return m
}

// audit compares everything that is stored twice, and checks that the engine has
// the whole state of the machine.
func audit(tb testing.TB, m *Machine) {
	tb.Helper()
	e := m.store.engine
	sum := m.audit.sum
	for _, n := range m.nodes {
		sum += xxh64(appendNodeHashInput(nil, n.NodeState))
	}
	for _, c := range m.Credentials().List() {
		sum += xxh64(appendCredentialHashInput(nil, c.Credential))
	}
	want := map[string]*namespaceWithCounts{}
	m.sortedNamespaces.Scan(func(ns *Namespace) bool {
		sum += xxh64(appendNamespaceHashInput(nil, ns))
		want[ns.Name] = newNamespaceState(ns)
		return true
	})

	orders := map[string]bool{} // the keys that the records have in the time indexes
	e.Scan(prefixSpan([]byte{kindRecord}), func(id, value []byte) bool {
		ns, rest := splitRecordID(id[1:])
		r := unpackRecord(value, ns, string(rest))
		x := newRemovalEntry(r, xxh64(appendRecordHashInput(nil, r)))
		sum += x.hash
		want[ns].addToCounts(&x, 1)
		if f := m.store.filter; f != nil && !f.mayContain(xxh64(id[1:])) {
			tb.Fatalf("the key filter lacks the stored key %s", r.Key)
		}

		if r.Kept {
			if form := shrinkToKeepForever(r); !bytes.Equal(appendRecordHashInput(nil, &form), appendRecordHashInput(nil, r)) {
				tb.Fatalf("%s is kept with more than its kept form: %+v", r.Key, r)
			}
		} else if r.Status != Pending {
			key := removalIndexKey(nil, r)
			orders[string(key)] = true
			if got, ok := e.Get(key, nil); !ok || decodeRemovalEntry(got) != x {
				tb.Fatalf("%s: entry in the removal index = %+v, found %v; want %+v", r.Key, got, ok, x)
			}
		} else {
			orders[string(appendTimeIndexKey(nil, kindPending, r, int64(uncertainFromLeaseTime(r))))] = true
			if at, ok := rerunnableClaimRemovalTime(r); ok {
				orders[string(appendTimeIndexKey(nil, kindLapse, r, int64(at)))] = true
			}
		}

		if response, ok := readStoredResponse(e, r); r.ResponseSize > 0 && m.now < r.ExpiresAt &&
			(!ok || xxh64(response) != r.ResponseHash || int64(len(response)) != r.ResponseSize) {
			tb.Fatalf("the stored response of %s is missing or damaged before its ttl ends", r.Key)
		}
		if b, ok := m.store.cache.get(id[1:]); ok {
			if kept := unpackRecord(b, ns, r.Key); !bytes.Equal(appendRecordHashInput(nil, kept), appendRecordHashInput(nil, r)) ||
				kept.Response != nil && xxh64(kept.Response) != r.ResponseHash {
				tb.Fatalf("the cached record of %s differs from the stored one", r.Key)
			}
		}
		return true
	})

	for _, kind := range []byte{kindRemoval, kindPending, kindLapse} {
		e.Scan(prefixSpan([]byte{kind}), func(key, _ []byte) bool {
			if !orders[string(key)] {
				tb.Fatalf("the time index entry %q belongs to no record", key)
			}
			delete(orders, string(key))
			return true
		})
	}
	for _, kind := range []byte{kindRemoval, kindResponse} {
		e.Scan(prefixSpan([]byte{kind}), func(place, _ []byte) bool {
			ns, at, key := splitTimeIndexKey(place)
			if first, ok := m.store.firstTimes[timeIndexID{kind, ns}]; !ok || Time(at) < first {
				tb.Fatalf("%s is at %d in a time index, whose first time is noted as %d (known: %v); want no later than that", key, at, first, ok)
			}
			return true
		})
	}
	if len(orders) > 0 {
		tb.Fatalf("entries of records are missing from the time indexes: %q", slices.Collect(maps.Keys(orders)))
	}

	e.Scan(prefixSpan([]byte{kindFingerprint}), func(id, value []byte) bool {
		ns, text := splitRecordID(id[1:])
		hash := xxh64(appendFingerprintHashInput(nil, ns, string(text), string(value)))
		sum += hash
		want[ns].sum += hash
		if m.store.readWithResponse(ns, string(value)) == nil {
			tb.Fatalf("fingerprint %s points to nothing", text)
		}
		return true
	})

	if sum != m.sum {
		tb.Fatal("the running hash is not that of the state")
	}
	for name, c := range want {
		if sp := m.namespaces[name]; sp.sum != c.sum || sp.records != c.records || sp.bytes != c.bytes ||
			sp.count != c.count || !maps.Equal(sp.epochs, c.epochs) {
			tb.Fatalf("namespace %s: running counts = %+v, want %+v as in its records", name, sp, c)
		}
		auditExpiries(tb, m, name, c.expiries.added)
	}

	again, ok, err := Open(e)
	if !ok || err != nil || again.StateHash() != m.StateHash() || again.sumOfRecordHashes() != m.sumOfRecordHashes() {
		tb.Fatalf("reopening the engine does not give the machine's state: found %v, error %v", ok, err)
	}
	if !maps.EqualFunc(again.store.claims, m.store.claims, maps.Equal[claimCountsByLeaseSecond]) {
		tb.Fatalf("the running machine counts claims as %v, and the reopened one as %v; want the same", m.store.claims, again.store.claims)
	}
	for name, sp := range m.namespaces {
		if o := again.namespaces[name]; o == nil || o.sum != sp.sum || o.records != sp.records ||
			o.bytes != sp.bytes || o.count != sp.count || !maps.Equal(o.epochs, sp.epochs) {
			tb.Fatalf("namespace %s: counts after reopening = %+v, want %+v", name, o, sp)
		}
		auditExpiries(tb, again, name, want[name].expiries.added)
	}

	indexed := again.Fill()
	if whole, err := indexed.ReadIndexes(func() bool { return false }); !whole || err != nil {
		tb.Fatalf("building the key filter from the indexes = %t, %v; want it complete", whole, err)
	}
	if whole, err := indexed.CheckRecords(func() bool { return false }); !whole || err != nil {
		tb.Fatalf("checking the records against the indexes = %t, %v; want it complete", whole, err)
	}
	f := again.Fill()
	if whole, err := f.Run(func() bool { return false }); !whole || err != nil {
		tb.Fatalf("building the key filter from the records = %t, %v; want it complete", whole, err)
	}
}
