package fsm

import (
	"encoding/binary"
	"regexp"
	"strconv"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// Namespace is one tenant: its name, policy and horizon. It is immutable, like
// Record.
type Namespace struct {
	Name      string
	Version   uint64 // +1 with every change of the policy
	Policy    Policy
	Retired   bool // deleted: the name can never be used again
	Horizon   Time // keys created at or before it have expired for ever; 0: none
	CreatedAt Time
	UpdatedAt Time

	CallerEpoch   uint32         // version of Policy.Caller, from 1
	FormerCallers []FormerCaller // earlier rules that still have records, newest first
	CallerInUse   bool           // a guard has claimed a key under the present rule, which is empty

	HeldSince  Time // keys without a record are not granted; 0: not held
	HoldReason string

	keptFreeBelow string // kept records with a lower key count no bytes towards maxBytes
	ttlRaisedAt   Time   // when Policy.TTL was last raised, from KeepByDefaultLevel on
	lastChangeID  string
	hash          uint64
}

var namespaceName = regexp.MustCompile(`^[a-z0-9][a-z0-9._-]{0,62}$`)

// applyNamespacePut creates a namespace, or changes its policy.
func (m *Machine) applyNamespacePut(c *Command) Result {
	nsc, exists := m.namespaces[c.Namespace]
	if !exists {
		return m.createNamespace(c)
	}

	ns := nsc.ns
	switch {
	case ns.Retired:
		return refuse(idem.CodeNamespaceRetired, "the name is not given out again")
	case c.AttemptId != "" && c.AttemptId == ns.lastChangeID: // a repeat of this call
		outcome := OutcomeNamespaceChanged
		if ns.Version == 1 {
			outcome = OutcomeNamespaceCreated
		}
		return Result{Outcome: outcome, Namespace: ns}
	case c.ExpectedVersion != 0 && c.ExpectedVersion != ns.Version:
		return refuseStaleNamespaceVersion(c, ns)
	}

	policy, err := ApplyPatch(ns.Policy, c.Policy, m.Level())
	switch {
	case err != nil:
		return refuseInvalidField(err)
	case policy == ns.Policy:
		return Result{Outcome: OutcomeNamespaceChanged, Namespace: ns}
	}

	n := *ns
	if policy.Caller != ns.Policy.Caller {
		var ok bool
		if n.FormerCallers, ok = formerCallerRulesAfterChange(nsc); !ok {
			return refuseInvalidField(&FieldError{
				"caller",
				"was changed too often: records of " + strconv.Itoa(MaxFormerKeys) +
					" former rules are still stored; change it when the oldest are gone, or remove kept keys with " +
					"onced ns forget " + ns.Name + " --before DATE",
			})
		}
		n.CallerEpoch++
		n.CallerInUse = false
	}

	if policy.TTL > ns.Policy.TTL && m.Level() >= KeepByDefaultLevel {
		n.ttlRaisedAt = m.now
	}
	n.Version++
	n.Policy = policy
	n.UpdatedAt = m.now
	n.lastChangeID = c.AttemptId
	m.putNamespace(&n)
	m.addAuditEntry(c, "namespace.change", "version "+strconv.FormatUint(n.Version, 10)+": "+ns.Policy.describeChanges(policy, m.Level()))
	return Result{Outcome: OutcomeNamespaceChanged, Namespace: &n, Changed: true}
}

// createNamespace creates a namespace. Members that the patch does not set are
// those of preset strict, or its own values for a new namespace.
func (m *Machine) createNamespace(c *Command) Result {
	switch {
	case !namespaceName.MatchString(c.Namespace):
		return refuse(idem.CodeInvalidRequest,
			"namespace: must be 1 to 63 of a-z, 0-9, '.', '_', '-', and begin with a letter or digit")
	case c.ExpectedVersion != 0:
		return refuse(idem.CodeStaleVersion, "the namespace does not exist")
	}
	strict, _ := Preset("strict")
	defaults := strict.withDefaultsOf(c.Policy)
	policy, err := ApplyPatch(defaults, c.Policy, m.Level())
	if err != nil {
		return refuseInvalidField(err)
	}
	ns := &Namespace{
		Name: c.Namespace, Version: 1, Policy: policy, CallerEpoch: 1,
		CreatedAt: m.now, UpdatedAt: m.now, lastChangeID: c.AttemptId,
		Horizon: m.restoredAt, // the name may have been used after the backup
	}
	if m.newNamespaceMayPredateRestore() {
		ns.HeldSince, ns.HoldReason = m.restoredAt, "made after a restore: it may be one that was lost"
	}
	m.putNamespace(ns)
	m.addAuditEntry(c, "namespace.create", defaults.describeChanges(policy, m.Level()))
	return Result{Outcome: OutcomeNamespaceCreated, Namespace: ns, Changed: true}
}

// applyNamespaceDelete retires a name for ever. With force it also removes the records.
func (m *Machine) applyNamespaceDelete(c *Command) Result {
	nsc, ok := m.namespaces[c.Namespace]
	switch {
	case !ok:
		return refuse(idem.CodeNamespaceNotFound, "")
	case nsc.ns.Retired && c.AttemptId != "" && c.AttemptId == nsc.ns.lastChangeID:
		return Result{Outcome: OutcomeNamespaceDeleted, Namespace: nsc.ns}
	case nsc.ns.Retired:
		return refuse(idem.CodeNamespaceRetired, "the namespace is deleted")
	case c.Namespace == DefaultNamespace:
		return refuse(idem.CodeInvalidRequest, "namespace: default cannot be deleted")
	case c.ExpectedVersion != 0 && c.ExpectedVersion != nsc.ns.Version:
		return refuseStaleNamespaceVersion(c, nsc.ns)
	case nsc.records > 0 && !c.Force:
		return refuse(idem.CodeNamespaceNotEmpty,
			"the namespace holds "+strconv.FormatInt(nsc.records, 10)+" records; force drops them")
	}

	n := *nsc.ns
	n.Version++
	n.Retired = true
	n.UpdatedAt = m.now
	n.lastChangeID = c.AttemptId
	m.putNamespace(&n)

	detail := ""
	if nsc.records > 0 {
		detail = "forced, with " + strconv.FormatInt(nsc.records, 10) + " records"
		m.removeNamespaceRecords(nsc)
	}
	m.addAuditEntry(c, "namespace.delete", detail)
	return Result{Outcome: OutcomeNamespaceDeleted, Namespace: &n, Changed: true}
}

// removeNamespaceRecords removes the records of a namespace that is deleted.
func (m *Machine) removeNamespaceRecords(nsc *namespaceWithCounts) {
	m.sum -= nsc.sum
	m.store.removeNamespace(nsc.ns.Name)
	empty := newNamespaceState(nsc.ns)
	empty.dirty = nsc.dirty
	*nsc = *empty
	m.markCountsDirty(nsc)
	m.dropUnusedCallerRules(nsc)
}

// putNamespace stores ns in place of the namespace with its name.
func (m *Machine) putNamespace(ns *Namespace) {
	m.scratch = appendNamespaceHashInput(m.scratch[:0], ns)
	ns.hash = xxh64(m.scratch)
	m.sum += ns.hash
	nsc, ok := m.namespaces[ns.Name]
	if ok {
		m.sum -= nsc.ns.hash
		nsc.ns = ns
	} else {
		m.namespaces[ns.Name] = newNamespaceState(ns)
	}
	m.sortedNamespaces.Set(ns)
	m.store.bufferEngineChange(append([]byte{kindNamespace}, ns.Name...), mustMarshal(namespaceToProto(ns)))
}

// When the namespace's caller rule changes, the same key of the same caller gets
// another name. Until the records with the former names are gone, a reserve carries
// those names, too.

// MaxFormerKeys limits the former caller rules that a namespace may have records
// of.
const MaxFormerKeys = 4

// FormerCaller is an earlier caller rule that still has records.
type FormerCaller struct {
	Caller string
	Epoch  uint32
}

// formerCallerRulesAfterChange returns the former rules after a change of the caller rule. It
// returns false if there would be too many.
func formerCallerRulesAfterChange(nsc *namespaceWithCounts) ([]FormerCaller, bool) {
	ns := nsc.ns
	if nsc.epochs[ns.CallerEpoch] == 0 {
		return ns.FormerCallers, true
	}
	now := FormerCaller{ns.Policy.Caller, ns.CallerEpoch}
	return append([]FormerCaller{now}, ns.FormerCallers...), len(ns.FormerCallers) < MaxFormerKeys
}

// CallerInUseLevel is the feature level from which Namespace.CallerInUse is kept.
const CallerInUseLevel = 3

// markCallerRuleInUse remembers that a guard serves by the empty caller rule, so that a
// middleware beside it leaves that rule alone. c is a reserve that was granted.
func (m *Machine) markCallerRuleInUse(nsc *namespaceWithCounts, c *Command) {
	if c.CallerEpoch == 0 || nsc.ns.CallerInUse || nsc.ns.Policy.Caller != "" || m.Level() < CallerInUseLevel {
		return
	}
	ns := *nsc.ns
	ns.CallerInUse = true
	m.putNamespace(&ns)
}

// dropUnusedCallerRules drops the former caller rules that have no records left.
func (m *Machine) dropUnusedCallerRules(nsc *namespaceWithCounts) {
	if len(nsc.ns.FormerCallers) == 0 {
		return
	}
	var left []FormerCaller
	for _, f := range nsc.ns.FormerCallers {
		if nsc.epochs[f.Epoch] > 0 {
			left = append(left, f)
		}
	}
	if len(left) == len(nsc.ns.FormerCallers) {
		return
	}
	ns := *nsc.ns
	ns.FormerCallers = left
	m.putNamespace(&ns)
}

// namespaceWithCounts is a namespace with the counts of its records. Unlike the
// Namespace in it, it is changed in place, and never leaves the machine.
type namespaceWithCounts struct {
	ns       *Namespace
	sum      uint64 // of the hashes of its records and fingerprints
	records  int64
	bytes    int64
	count    [6]int64         // by stored status, and at keptCount
	epochs   map[uint32]int64 // by the caller rule that formed the key
	expiries outcomeCountsByExpiry

	dirty bool // the current entry has changed it

	ended   int64  // see countEndedLeases
	endedAt uint64 // the index of the entry that counted it
}

func newNamespaceState(ns *Namespace) *namespaceWithCounts {
	return &namespaceWithCounts{ns: ns, epochs: map[uint32]int64{}}
}

func (nsc *namespaceWithCounts) addToCounts(x *removalIndexEntry, n int64) {
	nsc.sum += uint64(n) * x.hash
	nsc.records += n
	nsc.bytes += n * x.size
	nsc.count[x.status] += n
	if nsc.epochs[x.epoch] += n; nsc.epochs[x.epoch] == 0 {
		delete(nsc.epochs, x.epoch)
	}
	expires := x.expires
	if x.kept {
		nsc.count[keptCount] += n
		expires = 0 // all in one count, because a count for each minute would stay for ever too
	}
	if isCommittedOrFailed(x.status) {
		nsc.expiries.add(expires, x.status, n)
	}
}

// saveCounts stores the counts that an entry has changed.
func (nsc *namespaceWithCounts) saveCounts(s *recordStore, now Time) {
	name := nsc.ns.Name
	b := binary.LittleEndian.AppendUint64(nil, nsc.sum)
	b = binary.AppendVarint(b, nsc.records)
	b = binary.AppendVarint(b, nsc.bytes)
	for _, n := range nsc.count {
		b = binary.AppendVarint(b, n)
	}
	for epoch, n := range nsc.epochs {
		b = binary.AppendVarint(binary.AppendUvarint(b, uint64(epoch)), n)
	}
	s.bufferEngineChange(append([]byte{kindNamespaceCounts}, name...), b)
	nsc.expiries.save(s, name, now)
	nsc.dirty = false
}

// loadCounts parses the counts that saveCounts has stored.
func (nsc *namespaceWithCounts) loadCounts(b []byte) {
	nsc.sum = binary.LittleEndian.Uint64(b)
	d := recordUnpacker{b[8:]}
	nsc.records, nsc.bytes = d.int(), d.int()
	for i := range nsc.count {
		nsc.count[i] = d.int()
	}
	for len(d.b) > 0 {
		epoch := uint32(d.uint())
		nsc.epochs[epoch] = d.int()
	}
}

func namespaceToProto(ns *Namespace) *fsmpb.Namespace {
	return &fsmpb.Namespace{
		Name: ns.Name, Version: ns.Version, Policy: policyToProto(&ns.Policy), Retired: ns.Retired,
		HorizonUs: int64(ns.Horizon), CreatedAtUs: int64(ns.CreatedAt), UpdatedAtUs: int64(ns.UpdatedAt),
		LastChangeId: ns.lastChangeID, CallerEpoch: ns.CallerEpoch, FormerCallers: formerCallersToProto(ns.FormerCallers),
		HeldSinceUs: int64(ns.HeldSince), HoldReason: ns.HoldReason, CallerInUse: ns.CallerInUse,
		KeptFreeBelow: []byte(ns.keptFreeBelow), TtlRaisedAtUs: int64(ns.ttlRaisedAt),
	}
}

func namespaceFromProto(p *fsmpb.Namespace) *Namespace {
	return &Namespace{
		Name: p.Name, Version: p.Version, Policy: policyFromProto(p.Policy), Retired: p.Retired,
		Horizon: Time(p.HorizonUs), CreatedAt: Time(p.CreatedAtUs), UpdatedAt: Time(p.UpdatedAtUs),
		lastChangeID: p.LastChangeId, CallerEpoch: p.CallerEpoch, FormerCallers: formerCallersFromProto(p.FormerCallers),
		HeldSince: Time(p.HeldSinceUs), HoldReason: p.HoldReason, CallerInUse: p.CallerInUse,
		keptFreeBelow: string(p.KeptFreeBelow), ttlRaisedAt: Time(p.TtlRaisedAtUs),
	}
}

func formerCallersToProto(list []FormerCaller) (out []*fsmpb.FormerCaller) {
	for _, f := range list {
		out = append(out, &fsmpb.FormerCaller{Caller: f.Caller, Epoch: f.Epoch})
	}
	return out
}

func formerCallersFromProto(list []*fsmpb.FormerCaller) (out []FormerCaller) {
	for _, f := range list {
		out = append(out, FormerCaller{f.Caller, f.Epoch})
	}
	return out
}
