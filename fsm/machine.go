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

// Machine is the replicated state of a cluster: its namespaces, records, nodes, credentials
// and audit trail. Package cluster gives it each committed log entry (Apply), and reads it to
// serve calls that need no entry. fsm/DESIGN.md has a map of its files.
//
// Apply moves both clocks to the time of the entry, and decides its commands in order
// (applyCommand). A refused command changes nothing. Then commitChangesToEngine writes all changes
// to the Engine in one batch, together with the log index. So after a crash the engine has
// whole entries only, and Open continues from the last one.
//
// Records live in the engine, behind a recordStore. Everything else is in memory and in the
// engine, and Open loads it. To change a record, a rule gets a copy (getRecordCopy), calls
// subtractFromHashAndCounts, changes the copy, and calls putRecord. That keeps the counts and the
// state hash in step with the records. Replicas compare that hash to notice if they differ.
//
// The same entries must give the same state and results on every node, also in a later
// version. So no rule may depend on a cache or on the order of a map, and a change of a rule
// needs a feature level (feature_level.go).
//
// A Machine has no goroutine and no lock, and is not safe for concurrent use. Its owner has
// a read-write lock. It must hold the write lock for Apply, View, Fill, Filled and whatever
// else changes the state, such as FenceRestore, and the read lock for everything else. The
// Records, Namespaces and Views that it returns are immutable, and can be used without the
// lock. A ColdRead needs no lock either, so the owner can wait for the disk without it.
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

	// sum is the sum of the hashes of everything below (state_hash.go).
	sum     uint64
	scratch []byte

	namespaces       map[string]*namespaceWithCounts // by name, including retired ones
	sortedNamespaces *btree.BTreeG[*Namespace]       // the same, in order, for views
	store            *recordStore                    // the records
	fingerprintKeys  map[string]string               // new keys of the fingerprints that the entry has moved
	dirtyNamespaces  []*namespaceWithCounts          // those whose counts the entry has changed
	audit            auditTrail
	nodes            []*hashedNodeState // by id; replaced and never changed, so that views can share it
	ticks            []stateHashAtTick  // the last ticksKept ticks, oldest first
	diverged         *stateHashMismatch // set once

	credentials        map[string]*Credential // by name
	credentialsChanged bool
	credentialSet      *Credentials // the same as an immutable set

	encryption encryptionKeyState
}

// New returns a machine before its first log entry, in an empty engine. It has only
// the namespace "default", with preset strict, version 1, created at time 0.
func New(e Engine) *Machine {
	m := newEmptyMachine(e)
	m.store.filter = newKeyFilter(e, 0)
	policy, _ := Preset("strict")
	m.putNamespace(&Namespace{Name: DefaultNamespace, Version: 1, Policy: policy, CallerEpoch: 1})
	m.commitChangesToEngine()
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
	m := newEmptyMachine(e)
	if err := m.loadMachineMetadata(b); err != nil {
		return nil, true, err
	}

	for _, part := range []struct {
		kind byte
		load func(key, value []byte) error
	}{
		{kindNamespace, m.loadNamespace},
		{kindNamespaceCounts, m.loadNamespaceCounts},
		{kindExpiring, m.loadExpiryCounts},
		{kindNode, m.loadNode},
		{kindAudit, m.loadAuditEntry},
		{kindCredential, m.loadCredential},
		{kindEncryption, m.loadEncryptionKeyState},
		{kindPending, m.newClaimCountLoader(kindPending)},
		{kindLapse, m.newClaimCountLoader(kindLapse)},
	} {
		var err error
		e.Scan(prefixSpan([]byte{part.kind}), func(key, value []byte) bool {
			err = part.load(key[1:], value)
			return err == nil
		})
		if err != nil {
			return nil, true, err
		}
	}

	for name := range m.namespaces {
		m.store.reloadEarliestTimeInIndex(timeIndexID{kindRemoval, name}, 0)
		m.store.reloadEarliestTimeInIndex(timeIndexID{kindResponse, name}, 0)
	}
	m.rebuildCredentialsBySecret()
	return m, true, nil
}

func newEmptyMachine(e Engine) *Machine {
	return &Machine{
		namespaces:       make(map[string]*namespaceWithCounts),
		sortedNamespaces: newTree(func(a, b *Namespace) bool { return a.Name < b.Name }),
		store:            newRecordStore(e),
		fingerprintKeys:  map[string]string{},
		audit:            newAuditTrail(),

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
		results[i] = m.applyCommand(c)
		ticked = ticked || c.GetOp() == fsmpb.Op_OP_TICK
	}
	if ticked {
		m.rememberStateHashAtTick()
	}
	m.attachResponsesToResults(results, budget)
	m.commitChangesToEngine()
	return results
}

// commitChangesToEngine commits all changes to the engine, in one batch with the index and the
// hashes.
func (m *Machine) commitChangesToEngine() {
	for _, nsc := range m.dirtyNamespaces {
		nsc.saveCounts(m.store, m.now)
	}
	m.dirtyNamespaces = m.dirtyNamespaces[:0]
	clear(m.fingerprintKeys)
	if m.credentialsChanged {
		m.rebuildCredentialsBySecret()
	}
	m.encryption.save(m.store)
	m.store.commitChangesOfLogEntry(m.now, m.encodeMachineMetadata())
}

func (m *Machine) applyCommand(c *Command) Result {
	if c == nil {
		return refuse(idem.CodeInvalidRequest, "the command is empty")
	}
	switch c.Op {
	case fsmpb.Op_OP_RESERVE, fsmpb.Op_OP_COMMIT, fsmpb.Op_OP_FAIL, fsmpb.Op_OP_RELEASE,
		fsmpb.Op_OP_EXTEND, fsmpb.Op_OP_CANCEL, fsmpb.Op_OP_RESOLVE, fsmpb.Op_OP_DOUBT,
		fsmpb.Op_OP_REDACT, fsmpb.Op_OP_ABANDON:
		return m.applyIdempotencyKeyCommand(c)
	}

	if isPastDeadline(c, m.now) {
		return refusePastDeadline()
	}
	switch c.Op {
	case fsmpb.Op_OP_NAMESPACE_PUT:
		return m.applyNamespacePut(c)
	case fsmpb.Op_OP_NAMESPACE_DELETE:
		return m.applyNamespaceDelete(c)
	case fsmpb.Op_OP_NODE_INFO:
		return m.applyNodeAnnouncement(c)
	case fsmpb.Op_OP_SWEEP:
		return m.sweepExpiredRecords(c)
	case fsmpb.Op_OP_FORGET:
		return m.forgetKeys(c)
	case fsmpb.Op_OP_TICK:
		return m.compareWithProposerStateHash(c)
	case fsmpb.Op_OP_REPLAYS:
		return m.applyReplayedResponseCounts(c)
	case fsmpb.Op_OP_INIT:
		return m.setClusterIDOnce(c)
	case fsmpb.Op_OP_LEVEL:
		return m.raiseOrHoldFeatureLevel(c)
	case fsmpb.Op_OP_TOKEN_PUT:
		return m.applyCredentialPut(c)
	case fsmpb.Op_OP_TOKEN_DELETE:
		return m.applyCredentialDelete(c)
	case fsmpb.Op_OP_NODE_WISH:
		return m.setDesiredMembership(c)
	case fsmpb.Op_OP_NODE_JOIN:
		return m.applyNodeJoin(c)
	case fsmpb.Op_OP_NODE_DRAIN:
		return m.applyNodeDrain(c)
	case fsmpb.Op_OP_NAMESPACE_HOLD, fsmpb.Op_OP_NAMESPACE_OPEN:
		return m.applyNamespaceHoldOrOpen(c)
	case fsmpb.Op_OP_SETTLE:
		return m.importOutcomes(c)
	case fsmpb.Op_OP_ENCRYPTION_KEY:
		return m.activateEncryptionKey(c)
	}
	return refuse(idem.CodeInvalidRequest, "op: unknown operation")
}

// applyIdempotencyKeyCommand decides a command on one key. First it checks the namespace, the form
// and the deadline, which come before all rows of docs/reference/semantics.md, section 3.
func (m *Machine) applyIdempotencyKeyCommand(c *Command) Result {
	nsc, refused := m.findLiveNamespace(c.Namespace)
	switch {
	case nsc == nil:
		return refused
	case c.Key == "" && (c.Op != fsmpb.Op_OP_RESERVE && c.Op != fsmpb.Op_OP_ABANDON || c.Fingerprint == ""):
		return refuse(idem.CodeKeyMissing, "")
	case isPastDeadline(c, m.now):
		return refusePastDeadline()
	}

	switch c.Op {
	case fsmpb.Op_OP_RESERVE:
		return m.reserve(nsc, c)
	case fsmpb.Op_OP_CANCEL:
		return m.cancelKey(nsc, c)
	case fsmpb.Op_OP_REDACT:
		return m.redactResponse(nsc, c)
	case fsmpb.Op_OP_ABANDON:
		return m.abandonClaim(nsc, c)
	}

	if c.Token == 0 {
		return refuse(idem.CodeTokenMissing, "")
	}
	r := m.getRecordCopy(nsc, c.Key)
	switch {
	case r == nil:
		return refuse(idem.CodeNotFound, "")
	case r.Token != c.Token:
		return refuseWithRecord(idem.CodeStaleToken, "another attempt holds the key, or it was never claimed", r)
	}

	switch c.Op {
	case fsmpb.Op_OP_COMMIT:
		return m.commitOrFailClaim(nsc, r, c, Committed)
	case fsmpb.Op_OP_FAIL:
		return m.commitOrFailClaim(nsc, r, c, Failed)
	case fsmpb.Op_OP_RELEASE:
		return m.releaseClaim(nsc, r, c)
	case fsmpb.Op_OP_EXTEND:
		return m.applyExtendLease(nsc, r, c)
	case fsmpb.Op_OP_DOUBT:
		return m.recordDoubt(nsc, r, c)
	case fsmpb.Op_OP_RESOLVE:
		return m.resolveUncertainKey(nsc, r, c)
	}
	return refuse(idem.CodeInvalidRequest, "op: unknown operation")
}

// findLiveNamespace returns a namespace, or nil and a refusal if it takes no commands.
func (m *Machine) findLiveNamespace(name string) (*namespaceWithCounts, Result) {
	nsc, ok := m.namespaces[name]
	switch {
	case !ok:
		return nil, refuse(idem.CodeNamespaceNotFound, "")
	case nsc.ns.Retired:
		return nil, refuse(idem.CodeNamespaceRetired, "the namespace was deleted; its name is not given out again")
	}
	return nsc, Result{}
}

// nextFencingToken returns a token that is higher than all before it. It is at least log
// time, so tokens rise even if an older backup has set the counter back
// (docs/reference/semantics.md, section 1).
func (m *Machine) nextFencingToken() uint64 {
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

// encodeMachineMetadata encodes the part of the state that has no keys of its own.
func (m *Machine) encodeMachineMetadata() []byte {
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

func (m *Machine) loadMachineMetadata(b []byte) error {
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
		m.ticks = []stateHashAtTick{{v[6], v[7]}}
	}
	m.level, m.levelHeld = uint32(v[8]>>1), v[8]&1 == 1

	id, restored, wasRestored := bytes.Cut(b[1+8*numbers:], []byte{0})
	m.clusterID = string(id)
	if !wasRestored {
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
	if err := unmarshalProtoStrictly(value, p); err != nil {
		return err
	}
	ns := namespaceFromProto(p)
	m.scratch = appendNamespaceHashInput(m.scratch[:0], ns)
	ns.hash = xxh64(m.scratch)
	m.namespaces[ns.Name] = newNamespaceState(ns)
	m.sortedNamespaces.Set(ns)
	return nil
}

func (m *Machine) loadNamespaceCounts(name, value []byte) error {
	nsc, ok := m.namespaces[string(name)]
	if !ok {
		return fmt.Errorf("%w: state: counts of a namespace that is not there", ErrDamaged)
	}
	nsc.loadCounts(value)
	return nil
}

func (m *Machine) loadExpiryCounts(key, value []byte) error {
	name, rest := splitRecordID(key)
	nsc, ok := m.namespaces[name]
	if !ok {
		return fmt.Errorf("%w: state: counts of a namespace that is not there", ErrDamaged)
	}
	at, _ := readBigEndianInt(rest)
	nsc.expiries.loadMinute(at, value, m.now)
	return nil
}

// newClaimCountLoader returns a function that counts the claims in an index.
func (m *Machine) newClaimCountLoader(kind byte) func(key, _ []byte) error {
	return func(key, _ []byte) error {
		name, rest := splitRecordID(key)
		at, _ := readBigEndianInt(rest)
		m.store.addClaimsAtLeaseSecond(timeIndexID{kind, name}, LeaseTime(at), 1)
		return nil
	}
}

func (m *Machine) loadNode(_, value []byte) error {
	p := new(fsmpb.NodeState)
	if err := unmarshalProtoStrictly(value, p); err != nil {
		return err
	}
	m.scratch = appendNodeHashInput(m.scratch[:0], p)
	m.nodes = append(m.nodes, &hashedNodeState{p, xxh64(m.scratch)})
	return nil
}

func (m *Machine) loadCredential(_, value []byte) error {
	p := new(fsmpb.Credential)
	if err := unmarshalProtoStrictly(value, p); err != nil {
		return err
	}
	m.setCredentialInMemory(p)
	return nil
}

func (m *Machine) loadAuditEntry(_, value []byte) error {
	e := new(fsmpb.AuditEntry)
	if err := unmarshalProtoStrictly(value, e); err != nil {
		return err
	}
	m.scratch = appendAuditHashInput(m.scratch[:0], e)
	it := hashedAuditEntry{e, xxh64(m.scratch)}
	m.audit.programOrPeopleTree(e.Action).Set(it)
	m.audit.sum += it.hash
	return nil
}
