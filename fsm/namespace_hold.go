package fsm

import (
	"fmt"
	"strings"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// While a namespace is held, a key without a record counts as one that has run
// (docs/reference/semantics.md, section 13). A restored cluster has forgotten what was
// decided after the backup. A cluster that takes over from another system does not
// know yet what that system did.

// Held reports whether ns is held: keys without a record are not granted.
func (ns *Namespace) Held() bool { return ns.HeldSince != 0 }

// applyNamespaceHoldOrOpen starts or ends a hold.
func (m *Machine) applyNamespaceHoldOrOpen(c *Command) Result {
	nsc, refused := m.findLiveNamespace(c.Namespace)
	if nsc == nil {
		return refused
	}
	hold := c.Op == fsmpb.Op_OP_NAMESPACE_HOLD
	switch {
	case hold == nsc.ns.Held():
		return Result{Outcome: OutcomeNamespaceChanged, Namespace: nsc.ns}
	case c.ExpectedVersion != 0 && c.ExpectedVersion != nsc.ns.Version:
		return refuseStaleNamespaceVersion(c, nsc.ns)
	}
	n := *nsc.ns
	if hold {
		n.startHold(m.now, strings.Clone(c.Reason))
		m.addAuditEntry(c, "namespace.hold", "")
	} else {
		n.liftHold(m.now)
		m.addAuditEntry(c, "namespace.open", "held since "+idem.Timestamp(nsc.ns.HeldSince.Std()))
	}
	n.lastChangeID = c.AttemptId
	m.putNamespace(&n)
	return Result{Outcome: OutcomeNamespaceChanged, Namespace: &n, Changed: true}
}

func (ns *Namespace) startHold(now Time, reason string) {
	ns.Version++
	ns.UpdatedAt, ns.HeldSince, ns.HoldReason = now, max(now, 1), reason
}

func (ns *Namespace) liftHold(now Time) {
	ns.Version++
	ns.UpdatedAt, ns.HeldSince, ns.HoldReason = now, 0, ""
}

// holdNewNamespacesFor is how long after a restore a new namespace counts as one that may have
// been lost. Its callers are refused until somebody creates it again.
const holdNewNamespacesFor = 24 * time.Hour

// newNamespaceMayPredateRestore reports whether a namespace that is created now may have existed before
// the restore. It stays true while other namespaces are still held since then.
func (m *Machine) newNamespaceMayPredateRestore() (yes bool) {
	if m.restoredAt != 0 && m.now < m.restoredAt.Add(holdNewNamespacesFor) {
		return true
	}
	m.sortedNamespaces.Scan(func(ns *Namespace) bool {
		yes = ns.Held() && !ns.Retired && ns.HeldSince <= m.restoredAt
		return !yes
	})
	return yes
}

// mayHaveRunBeforeHold reports whether the key may have a history that the state lacks. r is its
// record, or nil. reported is the creation time that its caller has sent, which counts if there
// is no record.
//
// Only a creation time can rule that out: it must be later than the start of the
// hold by more than birthLead. Under onExpired rerun creation times are not
// limited, so none is proof. With the default birthLead, none counts either: the
// namespace may be moving to another cluster, which would run the key too.
func (m *Machine) mayHaveRunBeforeHold(ns *Namespace, key string, r *Record, reported int64) bool {
	if !ns.Held() {
		return false
	}
	if ns.Policy.BirthLead == maxBirthLead && m.Level() >= fullHoldLevel {
		return true
	}
	if r != nil {
		reported = int64(r.KeyBorn)
	}
	born, ok := m.keyCreationTime(key, Time(reported))
	lead := ns.Policy.BirthLead
	since := max(ns.HeldSince, m.restoredAt)
	return !ok || ns.Policy.RerunOnExpired || born <= since.Add(lead) || born > m.now.Add(lead)
}

// mayHaveExpiredSinceBackup reports whether r can no longer be relied on: the former cluster may
// have removed it and granted its key anew.
func (m *Machine) mayHaveExpiredSinceBackup(ns *Namespace, r *Record) bool {
	return r.Status != Pending && m.isPastRetention(ns, r) && m.mayHaveRunBeforeHold(ns, r.Key, r, 0)
}

// mayHaveBeenReleasedSinceBackup reports whether the claim of r may have been released since the
// backup, and its key may have run after that. Then its attempt must not resume.
func (m *Machine) mayHaveBeenReleasedSinceBackup(ns *Namespace, r *Record) bool {
	return ns.Held() && r.ClaimedAt <= m.restoredAt
}

// mayHaveBeenTakenOverSinceBackup reports whether another caller may have taken over the claim
// of r since the backup, without the holder knowing. Then the holder must not go on.
func (m *Machine) mayHaveBeenTakenOverSinceBackup(ns *Namespace, r *Record) bool {
	return r.RerunOnLeaseExpiry && m.mayHaveBeenReleasedSinceBackup(ns, r)
}

// refuseHeldNamespace refuses a key that would be granted if the namespace were not held.
func refuseHeldNamespace(ns *Namespace, r *Record) Result {
	why := ""
	if ns.HoldReason != "" {
		why = " (" + ns.HoldReason + ")"
	}
	return refuseWithRecord(idem.CodeHeld, "the namespace is held since "+idem.Timestamp(ns.HeldSince.Std())+why+
		": this key may have run before, and this cluster cannot tell. Look at what the work did; "+
		"an admin records it with onced import, or lets all keys in again with onced ns open", r)
}

const (
	restoreTokenLead = time.Hour // how far tokens are moved ahead of log time by a restore
	restoreLevel     = 2         // the feature level that a restored state needs
)

// FenceRestore turns a machine that was read from a backup, or from a disk of a
// lost cluster, into the beginning of a new cluster with the id clusterID. It does
// not know what the former cluster decided later, and must not treat those keys as
// new:
//
//   - Log time continues at now, or at its own time if that is later.
//   - Tokens continue an hour ahead of that, above all that were granted since.
//   - Every horizon rises to log time. So keys that carry their creation time, and
//     may have run since, have expired.
//   - With hold, every namespace is held (docs/reference/semantics.md, section 13): keys
//     without a record are not granted. One that is still held keeps its earlier
//     time. Without hold, keys can run twice: use that only for test data.
//
// The nodes of the former cluster are forgotten. The caller must call it once,
// before a node uses the state.
func (m *Machine) FenceRestore(now Time, clusterID string, hold bool) {
	known := idem.Timestamp(m.now.Std())
	m.now = max(m.now, min(now, maxTime))
	m.lastToken = max(m.lastToken, uint64(m.now.Add(restoreTokenLead)))

	from := m.clusterID
	m.restoredFrom, m.clusterID = strings.Trim(from+" "+m.restoredFrom, " "), clusterID
	m.generation, m.restoredAt = m.generation+1, 0
	if !hold {
		m.restoredAt = 1
	}
	m.level = max(m.level, restoreLevel)
	m.forgetAllNodes()

	m.sortedNamespaces.Copy().Scan(func(ns *Namespace) bool {
		if ns.Retired {
			return true
		}
		n := *ns
		n.Horizon = max(n.Horizon, m.now)
		if hold {
			n.holdAfterRestore(m.now, known)
		}
		m.putNamespace(&n)
		return true
	})

	m.addAuditEntry(&Command{}, "restore", fmt.Sprintf("generation %d, from cluster %s as of %s", m.generation, from, known))
	m.commitChangesToEngine()
}

// forgetAllNodes drops all nodes: the new cluster may use their ids.
func (m *Machine) forgetAllNodes() {
	for _, n := range m.nodes {
		m.sum -= n.hash
		m.store.bufferEngineChange(append([]byte{kindNode}, n.Node.Id...), nil)
	}
	m.nodes = nil
}

// HorizonOfNewNamespace returns the lowest horizon that a namespace gets if it is created from now on.
func (m *Machine) HorizonOfNewNamespace() Time {
	if m.generation > 0 && m.restoredAt == 0 { // the first decision will set it
		return m.now
	}
	return m.restoredAt
}

// Generation returns a number that rises with each restore or recovery.
func (m *Machine) Generation() uint64 { return m.generation }

// RestoredFrom returns the ids of the clusters that this one was made from, newest
// first, separated by spaces.
func (m *Machine) RestoredFrom() string { return m.restoredFrom }
