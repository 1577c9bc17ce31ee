package reseed

import (
	"errors"
	"io"
	"strings"
	"time"

	"github.com/onced/onced/cluster/internal/identity"
	"github.com/onced/onced/cluster/internal/keychoice"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/encryption"
)

// Outline describes what a Seeder is about to do.
type Outline struct {
	Self     identity.Member
	FromDisk bool // a recovery, and no restore

	// Of the former cluster, as far as the data knows it.
	ClusterID   string
	Ancestors   []string
	Members     []identity.Member
	APIs        map[string]string // the base URL of each node, by its id
	Index       uint64
	Level       uint32 // its feature level
	Time        time.Time
	Credentials *fsm.Credentials

	EncryptionKey encryption.ID   // the current one; 0: encryption is off
	NeededKeys    []encryption.ID // by the new cluster

	Continues time.Time // log time of the new cluster
	Ended     int64     // records whose retention ends between Time and Continues

	forked time.Time         // see ForkFinder
	later  *fsm.LaterChanges // see LaterChangeFinder
}

// Approver can refuse a restore or a recovery before anything is changed.
type Approver interface{ Approve(Outline) error }

// ForkFinder knows the relatives of the data that a Seeder starts from.
type ForkFinder interface {
	// Forked returns the time from which other clusters have decided what the data lacks, or zero.
	Forked(Outline) time.Time
}

// LaterChangeFinder knows the log after the data that a Seeder starts from.
type LaterChangeFinder interface {
	// LaterChanges returns what that log has changed since m, or nil if no later entry is known.
	LaterChanges(m *fsm.Machine) (*fsm.LaterChanges, error)
}

// checkStateAndApproveRestore returns an error if a new cluster must not start with m. It adds to o what m
// knows.
func (r Seeder) checkStateAndApproveRestore(m *fsm.Machine, o *Outline) (err error) {
	if err := r.checkStateCanSeedCluster(m); err != nil {
		return err
	}

	o.ClusterID, o.Ancestors, o.Index = m.ClusterID(), strings.Fields(m.RestoredFrom()), m.Index()
	o.Time, o.Continues = m.Now().Std(), max(m.Now(), fsm.TimeOf(r.Now)).Std()
	o.APIs = map[string]string{}
	for _, n := range m.Nodes() {
		o.APIs[n.Node.Id] = n.Node.HttpAddress
		if !o.FromDisk && n.Wish != fsmpb.NodeWish_NODE_WISH_OUT && n.Node.PeerAddress != "" {
			o.Members = append(o.Members, identity.Member{
				ID: n.Node.Id, Address: n.Node.PeerAddress, Learner: n.Wish == fsmpb.NodeWish_NODE_WISH_LEARNER,
			})
		}
	}

	o.Credentials = m.Credentials()
	o.Level, o.EncryptionKey = m.Level(), encryption.ID(m.CurrentEncryptionKey())
	for _, k := range m.EncryptionKeys(fsm.TimeOf(o.Continues)) {
		o.NeededKeys = append(o.NeededKeys, encryption.ID(k.ID))
	}

	if r.Approver != nil {
		if err := r.Approver.Approve(*o); err != nil {
			return err
		}
	}
	if r.Forks != nil {
		o.forked = r.Forks.Forked(*o)
	}
	if r.Later != nil {
		o.later, err = r.Later.LaterChanges(m)
	}
	return err
}

// RecordVisitor is called for every record of a rehearsal. ended means that its retention
// ends before the new cluster begins.
type RecordVisitor = func(m *fsm.Machine, record *fsm.Record, ended bool)

// Rehearse makes the checks of FromBackup, and writes nothing.
func (r Seeder) Rehearse(self identity.Member, backup io.Reader, each RecordVisitor) error {
	if err := storage.HoldsNothing(r.DataDir); err != nil && !identity.HasNeverStarted(r.DataDir) {
		return err
	}
	s, err := fsm.NewSnapshotReader(backup)
	if err != nil {
		return explainBackupReadError(err)
	}
	m, o := s.Machine(), Outline{Self: self}
	for {
		record, err := s.Next()
		if errors.Is(err, io.EOF) {
			return r.checkStateAndApproveRestore(m, &o)
		}
		if err != nil {
			return explainBackupReadError(err)
		}
		ended := r.expiresBeforeNewCluster(m, record)
		if ended {
			o.Ended++
		}
		each(m, record, ended)
	}
}

// expiresBeforeNewCluster reports whether the retention of a record of m ends before the new cluster
// begins, which then removes it.
func (r Seeder) expiresBeforeNewCluster(m *fsm.Machine, record *fsm.Record) bool {
	ns, ok := m.Namespace(record.Namespace)
	if !ok || ns.Keeps(record) {
		return false
	}
	until := ns.RetainedUntil(record, m.Level())
	return m.Now() < until && until <= fsm.TimeOf(r.Now)
}

// explainBackupReadError says what to do about an error from reading a backup.
func explainBackupReadError(err error) error {
	switch {
	case errors.Is(err, fsm.ErrUnknownFormat):
		return storage.Refusef("the backup was made by a later version of onced, restore it with that one: %w", err)
	case errors.Is(err, fsm.ErrDamaged):
		return storage.Refusef("the backup is damaged, use another: %w", err)
	}
	return err
}

// FirstEncryptionKey returns the key that the new cluster makes current if its node starts with these
// keys in its file, or 0 if it keeps what its data has.
func (o Outline) FirstEncryptionKey(inFile []encryption.ID) encryption.ID {
	needed := make([]fsm.EncryptionKey, len(o.NeededKeys))
	for i, id := range o.NeededKeys {
		needed[i].ID = uint64(id)
	}
	return keychoice.OfNewCluster(inFile, o.EncryptionKey, needed, o.Level, !o.FromDisk)
}
