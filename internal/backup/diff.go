package backup

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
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
}

// DamagedError says that a file is not a whole backup.
type DamagedError struct {
	Name string
	Err  error
}

func (e *DamagedError) Error() string {
	return fmt.Sprintf("%s is not a backup, or it is damaged: %v", e.Name, e.Err)
}

// Diff calls each for every record that is new or changed in the newer backup. It reads
// both at the same time, because both are sorted by namespace and key.
func Diff(oldName string, older io.Reader, newName string, newer io.Reader, each func(Change) error) error {
	before, err := fsm.NewSnapshotReader(older)
	if err != nil {
		return &DamagedError{oldName, err}
	}
	after, err := fsm.NewSnapshotReader(newer)
	if err != nil {
		return &DamagedError{newName, err}
	}
	switch old, next := before.Machine(), after.Machine(); {
	case slices.Contains(strings.Fields(next.RestoredFrom()), old.ClusterID()): // their indexes cannot be compared
	case old.ClusterID() != next.ClusterID():
		return fmt.Errorf("%s is of cluster %s, %s of cluster %s: compare two of the same, or name last the one that was restored from the other", oldName, old.ClusterID(), newName, next.ClusterID())
	case old.Index() > next.Index():
		return fmt.Errorf("%s is older than %s: name the older one first", newName, oldName)
	}
	old, err := before.Next()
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
		Operation: r.Operation, CorrelationID: r.CorrelationID,
	}
	c.Status, c.Verdict, _ = m.ViewStatus(r, m.Moment())
	if was != nil {
		c.Before, _, _ = before.ViewStatus(was, before.Moment())
	}
	return c
}
