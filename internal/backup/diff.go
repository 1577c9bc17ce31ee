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
}

// UnknownVerdict is the verdict of an attempt that may have run. An import refuses it, so that
// nobody opens the namespace without a look at that key.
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
	return &Baseline{name, reader, first, err}, nil
}

// HasNamespace reports whether the backup has a namespace of that name.
func (b *Baseline) HasNamespace(name string) bool {
	_, has := b.reader.Machine().Namespace(name)
	return has
}

// unknownAfter returns the earliest time from which a restore has left a namespace held, or 0.
func (b *Baseline) unknownAfter() (earliest fsm.Time) {
	for _, ns := range b.reader.Machine().HeldNamespaces() {
		if at, restored := ns.UnknownAfter(); restored && (earliest == 0 || fsm.TimeOf(at) < earliest) {
			earliest = fsm.TimeOf(at)
		}
	}
	return earliest
}

// ComparesWith returns the id of the cluster that knows what the backup lacks: the one that it was
// restored from while a namespace is held for that, and otherwise its own.
func (b *Baseline) ComparesWith() string {
	m := b.reader.Machine()
	if ancestors := strings.Fields(m.RestoredFrom()); len(ancestors) > 0 && b.unknownAfter() != 0 {
		return ancestors[0]
	}
	return m.ClusterID()
}

// Lacks returns the relatives in an archive that have decided what the backup does not know.
func (b *Baseline) Lacks(family history.Clusters) []history.Lack {
	own := clusterOf(b.reader.Machine())
	self := family.Get(own.ID)
	self.Ancestors = own.Ancestors
	return family.Lacks(self, nil)
}

func clusterOf(m *fsm.Machine) history.Cluster {
	return history.Cluster{Birth: history.Birth{ID: m.ClusterID()}, Ancestors: strings.Fields(m.RestoredFrom())}
}

// Diff calls each for every record that is new or changed in the newer backup. It reads
// both at the same time, because both are sorted by namespace and key. So it works only once.
func (b *Baseline) Diff(newName string, newer io.Reader, each func(Change) error) error {
	oldName, before := b.name, b.reader
	after, err := fsm.NewSnapshotReader(newer)
	if err != nil {
		return &DamagedError{newName, err}
	}
	switch old, next := before.Machine(), after.Machine(); {
	case !clusterOf(old).Related(clusterOf(next)):
		return fmt.Errorf("%s is of cluster %s, %s of cluster %s: compare two of the same, or two that were restored from one another or from the same", oldName, old.ClusterID(), newName, next.ClusterID())
	case old.ClusterID() != next.ClusterID(): // their indexes cannot be compared
	case old.Index() > next.Index():
		return fmt.Errorf("%s is older than %s: name the older one first", newName, oldName)
	}
	old, err := b.first, b.err
	for {
		r, err2 := after.Next()
		if errors.Is(err2, io.EOF) {
			return nil
		}
		if err2 != nil {
			return &DamagedError{newName, err2}
		}
		for err == nil && strings.Compare(old.Namespace+"\x00"+old.Key, r.Namespace+"\x00"+r.Key) < 0 {
			old, err = before.Next() // removed since then
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return &DamagedError{oldName, err}
		}
		was := old
		if err != nil || old.Namespace != r.Namespace || old.Key != r.Key {
			was = nil
		} else if unchanged(old, r) {
			continue
		}
		if err := each(changed(before.Machine(), after.Machine(), was, r)); err != nil {
			return err
		}
	}
}

// unchanged reports whether nothing was done with a key. The sweep that keeps a record for ever
// raises its version, but that is no work of a caller or an operator.
func unchanged(old, r *fsm.Record) bool {
	version := old.Version
	if r.Kept && !old.Kept {
		version++
	}
	return old.Token == r.Token && version == r.Version && old.Status == r.Status
}

func changed(before, m *fsm.Machine, was, r *fsm.Record) Change {
	c := Change{
		Namespace: r.Namespace, Key: r.Key, At: idem.Timestamp(max(r.ClaimedAt, r.SettledAt).Std()),
		Operation: r.Operation, CorrelationID: r.CorrelationID, stored: r.Status, errorCode: r.ErrorCode,
	}
	c.Status, c.Verdict, _ = m.ViewStatus(r, m.Moment())
	if was != nil {
		c.Before, _, _ = before.ViewStatus(was, before.Moment())
	}
	return c
}
