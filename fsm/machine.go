// Package fsm has the rules of onced: a pure state machine, driven by a replicated
// log. The same commands at the same times give the same state, results and bytes
// on every node. Nothing here reads a clock, a random source, the environment or a
// network.
package fsm

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"

	"github.com/tidwall/btree"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// Machine is the replicated state: namespaces, records, nodes and the audit trail.
// It is not safe for concurrent use. The caller must hold its write lock for Apply,
// View and FenceRestore, and its read lock for everything else. The Records,
// Namespaces and Views that it returns are immutable, and can be used without the
// lock.
type Machine struct {
	index     uint64
	now       Time
	lease     LeaseTime
	lastToken uint64
	clusterID string
	level     uint32 // the active feature level; 0: the first
	levelHeld bool

	generation   uint64 // rises with each restore or recovery
	restoredFrom string // the ids of the former clusters, newest first
	restoredAt   Time   // the first decision of this generation; 0: none yet; 1: restored without a hold

	// sum is the sum of the hashes of everything below (statehash.go).
	sum     uint64
	scratch []byte

	spaces   map[string]*namespaceState // by name, including retired ones
	names    *btree.BTreeG[*Namespace]  // the same, in order, for views
	store    *store                     // the records
	pointers map[string]string          // new keys of the fingerprints that the entry has moved
	touched  []*namespaceState          // those whose counts the entry has changed
	audit    auditTrail
	nodes    []*nodeState // by id; replaced and never changed, so that views can share it
	ticks    []tick       // the last ticksKept ticks, oldest first
	diverged *divergence  // set once

	credentials        map[string]*Credential // by name
	credentialsChanged bool
	letIn              *Credentials // the same as an immutable set

	encryption encryptionState
}

// New returns a machine before its first log entry, in an empty engine. It has only
// the namespace "default", with preset strict, version 1, created at time 0.
func New(e Engine) *Machine {
	m := newEmpty(e)
	m.store.absent = new(filter)
	policy, _ := Preset("strict")
	m.putNamespace(&Namespace{Name: DefaultNamespace, Version: 1, Policy: policy, CallerEpoch: 1})
	m.save()
	return m
}

// Open returns the machine that is stored in e, or false if e is empty. The error
// is ErrUnknownFormat for the data of another version, or ErrDamaged.
//
// Records are not checked yet, and the filter for absent keys is missing, until a
// Fill has read them.
func Open(e Engine) (*Machine, bool, error) {
	b, ok := e.Get([]byte{kindMeta}, nil)
	if !ok {
		return nil, false, nil
	}
	m := newEmpty(e)
	if err := m.loadMeta(b); err != nil {
		return nil, true, err
	}
	for _, part := range []struct {
		kind byte
		load func(key, value []byte) error
	}{
		{kindNamespace, m.loadNamespace},
		{kindSpace, m.loadCounts},
		{kindExpiring, m.loadEnds},
		{kindNode, m.loadNode},
		{kindAudit, m.loadAudit},
		{kindCredential, m.loadCredential},
		{kindEncryption, m.loadEncryption},
		{kindPending, m.claimOf(kindPending)},
		{kindLapse, m.claimOf(kindLapse)},
	} {
		var err error
		e.Scan(all([]byte{part.kind}), func(key, value []byte) bool {
			err = part.load(key[1:], value)
			return err == nil
		})
		if err != nil {
			return nil, true, err
		}
	}
	for name := range m.spaces {
		m.store.first(order{kindRemoval, name}, 0)
		m.store.first(order{kindResponse, name}, 0)
	}
	m.indexCredentials()
	return m, true, nil
}

func newEmpty(e Engine) *Machine {
	return &Machine{
		spaces:   make(map[string]*namespaceState),
		names:    newTree(func(a, b *Namespace) bool { return a.Name < b.Name }),
		store:    newStore(e),
		pointers: map[string]string{},
		audit:    newAuditTrail(),

		credentials: map[string]*Credential{},
	}
}

// newTree returns a tree without locks: the caller of the machine holds one.
func newTree[T any](less func(a, b T) bool) *btree.BTreeG[T] {
	return btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})
}

// Apply decides the commands of the entry at index, in order and at one time: the
// entry's timestamp or the last log time, whichever is later. It returns one Result
// for each command, and no content makes it panic. It keeps references into e,
// which must not be changed afterwards.
func (m *Machine) Apply(index uint64, e *Entry) []Result {
	return m.ApplyWithin(index, e, math.MaxInt)
}

// ApplyWithin is Apply with a budget of bytes for the responses in its results. Records
// beyond it lack theirs (Record.LacksResponse). The state does not depend on the budget.
func (m *Machine) ApplyWithin(index uint64, e *Entry, budget int) []Result {
	m.index = index
	m.now = max(m.now, min(Time(e.GetTimeUs()), maxTime))
	m.lease = max(m.lease, min(LeaseTime(e.GetLeaseTimeUs()), LeaseTime(maxTime)))
	commands := e.GetCommands()
	if m.generation > 0 && m.restoredAt == 0 {
		m.restoredAt = m.now
	}
	results := make([]Result, len(commands))
	ticked := false
	for i, c := range commands {
		results[i] = m.apply(c)
		ticked = ticked || c.GetOp() == fsmpb.Op_OP_TICK
	}
	if ticked {
		m.recordTick()
	}
	m.addResponses(results, budget)
	m.save()
	return results
}

// save commits all changes to the engine, in one batch with the index and the
// hashes.
func (m *Machine) save() {
	for _, sp := range m.touched {
		sp.save(m.store, m.now)
	}
	m.touched = m.touched[:0]
	clear(m.pointers)
	if m.credentialsChanged {
		m.indexCredentials()
	}
	m.encryption.save(m.store)
	m.store.end(m.now, m.meta())
}

func (m *Machine) apply(c *Command) Result {
	if c == nil {
		return refuse(idem.CodeInvalidRequest, "the command is empty")
	}
	switch c.Op {
	case fsmpb.Op_OP_RESERVE, fsmpb.Op_OP_COMMIT, fsmpb.Op_OP_FAIL, fsmpb.Op_OP_RELEASE,
		fsmpb.Op_OP_EXTEND, fsmpb.Op_OP_CANCEL, fsmpb.Op_OP_RESOLVE, fsmpb.Op_OP_DOUBT,
		fsmpb.Op_OP_REDACT, fsmpb.Op_OP_ABANDON:
		return m.applyKey(c)
	}
	if late(c, m.now) {
		return refuseLate()
	}
	switch c.Op {
	case fsmpb.Op_OP_NAMESPACE_PUT:
		return m.namespacePut(c)
	case fsmpb.Op_OP_NAMESPACE_DELETE:
		return m.namespaceDelete(c)
	case fsmpb.Op_OP_NODE_INFO:
		return m.nodeInfo(c)
	case fsmpb.Op_OP_SWEEP:
		return m.sweep(c)
	case fsmpb.Op_OP_TICK:
		return m.tick(c)
	case fsmpb.Op_OP_REPLAYS:
		return m.countReplays(c)
	case fsmpb.Op_OP_INIT:
		return m.initCluster(c)
	case fsmpb.Op_OP_LEVEL:
		return m.setLevel(c)
	case fsmpb.Op_OP_TOKEN_PUT:
		return m.tokenPut(c)
	case fsmpb.Op_OP_TOKEN_DELETE:
		return m.tokenDelete(c)
	case fsmpb.Op_OP_NODE_WISH:
		return m.nodeWish(c)
	case fsmpb.Op_OP_NODE_JOIN:
		return m.nodeJoin(c)
	case fsmpb.Op_OP_NODE_DRAIN:
		return m.nodeDrain(c)
	case fsmpb.Op_OP_NAMESPACE_HOLD, fsmpb.Op_OP_NAMESPACE_OPEN:
		return m.holdNamespace(c)
	case fsmpb.Op_OP_SETTLE:
		return m.settleAll(c)
	case fsmpb.Op_OP_ENCRYPTION_KEY:
		return m.useEncryptionKey(c)
	}
	return refuse(idem.CodeInvalidRequest, "op: unknown operation")
}

// applyKey decides a command on one key. First it checks the namespace, the form
// and the deadline, which come before all rows of docs/SEMANTICS.md, section 3.
func (m *Machine) applyKey(c *Command) Result {
	sp, refused := m.live(c.Namespace)
	switch {
	case sp == nil:
		return refused
	case c.Key == "" && (c.Op != fsmpb.Op_OP_RESERVE && c.Op != fsmpb.Op_OP_ABANDON || c.Fingerprint == ""):
		return refuse(idem.CodeKeyMissing, "")
	case late(c, m.now):
		return refuseLate()
	}
	switch c.Op {
	case fsmpb.Op_OP_RESERVE:
		return m.reserve(sp, c)
	case fsmpb.Op_OP_CANCEL:
		return m.cancel(sp, c)
	case fsmpb.Op_OP_REDACT:
		return m.redact(sp, c)
	case fsmpb.Op_OP_ABANDON:
		return m.abandon(sp, c)
	}
	if c.Token == 0 {
		return refuse(idem.CodeTokenMissing, "")
	}
	r := m.get(sp, c.Key)
	switch {
	case r == nil:
		return refuse(idem.CodeNotFound, "")
	case r.Token != c.Token:
		return refuseWith(idem.CodeStaleToken, "another attempt holds the key, or it was never claimed", r)
	}
	switch c.Op {
	case fsmpb.Op_OP_COMMIT:
		return m.settle(sp, r, c, Committed)
	case fsmpb.Op_OP_FAIL:
		return m.settle(sp, r, c, Failed)
	case fsmpb.Op_OP_RELEASE:
		return m.release(sp, r, c)
	case fsmpb.Op_OP_EXTEND:
		return m.extend(sp, r, c)
	case fsmpb.Op_OP_DOUBT:
		return m.doubt(sp, r, c)
	case fsmpb.Op_OP_RESOLVE:
		return m.resolve(sp, r, c)
	}
	return refuse(idem.CodeInvalidRequest, "op: unknown operation")
}

// live returns a namespace, or nil and a refusal if it takes no commands.
func (m *Machine) live(name string) (*namespaceState, Result) {
	sp, ok := m.spaces[name]
	switch {
	case !ok:
		return nil, refuse(idem.CodeNamespaceNotFound, "")
	case sp.ns.Retired:
		return nil, refuse(idem.CodeNamespaceRetired, "the namespace was deleted; its name is not given out again")
	}
	return sp, Result{}
}

// initCluster sets the cluster's id, once and for ever.
func (m *Machine) initCluster(c *Command) Result {
	switch {
	case c.ClusterId == "":
		return refuse(idem.CodeInvalidRequest, "clusterId: is empty")
	case m.clusterID == "":
		m.clusterID = c.ClusterId
		return Result{Outcome: OutcomeDone, Changed: true}
	case m.clusterID != c.ClusterId:
		return refuse(idem.CodeInvalidRequest, "clusterId: the cluster has another id")
	}
	return Result{Outcome: OutcomeDone}
}

// nextToken returns a token that is higher than all before it. It is at least log
// time, so tokens rise even if an older backup has set the counter back
// (docs/SEMANTICS.md, section 1).
func (m *Machine) nextToken() uint64 {
	m.lastToken = max(m.lastToken+1, uint64(m.now))
	return m.lastToken
}

// Index returns the log index of the last applied entry.
func (m *Machine) Index() uint64 { return m.index }

// Now returns the log time of the last applied entry.
func (m *Machine) Now() Time { return m.now }

// Moment returns the time of the last applied entry, on both clocks.
func (m *Machine) Moment() Moment { return Moment{m.now, m.lease} }

// ClusterID returns the id that the first OP_INIT has set, or "".
func (m *Machine) ClusterID() string { return m.clusterID }

// LastToken returns the highest token that was granted.
func (m *Machine) LastToken() uint64 { return m.lastToken }

// stateVersion is the format version of everything that a machine stores in its
// engine.
const stateVersion = 2

// meta encodes the part of the state that has no keys of its own.
func (m *Machine) meta() []byte {
	b := append(make([]byte, 0, 128), stateVersion)
	b = binary.LittleEndian.AppendUint64(b, m.index)
	b = appendTime(b, m.now)
	b = appendTime(b, Time(m.lease))
	b = appendUint(b, m.lastToken)
	b = appendUint(b, m.sum)
	b = appendUint(b, m.audit.last)
	index, hash := m.LastTick()
	b = appendUint(appendUint(b, index), hash)
	held := uint64(0)
	if m.levelHeld {
		held = 1
	}
	b = appendUint(b, uint64(m.level)<<1|held)
	b = append(b, m.clusterID...)
	if m.generation == 0 {
		return b
	}
	b = appendTime(appendUint(append(b, 0), m.generation), m.restoredAt)
	return append(b, m.restoredFrom...)
}

func (m *Machine) loadMeta(b []byte) error {
	const numbers = 9
	switch {
	case b[0] != stateVersion:
		return fmt.Errorf("%w: state format %d", ErrUnknownFormat, b[0])
	case len(b) < 1+8*numbers:
		return fmt.Errorf("%w: state: %d bytes of meta data", ErrDamaged, len(b))
	}
	var v [numbers]uint64
	for i := range v {
		v[i] = binary.LittleEndian.Uint64(b[1+8*i:])
	}
	m.index, m.now, m.lease, m.lastToken, m.sum, m.audit.last = v[0], Time(v[1]), LeaseTime(v[2]), v[3], v[4], v[5]
	if v[6] != 0 {
		m.ticks = []tick{{v[6], v[7]}}
	}
	m.level, m.levelHeld = uint32(v[8]>>1), v[8]&1 == 1
	id, restored, again := bytes.Cut(b[1+8*numbers:], []byte{0})
	m.clusterID = string(id)
	if !again {
		return nil
	}
	if len(restored) < 2*8 {
		return fmt.Errorf("%w: state: %d bytes about the restore", ErrDamaged, len(restored))
	}
	m.generation = binary.LittleEndian.Uint64(restored)
	m.restoredAt = Time(binary.LittleEndian.Uint64(restored[8:]))
	m.restoredFrom = string(restored[2*8:])
	return nil
}

func (m *Machine) loadNamespace(_, value []byte) error {
	p := new(fsmpb.Namespace)
	if err := decodeFrame(value, p); err != nil {
		return err
	}
	ns := namespaceFromProto(p)
	m.scratch = appendNamespace(m.scratch[:0], ns)
	ns.hash = hashOf(m.scratch)
	m.spaces[ns.Name] = newNamespaceState(ns)
	m.names.Set(ns)
	return nil
}

func (m *Machine) loadCounts(name, value []byte) error {
	sp, ok := m.spaces[string(name)]
	if !ok {
		return fmt.Errorf("%w: state: counts of a namespace that is not there", ErrDamaged)
	}
	sp.load(value)
	return nil
}

func (m *Machine) loadEnds(key, value []byte) error {
	name, rest := splitID(key)
	sp, ok := m.spaces[name]
	if !ok {
		return fmt.Errorf("%w: state: counts of a namespace that is not there", ErrDamaged)
	}
	at, _ := readMoment(rest)
	sp.ends.load(at, value, m.now)
	return nil
}

// claimOf returns a function that counts the claims in an index.
func (m *Machine) claimOf(kind byte) func(key, _ []byte) error {
	return func(key, _ []byte) error {
		name, rest := splitID(key)
		at, _ := readMoment(rest)
		m.store.count(order{kind, name}, LeaseTime(at), 1)
		return nil
	}
}

func (m *Machine) loadNode(_, value []byte) error {
	p := new(fsmpb.NodeState)
	if err := decodeFrame(value, p); err != nil {
		return err
	}
	m.scratch = appendNode(m.scratch[:0], p)
	m.nodes = append(m.nodes, &nodeState{p, hashOf(m.scratch)})
	return nil
}

func (m *Machine) loadCredential(_, value []byte) error {
	p := new(fsmpb.Credential)
	if err := decodeFrame(value, p); err != nil {
		return err
	}
	m.keepCredential(p)
	return nil
}

func (m *Machine) loadAudit(_, value []byte) error {
	e := new(fsmpb.AuditEntry)
	if err := decodeFrame(value, e); err != nil {
		return err
	}
	m.scratch = appendAudit(m.scratch[:0], e)
	it := auditItem{e, hashOf(m.scratch)}
	m.audit.treeOf(e.Action).Set(it)
	m.audit.sum += it.hash
	return nil
}
