package fsm

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

const (
	t0      Time = 1_800_000_000_000_000
	digestA      = "sha256-aaaa"
	digestB      = "sha256-bbbb"
	key1         = "order-00000001"
)

// uuidV7At returns a UUIDv7 that was created at t, to the millisecond.
func uuidV7At(t Time, n int) string {
	ms := int64(t) / 1000
	return fmt.Sprintf("%08x-%04x-7000-8000-%012x", ms>>16, ms&0xffff, n)
}

// testMachine drives a machine as a log does: every entry is encoded and decoded.
type testMachine struct {
	tb  testing.TB
	m   *Machine
	now Time

	leaseTimeLag LeaseTime // how far lease time has fallen behind
}

// RecordsPage returns a page, from a view like all callers.
func (m *Machine) RecordsPage(ns string, o ListOptions, now Moment) ([]*Record, string) {
	return m.View().Records(ns, o, now)
}

// Namespaces returns the live namespaces in name order.
func (m *Machine) Namespaces() []*Namespace {
	list, _ := m.View().Namespaces("", len(m.namespaces))
	return list
}

// StatsByNamespace runs all steps of a census.
func (m *Machine) StatsByNamespace(now Moment) map[string]NamespaceStats {
	c := NewCensus(now)
	for c.Step(m) {
	}
	return c.Largest(len(m.namespaces))
}

func newTestMachine(tb testing.TB) *testMachine {
	return &testMachine{tb: tb, m: New(NewMemory()), now: t0}
}

// leaseBase is lease time at t0. It differs from all other times.
const leaseBase LeaseTime = 7_000_000_000

// leaseWithMargin is how long a lease of 30 s really lasts.
const leaseWithMargin = 30*time.Second + 30*time.Millisecond

// leaseTime returns the present lease time. Both clocks run alike, except for
// leaseTimeLag.
func (tm *testMachine) leaseTime() LeaseTime {
	return leaseBase + LeaseTime(tm.now-t0) - tm.leaseTimeLag
}

func (tm *testMachine) logAndLeaseTime() Moment { return Moment{tm.now, tm.leaseTime()} }

func (tm *testMachine) advanceClock(d time.Duration) *testMachine { tm.now = tm.now.Add(d); return tm }

func (tm *testMachine) applyEntry(commands ...*Command) []Result {
	tm.tb.Helper()
	b, err := EncodeEntry(&Entry{TimeUs: int64(tm.now), LeaseTimeUs: int64(tm.leaseTime()), Commands: commands})
	if err != nil {
		tm.tb.Fatal(err)
	}
	e, err := DecodeEntry(b)
	if err != nil {
		tm.tb.Fatal(err)
	}
	return tm.m.Apply(tm.m.Index()+1, e)
}

func (tm *testMachine) apply(c *Command) Result {
	tm.tb.Helper()
	return tm.applyEntry(c)[0]
}

// mustApply applies a command that must not be refused.
func (tm *testMachine) mustApply(c *Command) Result {
	tm.tb.Helper()
	res := tm.apply(c)
	if res.Code != "" {
		tm.tb.Fatalf("%v %s: refused with %s (%s), want it accepted", c.Op, c.Key, res.Code, res.Detail)
	}
	return res
}

// mustRefuse applies a command that must be refused with code.
func (tm *testMachine) mustRefuse(code idem.Code, c *Command) Result {
	tm.tb.Helper()
	res := tm.apply(c)
	if res.Code != code {
		tm.tb.Fatalf("%v %s%s (attempt %q): code = %q, outcome = %v; want it refused with %q",
			c.Op, c.Key, c.Fingerprint, c.AttemptId, res.Code, res.Outcome, code)
	}
	return res
}

// backUpAndRestoreWithHold turns the present state into a new cluster, as if from a backup.
func (tm *testMachine) backUpAndRestoreWithHold() {
	tm.tb.Helper()
	tm.m = loadSnapshot(tm.tb, snapshotOf(tm.tb, tm.m))
	tm.m.FenceRestore(tm.now, "cluster-2", true)
}

func (tm *testMachine) mustGetRecord(key string) *Record {
	tm.tb.Helper()
	r, ok := tm.m.Record("default", key)
	if !ok {
		tm.tb.Fatalf("the record of %s is missing", key)
	}
	return r
}

func (tm *testMachine) putNamespace(name string, patch *fsmpb.PolicyPatch) {
	tm.tb.Helper()
	tm.mustApply(&Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: name, Policy: patch})
}

func reserveCmd(key, attempt string) *Command {
	return &Command{Op: fsmpb.Op_OP_RESERVE, Namespace: "default", Key: key, AttemptId: attempt, RequestDigest: digestA, Operation: "pay"}
}

func reserveByFingerprintCmd(text, attempt string) *Command {
	c := reserveCmd("", attempt)
	c.Fingerprint = text
	return c
}

func cmdWithFencingToken(op fsmpb.Op, key string, token uint64) *Command {
	return &Command{Op: op, Namespace: "default", Key: key, Token: token}
}

func commitCmd(key string, token uint64, digest string) *Command {
	c := cmdWithFencingToken(fsmpb.Op_OP_COMMIT, key, token)
	c.OutcomeDigest, c.HasResponse, c.Response = digest, true, []byte(`{"id":"`+digest+`"}`)
	return c
}

func failCmd(key string, token uint64, digest string) *Command {
	c := cmdWithFencingToken(fsmpb.Op_OP_FAIL, key, token)
	c.OutcomeDigest, c.ErrorCode = digest, "declined"
	return c
}

func releaseCmd(key string, token uint64) *Command {
	return cmdWithFencingToken(fsmpb.Op_OP_RELEASE, key, token)
}

func extendCmd(key string, token uint64) *Command {
	return cmdWithFencingToken(fsmpb.Op_OP_EXTEND, key, token)
}

func doubtCmd(key string, token uint64) *Command {
	c := cmdWithFencingToken(fsmpb.Op_OP_DOUBT, key, token)
	c.Reason = "the answer was cut"
	return c
}

func resolveCmd(key string, token uint64, v fsmpb.Verdict) *Command {
	c := cmdWithFencingToken(fsmpb.Op_OP_RESOLVE, key, token)
	c.Verdict, c.Reason, c.Actor = v, "looked at the exchange", "ann"
	return c
}

func cancelCmd(key string) *Command {
	return &Command{Op: fsmpb.Op_OP_CANCEL, Namespace: "default", Key: key, Reason: "withdrawn"}
}

func holdNamespaceCmd(ns string) *Command {
	return &Command{Op: fsmpb.Op_OP_NAMESPACE_HOLD, Namespace: ns, Reason: "the first import", Actor: "ann"}
}

func openNamespaceCmd(ns string) *Command {
	return &Command{Op: fsmpb.Op_OP_NAMESPACE_OPEN, Namespace: ns, Reason: "all is in", Actor: "ann"}
}

func importCmd(list ...*fsmpb.Settlement) *Command {
	return &Command{Op: fsmpb.Op_OP_SETTLE, Namespace: "default", Reason: "from Redis", Actor: "ann", Settlements: list}
}

func importedOutcome(key string, v fsmpb.Verdict, digest string) *fsmpb.Settlement {
	return &fsmpb.Settlement{Key: key, Verdict: v, OutcomeDigest: digest, HasResponse: true, Response: []byte(`{"id":"` + digest + `"}`)}
}

func redactCmd(key string) *Command {
	return &Command{Op: fsmpb.Op_OP_REDACT, Namespace: "default", Key: key, Reason: "it names a person", Actor: "ann"}
}

func sweepCmd(limit uint32) *Command { return &Command{Op: fsmpb.Op_OP_SWEEP, Limit: limit} }

func rerunPolicy() *fsmpb.PolicyPatch {
	return &fsmpb.PolicyPatch{RerunOnLeaseExpiry: proto.Bool(true), RerunOnExpired: proto.Bool(true)}
}

func noRerunPolicy() *fsmpb.PolicyPatch {
	return &fsmpb.PolicyPatch{RerunOnLeaseExpiry: proto.Bool(false), RerunOnExpired: proto.Bool(false)}
}

func snapshotOf(tb testing.TB, m *Machine) []byte {
	tb.Helper()
	var b bytes.Buffer
	n, err := writeSnapshotTo(m, &b)
	if err != nil || n != int64(b.Len()) {
		tb.Fatalf("snapshot: WriteTo reports %d bytes and wrote %d, error %v; want equal counts and no error",
			n, b.Len(), err)
	}
	return b.Bytes()
}

func writeSnapshotTo(m *Machine, w io.Writer) (int64, error) {
	v := m.View()
	defer v.Release()
	return v.WriteTo(w)
}

func loadSnapshot(tb testing.TB, b []byte) *Machine {
	tb.Helper()
	m, err := ReadSnapshot(bytes.NewReader(b), NewMemory())
	if err != nil {
		tb.Fatal(err)
	}
	return m
}

// assertIndexesAndCountsConsistent compares everything that is stored twice, and checks that the engine has
// the whole state of the machine.
func assertIndexesAndCountsConsistent(tb testing.TB, m *Machine) {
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

	indexKeys := map[string]bool{} // the keys that the records have in the time indexes
	e.Scan(prefixSpan([]byte{kindRecord}), func(id, value []byte) bool {
		ns, rest := splitRecordID(id[1:])
		r := unpackRecord(value, ns, string(rest))
		x := newRemovalEntry(want[ns].ns, r, xxh64(appendRecordHashInput(nil, r)))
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
			indexKeys[string(key)] = true
			if got, ok := e.Get(key, nil); !ok || decodeRemovalEntry(got) != x {
				tb.Fatalf("%s: entry in the removal index = %+v, found %v; want %+v", r.Key, got, ok, x)
			}
		} else {
			indexKeys[string(appendTimeIndexKey(nil, kindPending, r, int64(uncertainFromLeaseTime(r))))] = true
			if at, ok := rerunnableClaimRemovalTime(r); ok {
				indexKeys[string(appendTimeIndexKey(nil, kindLapse, r, int64(at)))] = true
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
			if !indexKeys[string(key)] {
				tb.Fatalf("the time index entry %q belongs to no record", key)
			}
			delete(indexKeys, string(key))
			return true
		})
	}
	for _, kind := range []byte{kindRemoval, kindResponse} {
		e.Scan(prefixSpan([]byte{kind}), func(place, _ []byte) bool {
			ns, at, key := splitTimeIndexKey(place)
			if first, ok := m.store.firstTimes[timeIndexID{kind, ns}]; !ok || Time(at) < first {
				tb.Fatalf("%s is at %d in a time index, whose first time is noted as %d (known: %v); "+
					"want no later than that", key, at, first, ok)
			}
			return true
		})
	}
	if len(indexKeys) > 0 {
		tb.Fatalf("entries of records are missing from the time indexes: %q", slices.Collect(maps.Keys(indexKeys)))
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
		if nsc := m.namespaces[name]; nsc.sum != c.sum || nsc.records != c.records || nsc.bytes != c.bytes ||
			nsc.count != c.count || !maps.Equal(nsc.epochs, c.epochs) {
			tb.Fatalf("namespace %s: running counts = %+v, want %+v as in its records", name, nsc, c)
		}
		assertOutcomeCountsByExpiry(tb, m, name, c.expiries.added)
	}

	again, ok, err := Open(e)
	if !ok || err != nil || again.StateHash() != m.StateHash() || again.sumOfRecordHashes() != m.sumOfRecordHashes() {
		tb.Fatalf("reopening the engine does not give the machine's state: found %v, error %v", ok, err)
	}
	if !maps.EqualFunc(again.store.claims, m.store.claims, maps.Equal[claimCountsByLeaseSecond]) {
		tb.Fatalf("the running machine counts claims as %v, and the reopened one as %v; want the same",
			m.store.claims, again.store.claims)
	}
	for name, nsc := range m.namespaces {
		if o := again.namespaces[name]; o == nil || o.sum != nsc.sum || o.records != nsc.records ||
			o.bytes != nsc.bytes || o.count != nsc.count || !maps.Equal(o.epochs, nsc.epochs) {
			tb.Fatalf("namespace %s: counts after reopening = %+v, want %+v", name, o, nsc)
		}
		assertOutcomeCountsByExpiry(tb, again, name, want[name].expiries.added)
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

func machineAtFeatureLevel(tb testing.TB, level uint32) *testMachine {
	tm := newTestMachine(tb)
	tm.mustApply(&Command{Op: fsmpb.Op_OP_LEVEL, Level: level})
	return tm
}

// commitManyKeys settles n keys, a thousand in each entry.
func commitManyKeys(tm *testMachine, n int) {
	tm.tb.Helper()
	for i := 0; i < n; i += 1000 {
		var claims, commits []*Command
		for j := i; j < min(n, i+1000); j++ {
			claims = append(claims, reserveCmd(fmt.Sprintf("order-%08d", j), "a"))
		}
		for j, res := range tm.applyEntry(claims...) {
			commits = append(commits, commitCmd(claims[j].Key, res.Record.Token, "o1"))
		}
		tm.applyEntry(commits...)
	}
}

func sameResult(a, b Result) bool {
	return cmp.Equal(a, b, cmp.Transformer("record", func(r *Record) Record {
		if r == nil {
			return Record{}
		}
		return *r
	}), cmp.Transformer("namespace", func(ns *Namespace) Namespace {
		if ns == nil {
			return Namespace{}
		}
		n := *ns
		n.hash, n.lastChangeID, n.Horizon, n.keptFreeBelow, n.ttlRaisedAt = 0, "", 0, "", 0
		return n
	}), cmp.Comparer(func(a, b *fsmpb.Unsettled) bool { return proto.Equal(a, b) }), cmp.AllowUnexported(Namespace{}))
}

func reopenMachine(tb testing.TB, m *Machine) *Machine {
	tb.Helper()
	again, ok, err := Open(m.store.engine)
	if !ok || err != nil {
		tb.Fatalf("reopening the engine = %t, %v; want its stored state", ok, err)
	}
	return again
}
