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

	lastChangeID string
	hash         uint64
}

var namespaceName = regexp.MustCompile(`^[a-z0-9][a-z0-9._-]{0,62}$`)

// applyNamespacePut creates a namespace, or changes its policy.
func (m *Machine) applyNamespacePut(c *Command) Result {
	sp, exists := m.namespaces[c.Namespace]
	if !exists {
		return m.createNamespace(c)
	}

	ns := sp.ns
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

	policy, err := ApplyPatch(ns.Policy, c.Policy)
	switch {
	case err != nil:
		return refuseInvalidField(err)
	case policy == ns.Policy:
		return Result{Outcome: OutcomeNamespaceChanged, Namespace: ns}
	}

	n := *ns
	if policy.Caller != ns.Policy.Caller {
		var ok bool
		if n.FormerCallers, ok = formerCallerRulesAfterChange(sp); !ok {
			return refuseInvalidField(&FieldError{
				"caller",
				"was changed too often: records of " + strconv.Itoa(MaxFormerKeys) +
					" former rules are still kept; change it when the oldest are gone",
			})
		}
		n.CallerEpoch++
		n.CallerInUse = false
	}

	n.Version++
	n.Policy = policy
	n.UpdatedAt = m.now
	n.lastChangeID = c.AttemptId
	m.putNamespace(&n)
	m.addAuditEntry(c, "namespace.change", "version "+strconv.FormatUint(n.Version, 10)+": "+ns.Policy.describeChanges(policy))
	return Result{Outcome: OutcomeNamespaceChanged, Namespace: &n, Changed: true}
}

// createNamespace creates a namespace. Members that the patch does not set are
// those of preset strict.
func (m *Machine) createNamespace(c *Command) Result {
	switch {
	case !namespaceName.MatchString(c.Namespace):
		return refuse(idem.CodeInvalidRequest,
			"namespace: must be 1 to 63 of a-z, 0-9, '.', '_', '-', and begin with a letter or digit")
	case c.ExpectedVersion != 0:
		return refuse(idem.CodeStaleVersion, "the namespace does not exist")
	}
	strict, _ := Preset("strict")
	policy, err := ApplyPatch(strict, c.Policy)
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
	m.addAuditEntry(c, "namespace.create", strict.describeChanges(policy))
	return Result{Outcome: OutcomeNamespaceCreated, Namespace: ns, Changed: true}
}

// applyNamespaceDelete retires a name for ever. With force it also removes the records.
func (m *Machine) applyNamespaceDelete(c *Command) Result {
	sp, ok := m.namespaces[c.Namespace]
	switch {
	case !ok:
		return refuse(idem.CodeNamespaceNotFound, "")
	case sp.ns.Retired && c.AttemptId != "" && c.AttemptId == sp.ns.lastChangeID:
		return Result{Outcome: OutcomeNamespaceDeleted, Namespace: sp.ns}
	case sp.ns.Retired:
		return refuse(idem.CodeNamespaceRetired, "the namespace is deleted")
	case c.Namespace == DefaultNamespace:
		return refuse(idem.CodeInvalidRequest, "namespace: default cannot be deleted")
	case c.ExpectedVersion != 0 && c.ExpectedVersion != sp.ns.Version:
		return refuseStaleNamespaceVersion(c, sp.ns)
	case sp.records > 0 && !c.Force:
		return refuse(idem.CodeNamespaceNotEmpty,
			"the namespace holds "+strconv.FormatInt(sp.records, 10)+" records; force drops them")
	}

	n := *sp.ns
	n.Version++
	n.Retired = true
	n.UpdatedAt = m.now
	n.lastChangeID = c.AttemptId
	m.putNamespace(&n)

	detail := ""
	if sp.records > 0 {
		detail = "forced, with " + strconv.FormatInt(sp.records, 10) + " records"
		m.removeNamespaceRecords(sp)
	}
	m.addAuditEntry(c, "namespace.delete", detail)
	return Result{Outcome: OutcomeNamespaceDeleted, Namespace: &n, Changed: true}
}

// removeNamespaceRecords removes the records of a namespace that is deleted.
func (m *Machine) removeNamespaceRecords(sp *namespaceWithCounts) {
	m.sum -= sp.sum
	m.store.removeNamespace(sp.ns.Name)
	empty := newNamespaceState(sp.ns)
	empty.dirty = sp.dirty
	*sp = *empty
	m.markCountsDirty(sp)
	m.dropUnusedCallerRules(sp)
}

// putNamespace stores ns in place of the namespace with its name.
func (m *Machine) putNamespace(ns *Namespace) {
	m.scratch = appendNamespaceHashInput(m.scratch[:0], ns)
	ns.hash = xxh64(m.scratch)
	m.sum += ns.hash
	sp, ok := m.namespaces[ns.Name]
	if ok {
		m.sum -= sp.ns.hash
		sp.ns = ns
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
func formerCallerRulesAfterChange(sp *namespaceWithCounts) ([]FormerCaller, bool) {
	ns := sp.ns
	if sp.epochs[ns.CallerEpoch] == 0 {
		return ns.FormerCallers, true
	}
	now := FormerCaller{ns.Policy.Caller, ns.CallerEpoch}
	return append([]FormerCaller{now}, ns.FormerCallers...), len(ns.FormerCallers) < MaxFormerKeys
}

// CallerInUseLevel is the feature level from which Namespace.CallerInUse is kept.
const CallerInUseLevel = 3

// markCallerRuleInUse remembers that a guard serves by the empty caller rule, so that a
// middleware beside it leaves that rule alone. c is a reserve that was granted.
func (m *Machine) markCallerRuleInUse(sp *namespaceWithCounts, c *Command) {
	if c.CallerEpoch == 0 || sp.ns.CallerInUse || sp.ns.Policy.Caller != "" || m.Level() < CallerInUseLevel {
		return
	}
	ns := *sp.ns
	ns.CallerInUse = true
	m.putNamespace(&ns)
}

// dropUnusedCallerRules drops the former caller rules that have no records left.
func (m *Machine) dropUnusedCallerRules(sp *namespaceWithCounts) {
	if len(sp.ns.FormerCallers) == 0 {
		return
	}
	var left []FormerCaller
	for _, f := range sp.ns.FormerCallers {
		if sp.epochs[f.Epoch] > 0 {
			left = append(left, f)
		}
	}
	if len(left) == len(sp.ns.FormerCallers) {
		return
	}
	ns := *sp.ns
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

func (ns *namespaceWithCounts) addToCounts(x *removalIndexEntry, n int64) {
	ns.sum += uint64(n) * x.hash
	ns.records += n
	ns.bytes += n * x.size
	ns.count[x.status] += n
	if ns.epochs[x.epoch] += n; ns.epochs[x.epoch] == 0 {
		delete(ns.epochs, x.epoch)
	}
	expires := x.expires
	if x.kept {
		ns.count[keptCount] += n
		expires = 0 // all in one count, because a count for each minute would stay for ever too
	}
	if isCommittedOrFailed(x.status) {
		ns.expiries.add(expires, x.status, n)
	}
}

// saveCounts stores the counts that an entry has changed.
func (ns *namespaceWithCounts) saveCounts(s *recordStore, now Time) {
	name := ns.ns.Name
	b := binary.LittleEndian.AppendUint64(nil, ns.sum)
	b = binary.AppendVarint(b, ns.records)
	b = binary.AppendVarint(b, ns.bytes)
	for _, n := range ns.count {
		b = binary.AppendVarint(b, n)
	}
	for epoch, n := range ns.epochs {
		b = binary.AppendVarint(binary.AppendUvarint(b, uint64(epoch)), n)
	}
	s.bufferEngineChange(append([]byte{kindNamespaceCounts}, name...), b)
	ns.expiries.save(s, name, now)
	ns.dirty = false
}

// loadCounts parses the counts that saveCounts has stored.
func (ns *namespaceWithCounts) loadCounts(b []byte) {
	ns.sum = binary.LittleEndian.Uint64(b)
	d := recordUnpacker{b[8:]}
	ns.records, ns.bytes = d.int(), d.int()
	for i := range ns.count {
		ns.count[i] = d.int()
	}
	for len(d.b) > 0 {
		epoch := uint32(d.uint())
		ns.epochs[epoch] = d.int()
	}
}

func namespaceToProto(ns *Namespace) *fsmpb.Namespace {
	return &fsmpb.Namespace{
		Name: ns.Name, Version: ns.Version, Policy: policyToProto(&ns.Policy), Retired: ns.Retired,
		HorizonUs: int64(ns.Horizon), CreatedAtUs: int64(ns.CreatedAt), UpdatedAtUs: int64(ns.UpdatedAt),
		LastChangeId: ns.lastChangeID, CallerEpoch: ns.CallerEpoch, FormerCallers: formerCallersToProto(ns.FormerCallers),
		HeldSinceUs: int64(ns.HeldSince), HoldReason: ns.HoldReason, CallerInUse: ns.CallerInUse,
	}
}

func namespaceFromProto(p *fsmpb.Namespace) *Namespace {
	return &Namespace{
		Name: p.Name, Version: p.Version, Policy: policyFromProto(p.Policy), Retired: p.Retired,
		Horizon: Time(p.HorizonUs), CreatedAt: Time(p.CreatedAtUs), UpdatedAt: Time(p.UpdatedAtUs),
		lastChangeID: p.LastChangeId, CallerEpoch: p.CallerEpoch, FormerCallers: formerCallersFromProto(p.FormerCallers),
		HeldSince: Time(p.HeldSinceUs), HoldReason: p.HoldReason, CallerInUse: p.CallerInUse,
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
