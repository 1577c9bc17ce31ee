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
	Since   fsm.Time // the replay must begin here or earlier; 0: unknown
	changes map[recordID]Change
}

type recordID struct{ namespace, key string }

// WatchRemovals returns the Removals for the log of a cluster.
func (b *Baseline) WatchRemovals(clusterID string) *Removals {
	since := b.unknownAfter()
	if m := b.reader.Machine(); m.ClusterID() == clusterID {
		since = m.Now()
	}
	return &Removals{Since: since, changes: map[recordID]Change{}}
}

// Before must be called with each entry, and the state that it is applied to.
func (r *Removals) Before(l *raft.Log, m *fsm.Machine) {
	if l.Type != raft.LogCommand {
		return
	}
	e, err := fsm.DecodeEntry(l.Data)
	if err != nil || fsm.Time(e.TimeUs) < r.Since && m.Now() < r.Since {
		return // the replay reports an entry that cannot be decoded
	}
	for i, c := range e.Commands {
		if c.Op == fsmpb.Op_OP_NAMESPACE_DELETE {
			r.note(m, c.Namespace, e.Commands[:i])
		}
	}
}

// note takes the keys of a namespace. earlier has the commands that m has not applied yet.
func (r *Removals) note(m *fsm.Machine, namespace string, earlier []*fsm.Command) {
	m.EachRecord(func(record *fsm.Record) bool {
		if record.Namespace == namespace && max(record.ClaimedAt, record.SettledAt) >= r.Since {
			r.keep(changed(nil, m, nil, record))
		}
		return true
	})
	for _, c := range earlier {
		if c.Op == fsmpb.Op_OP_RESERVE && c.Namespace == namespace && c.Key != "" {
			r.keep(Change{Namespace: namespace, Key: c.Key, Status: "pending", At: idem.Timestamp(m.Now().Std()), Operation: c.Operation, stored: fsm.Pending})
		}
	}
}

func (r *Removals) keep(c Change) { r.changes[recordID{c.Namespace, c.Key}] = r.Merge(c) }

// Merge returns the change to report for a key that may also have a removed record, and forgets
// that record. Work that took effect outweighs any later attempt, and a release outweighs nothing.
func (r *Removals) Merge(c Change) Change {
	id := recordID{c.Namespace, c.Key}
	removed, found := r.changes[id]
	delete(r.changes, id)
	if found && (removed.stored == fsm.Committed || c.stored == fsm.Released) {
		removed.Before = c.Before
		return removed
	}
	return c
}

// Each calls each for the changes that are left, by namespace and key.
func (r *Removals) Each(each func(Change) error) error {
	byName := func(a, b Change) int { return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Key, b.Key)) }
	for _, c := range slices.SortedFunc(maps.Values(r.changes), byName) {
		if err := each(c); err != nil {
			return err
		}
	}
	return nil
}
