package backup

import (
	"cmp"
	"maps"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// Removals collects, during the replay of a log, the keys that changed after a baseline and then
// went with their namespace. The state at the end of the log has no trace of them.
type Removals struct {
	since    fsm.Time
	changes  map[namespacedKey]Change
	policies map[string]lifetimeRules // the last of each removed namespace
}

type namespacedKey struct{ namespace, key string }

// NewRemovals returns the Removals for a replay that begins at DiffPlan.Since or earlier.
func NewRemovals(since fsm.Time) *Removals {
	return &Removals{since: since, changes: map[namespacedKey]Change{}, policies: map[string]lifetimeRules{}}
}

// BeforeEntry must be called with each entry, and the state that it is applied to.
func (r *Removals) BeforeEntry(l *raft.Log, m *fsm.Machine) {
	if l.Type != raft.LogCommand {
		return
	}
	e, err := fsm.DecodeEntry(l.Data)
	if err != nil || fsm.Time(e.TimeUs) < r.since && m.Now() < r.since {
		return // the replay reports an entry that cannot be decoded
	}
	for i, c := range e.Commands {
		if c.Op == fsmpb.Op_OP_NAMESPACE_DELETE {
			r.recordNamespaceDeletion(m, c.Namespace, e.Commands[:i])
		}
	}
}

// recordNamespaceDeletion records the changed keys of a namespace that is being deleted. earlier has
// the commands that m has not applied yet.
func (r *Removals) recordNamespaceDeletion(m *fsm.Machine, namespace string, earlier []*fsm.Command) {
	if _, found := m.Namespace(namespace); !found {
		return
	}
	r.policies[namespace] = lifetimeRulesOf(m, namespace)
	m.EachRecord(func(record *fsm.Record) bool {
		if record.Namespace == namespace && max(record.ClaimedAt, record.SettledAt) >= r.since {
			r.recordChange(newChangeFromRecords(nil, m, nil, record))
		}
		return true
	})
	for _, c := range earlier {
		if c.Op == fsmpb.Op_OP_RESERVE && c.Namespace == namespace && c.Key != "" {
			r.recordChange(Change{
				Namespace: namespace,
				Key:       c.Key,
				Status:    "pending",
				At:        idem.Timestamp(m.Now().Std()),
				Operation: c.Operation,
				stored:    fsm.Pending,
			})
		}
	}
}

func (r *Removals) recordChange(c Change) {
	r.changes[namespacedKey{c.Namespace, c.Key}] = r.mergeWithRemovedChange(c)
}

// compareRemovedKeyLifetime compares the lifetime of a record of the baseline m that may have gone with its namespace.
func (r *Removals) compareRemovedKeyLifetime(m *fsm.Machine, record *fsm.Record, short *ShortLifetimes) {
	id := namespacedKey{record.Namespace, record.Key}
	if c, changed := r.changes[id]; changed {
		c.lifetimeBefore = keyLifetimeOf(m, record)
		r.changes[id] = c
	} else if rules, removed := r.policies[record.Namespace]; removed {
		short.countIfTooShort(record.Key, keyLifetimeOf(m, record), rules.lifetimeOf(record, m.Now()), false)
	}
}

// mergeWithRemovedChange returns the change to report for a key that may also have a removed record, and forgets
// that record. Work that took effect outweighs any later attempt, and a release outweighs nothing.
func (r *Removals) mergeWithRemovedChange(c Change) Change {
	id := namespacedKey{c.Namespace, c.Key}
	removed, found := r.changes[id]
	delete(r.changes, id)
	if found && (removed.stored == fsm.Committed || c.stored == fsm.Released) {
		removed.Before, removed.lifetimeBefore = c.Before, c.lifetimeBefore
		return removed
	}
	return c
}

// forEachUnreportedChange calls report for the changes that are left, by namespace and key.
func (r *Removals) forEachUnreportedChange(report func(Change) error) error {
	byName := func(a, b Change) int { return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Key, b.Key)) }
	for _, c := range slices.SortedFunc(maps.Values(r.changes), byName) {
		if err := report(c); err != nil {
			return err
		}
	}
	return nil
}
