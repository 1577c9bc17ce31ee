package backup

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/history"
)

// Change is a record that differs between the backups.
type Change struct {
	Namespace     string `json:"namespace"`
	Key           string `json:"key"`
	Before        string `json:"before,omitzero"` // status in the older backup; "": it was not there
	Status        string `json:"status"`
	Verdict       string `json:"verdict,omitzero"` // how an expired key ended
	At            string `json:"at"`               // when it was last claimed, settled, cancelled or freed
	Operation     string `json:"operation,omitzero"`
	CorrelationID string `json:"correlationId,omitzero"`

	stored    fsm.Status
	errorCode string

	lifetime, lifetimeBefore keyLifetime
}

// UnknownVerdict is the verdict of an attempt that may have run. An import refuses it, so that nobody
// opens the namespace without checking that key.
const UnknownVerdict = "unknown"

// ImportRow is a line of a file for onced import --stored.
type ImportRow struct {
	Namespace string `json:"namespace"`
	Key       string `json:"key"`
	Verdict   string `json:"verdict"`
	ErrorCode string `json:"errorCode,omitzero"`
}

// ImportRow returns the line that keeps the key from running in a cluster with the older state.
func (c Change) ImportRow() (row ImportRow, needed bool) {
	row = ImportRow{Namespace: c.Namespace, Key: c.Key}
	switch c.stored {
	case fsm.Committed:
		row.Verdict = "committed"
	case fsm.Failed:
		row.Verdict, row.ErrorCode = "failed", c.errorCode
	case fsm.Cancelled: // it must never start, and an import cannot cancel
		row.Verdict, row.ErrorCode = "failed", "cancelled"
		return row, c.Before != "cancelled"
	case fsm.Pending:
		row.Verdict = UnknownVerdict
		return row, c.Before != "pending" && c.Before != "uncertain" // that cluster asks about it by itself
	}
	return row, row.Verdict != ""
}

// DamagedError says that a file is not a whole backup.
type DamagedError struct {
	Name string
	Err  error
}

func (e *DamagedError) Error() string {
	return fmt.Sprintf("%s is not a backup, or it is damaged: %v", e.Name, e.Err)
}

// Baseline is the backup that another is compared with.
type Baseline struct {
	name   string
	reader *fsm.SnapshotReader
	first  *fsm.Record
	err    error // io.EOF if there is no record

	lifetimes *ShortLifetimes // nil unless WatchLifetimes was called
	newer     *fsm.Machine    // the other state, without its records; nil before the comparison
}

// ReadBaseline reads a backup up to its first record.
func ReadBaseline(name string, r io.Reader) (*Baseline, error) {
	reader, err := fsm.NewSnapshotReader(r)
	if err != nil {
		return nil, &DamagedError{name, err}
	}
	first, err := reader.Next()
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, &DamagedError{name, err}
	}
	return &Baseline{name: name, reader: reader, first: first, err: err}, nil
}

// HasNamespace reports whether the backup has a namespace of that name.
func (b *Baseline) HasNamespace(name string) bool {
	_, has := b.reader.Machine().Namespace(name)
	return has
}

func clusterAncestryOf(m *fsm.Machine) history.Cluster {
	return history.Cluster{
		ClusterCreation: history.ClusterCreation{ID: m.ClusterID()},
		Ancestors:       strings.Fields(m.RestoredFrom()),
	}
}

// Diff calls each for every record that is new or changed in the newer backup. It reads
// both at the same time, because both are sorted by namespace and key. So it works only once.
func (b *Baseline) Diff(newName string, newer io.Reader, each func(Change) error) error {
	return b.diffIncludingDeletedNamespaces(newName, newer, NewRemovals(0), each)
}

// DiffMachine is Diff for the state at the end of a replay. The keys that went with a namespace come last.
func (b *Baseline) DiffMachine(name string, m *fsm.Machine, removed *Removals, each func(Change) error) error {
	view := m.View()
	defer view.Release()
	r, w := io.Pipe()
	written := make(chan struct{})
	go func() {
		defer close(written)
		_, err := view.WriteTo(w)
		w.CloseWithError(err)
	}()
	err := b.diffIncludingDeletedNamespaces(name, r, removed, each)
	_ = r.Close()
	<-written
	return err
}

func (b *Baseline) diffIncludingDeletedNamespaces(
	newName string, newer io.Reader, removed *Removals, each func(Change) error,
) error {
	oldName, before := b.name, b.reader
	after, err := fsm.NewSnapshotReader(newer)
	if err != nil {
		return &DamagedError{newName, err}
	}
	switch old, next := before.Machine(), after.Machine(); {
	case !clusterAncestryOf(old).IsRelatedTo(clusterAncestryOf(next)):
		return fmt.Errorf("%s is of cluster %s, %s of cluster %s: "+
			"compare two of the same, or two that were restored from one another or from the same",
			oldName, old.ClusterID(), newName, next.ClusterID())
	case old.ClusterID() != next.ClusterID(): // their indexes cannot be compared
	case old.Index() > next.Index():
		return fmt.Errorf("%s is older than %s: name the older one first", newName, oldName)
	}
	b.newer = after.Machine()

	report := func(c Change) error {
		if b.lifetimes.watchesNamespace(c.Namespace) {
			_, imported := c.ImportRow()
			b.lifetimes.countIfTooShort(c.Key, c.lifetimeBefore, c.lifetime, imported)
		}
		return each(c)
	}

	old, err := b.first, b.err
	nextOld := func() {
		if b.lifetimes.watchesNamespace(old.Namespace) {
			removed.compareRemovedKeyLifetime(before.Machine(), old, b.lifetimes)
		}
		old, err = before.Next()
	}

	for {
		r, newErr := after.Next()
		if errors.Is(newErr, io.EOF) {
			break
		}
		if newErr != nil {
			return &DamagedError{newName, newErr}
		}

		for err == nil && strings.Compare(old.Namespace+"\x00"+old.Key, r.Namespace+"\x00"+r.Key) < 0 {
			nextOld()
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return &DamagedError{oldName, err}
		}

		was := old
		if err != nil || old.Namespace != r.Namespace || old.Key != r.Key {
			was = nil
		} else if isRecordUnchanged(old, r) {
			if b.lifetimes.watchesNamespace(r.Namespace) { // a later policy also applies to the keys that were there
				b.lifetimes.countIfTooShort(r.Key, keyLifetimeOf(before.Machine(), old), keyLifetimeOf(after.Machine(), r), false)
			}
			continue
		}

		change := newChangeFromRecords(before.Machine(), after.Machine(), was, r)
		if err := report(removed.mergeWithRemovedChange(change)); err != nil {
			return err
		}
	}

	for err == nil && len(removed.policies) > 0 {
		nextOld()
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return &DamagedError{oldName, err}
	}
	return removed.forEachUnreportedChange(report)
}

// isRecordUnchanged reports whether nothing was done with a key. Each sweep that extends a record, or keeps it
// for ever, raises its version, but that is no work of a caller or an operator.
func isRecordUnchanged(old, r *fsm.Record) bool {
	// A key that was forgotten and imported again may differ only in its time.
	if old.Token != r.Token || old.Status != r.Status || old.SettledAt != r.SettledAt {
		return false
	}
	swept := r.Kept && !old.Kept || r.RetainedUntil > old.RetainedUntil
	redacted := !old.Erased && (r.Erased || r.Operation != old.Operation)
	return old.Version == r.Version || swept && !redacted
}

func newChangeFromRecords(before, m *fsm.Machine, was, r *fsm.Record) Change {
	c := Change{
		Namespace: r.Namespace, Key: r.Key, At: idem.Timestamp(max(r.ClaimedAt, r.SettledAt).Std()),
		Operation: r.Operation, CorrelationID: r.CorrelationID, stored: r.Status, errorCode: r.ErrorCode,
		lifetime: keyLifetimeOf(m, r),
	}
	c.Status, c.Verdict, _ = m.ViewStatus(r, m.Moment())
	if was != nil {
		c.Before, _, _ = before.ViewStatus(was, before.Moment())
		c.lifetimeBefore = keyLifetimeOf(before, was)
	}
	return c
}
