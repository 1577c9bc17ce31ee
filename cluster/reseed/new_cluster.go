package reseed

import (
	"cmp"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/internal/apply"
	"github.com/onced/onced/cluster/internal/identity"
	"github.com/onced/onced/cluster/internal/raftlogger"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/history"
)

// Seeder makes a new cluster of one node, from a backup, from an archive, or from a disk
// that is left of a lost majority. No node may run on the data meanwhile. After an error
// the data is unchanged.
//
// raft.Restore is not used: a leader that is cut off at that moment never recovers,
// yet reports that it is ready.
type Seeder struct {
	DataDir string
	// Now is a time that the former cluster has not passed. Keys that may have been
	// decided up to then are not granted again.
	Now time.Time
	// NoHold is the id of the former cluster. If it is set, no namespace is held,
	// and keys may run again. Use it only for test data.
	NoHold  string
	Version string
	Logger  *slog.Logger
	Rand    io.Reader

	Approver Approver // may be nil
	// Forks is asked after the Approver, and may be nil.
	Forks ForkFinder
	// Later is asked last, and may be nil. The new cluster repeats the redactions that it finds, and takes
	// its credentials unless OldTokens is set.
	Later     LaterChangeFinder
	OldTokens bool
}

// NewCluster describes what a Seeder has made.
type NewCluster struct {
	ID     string
	Former string // the id of the former cluster
	NodeID string
	Index  uint64
	Time   time.Time // log time of the last known decision
	// StateHash is the one that the former cluster had at Index.
	StateHash uint64
	Held      []string // the held namespaces; none with NoHold
	// UnknownAfter is Time, or earlier after a fork, or if a namespace was still held from an earlier restore.
	UnknownAfter time.Time

	DiffersAt uint64 // see Survivor
}

// Survivor describes the data on a disk of a lost cluster.
type Survivor struct {
	NodeID, ClusterID string
	Members           []identity.Member // including this node
	Index, Term       uint64            // of the last log entry
	Time              time.Time
	Successor         string // the cluster that has replaced this one, if the node has met it
	// DiffersAt is the index at which the rest of the log shows that the leader had another
	// state; 0: it does not. The leader may have granted keys that this state lacks.
	DiffersAt uint64
	// LastDecision is the index that an archive must reach to have all that this node has. The entries
	// after it decide nothing, and a node that stops last may have some that were never committed.
	LastDecision uint64
}

// FromBackup makes a cluster of self. The data directory must be empty or missing, or
// that of a node that has never started.
func (r Seeder) FromBackup(self identity.Member, backup io.Reader) (made NewCluster, err error) {
	err = r.populateDataDir(func(draft string) (err error) {
		made, err = r.createClusterData(draft, Outline{Self: self}, func(s *storage.Store) (m *fsm.Machine, err error) {
			err = s.States.Install(backup, func(restored *fsm.Machine) { m = restored })
			return m, explainBackupReadError(err)
		})
		return err
	})
	return made, err
}

// populateDataDir is storage.Fill, also for the directory of a node that has never started.
func (r Seeder) populateDataDir(build func(draft string) error) error {
	dir := r.DataDir
	if !identity.HasNeverStarted(dir) {
		return storage.Fill(dir, build)
	}
	return identity.WithDataDirLock(r.DataDir, r.Version, func() error {
		if !identity.HasNeverStarted(dir) { // it started before the lock was taken
			return storage.HoldsNothing(dir)
		}
		return storage.Replace(dir, build)
	})
}

// Survivor describes the data on the disk, and changes nothing.
func (r Seeder) Survivor() (left Survivor, err error) {
	err = identity.WithDataDirLock(r.DataDir, r.Version, func() error {
		return storage.Draft(r.DataDir, func(draft string) (err error) {
			left, err = r.copyDataAndApplyLog(draft, func(*fsm.Machine) error { return nil })
			return err
		})
	})
	return left, err
}

// Backup writes a backup of the data on the disk, and changes nothing.
func (r Seeder) Backup(to io.Writer) error {
	return identity.WithDataDirLock(r.DataDir, r.Version, func() error {
		return storage.Draft(r.DataDir, func(draft string) error {
			_, err := r.copyDataAndApplyLog(draft, func(m *fsm.Machine) error {
				view := m.View()
				defer view.Release()
				_, err := view.WriteTo(to)
				return err
			})
			return err
		})
	})
}

// FromSurvivor makes a cluster of the node that owns the data. gone must have the
// ids of all other members, which must never run again.
func (r Seeder) FromSurvivor(gone []string) (made NewCluster, err error) {
	err = identity.WithDataDirLock(r.DataDir, r.Version, func() error {
		return storage.Replace(r.DataDir, func(draft string) error {
			left, err := r.copyDataAndApplyLog(draft, func(*fsm.Machine) error { return nil })
			if err != nil {
				return err
			}
			self, err := left.checkGoneListsAllOthers(gone)
			if err != nil {
				return err
			}
			if err := storage.ForgetLog(draft); err != nil {
				return err
			}
			made, err = r.createClusterData(draft,
				Outline{Self: self, FromDisk: true, Members: left.Members}, (*storage.Store).OpenState)
			made.DiffersAt = left.DiffersAt
			return err
		})
	})
	return made, err
}

// checkGoneListsAllOthers returns the node itself, if gone names exactly the other members.
func (s Survivor) checkGoneListsAllOthers(gone []string) (self identity.Member, err error) {
	var others []string
	for _, m := range s.Members {
		if m.ID == s.NodeID {
			self = m
		} else {
			others = append(others, m.ID)
		}
	}
	gone = slices.Sorted(slices.Values(gone))
	switch {
	case self.ID == "":
		return self, storage.Refusef("%s is no longer a member of its cluster: recover another node", s.NodeID)
	case len(others) == 0 && s.Successor != "": // it does not start as it is
	case len(others) == 0 && slices.Equal(gone, []string{"none"}): // its data is an old copy
	case len(others) == 0:
		return self, storage.Refusef("%s is the only member of its cluster and needs no recovery: start it. "+
			"If its data is an old copy, give --gone none", s.NodeID)
	case !slices.Equal(others, gone):
		return self, storage.Refusef("the other members are %s, and not %s: "+
			"those that are named must never run again, so name exactly them",
			strings.Join(others, ","), strings.Join(gone, ","))
	}
	return self, nil
}

// copyDataAndApplyLog copies the data and applies the rest of the log, committed or not: the nodes that
// know which entries were committed are gone. Afterwards it calls the function then with the state
// machine.
func (r Seeder) copyDataAndApplyLog(draft string, then func(*fsm.Machine) error) (survivor Survivor, err error) {
	id, err := identity.ReadFile(filepath.Join(r.DataDir, identity.FileName))
	if refusal := storage.RefuseIfForbidden(err); refusal != nil {
		return survivor, refusal
	}
	if err != nil {
		return survivor, storage.Refusef("%s is damaged (%w): recover another node", identity.FileName, err)
	}
	if !id.Initialised {
		return survivor, storage.Refusef("%s has never been in a cluster: there is nothing to recover", id.NodeID)
	}

	if err := storage.Copy(r.DataDir, draft); err != nil {
		return survivor, err
	}
	survivor.NodeID, survivor.Successor = id.NodeID, id.Successor
	return survivor, r.withOfflineStore(draft, func(s *storage.Store) error {
		m, err := s.OpenState()
		if err != nil {
			return err
		}
		var halt *storage.HaltError
		machine := apply.New(apply.Options{Halt: func(e *storage.HaltError) { halt = e }, Recovering: true})
		machine.Load(s.States, m)

		var members raft.Configuration
		if marks, err := s.Snapshots.List(); err != nil {
			return err
		} else if len(marks) > 0 {
			survivor.Index, survivor.Term, members = marks[0].Index, marks[0].Term, marks[0].Configuration
		}

		last, err := s.Logs.LastIndex()
		if err != nil {
			return err
		}
		// From the mark on, not from the state's index: that may be past a change of members.
		for i := survivor.Index + 1; i <= last; i++ {
			var l raft.Log
			if err := s.Logs.GetLog(i, &l); err != nil {
				return fmt.Errorf("log entry %d: %w", i, err)
			}
			switch l.Type {
			case raft.LogCommand:
				machine.Apply(&l)
			case raft.LogConfiguration:
				members = raft.DecodeConfiguration(l.Data)
			}
			if halt != nil {
				return halt
			}
			survivor.Index, survivor.Term = l.Index, l.Term
		}

		for _, s := range members.Servers {
			survivor.Members = append(survivor.Members,
				identity.Member{ID: string(s.ID), Address: string(s.Address), Learner: s.Suffrage != raft.Voter})
		}
		slices.SortFunc(survivor.Members, func(a, b identity.Member) int { return cmp.Compare(a.ID, b.ID) })
		survivor.ClusterID, survivor.Time = m.ClusterID(), m.Now().Std()
		survivor.DiffersAt, _, _, _ = m.Diverged()
		survivor.LastDecision = findLastDecision(s.Logs, survivor.Index)
		return then(m)
	})
}

// findLastDecision returns the index of the last entry up to last that may have decided something. That
// includes one that the log no longer has, and the stand-in for the last entry of a snapshot.
func findLastDecision(log raft.LogStore, last uint64) uint64 {
	for index := last; index > 0; index-- {
		var l raft.Log
		if log.GetLog(index, &l) != nil || len(l.Extensions) > 0 || hasDecision(&l) {
			return index
		}
	}
	return 0
}

// housekeepingOps are proposed by the nodes themselves, and let no work run. A node that stops reports its
// count of replays, and that entry may reach the logs of the others without ever being applied or archived.
var housekeepingOps = []fsmpb.Op{fsmpb.Op_OP_TICK, fsmpb.Op_OP_REPLAYS, fsmpb.Op_OP_SWEEP, fsmpb.Op_OP_NODE_INFO}

// hasDecision reports whether an entry has more than housekeeping, or cannot be read.
func hasDecision(l *raft.Log) bool {
	if l.Type != raft.LogCommand {
		return false
	}
	e, err := fsm.DecodeEntry(l.Data)
	return err != nil || IsDecision(e)
}

// IsDecision reports whether an entry has more than housekeeping.
func IsDecision(e *fsm.Entry) bool {
	return slices.ContainsFunc(e.Commands, func(c *fsm.Command) bool {
		return !slices.Contains(housekeepingOps, c.GetOp())
	})
}

// createClusterData creates the data of a new cluster of o.Self in draft, with the state that load
// returns.
func (r Seeder) createClusterData(
	draft string, o Outline, load func(*storage.Store) (*fsm.Machine, error),
) (made NewCluster, err error) {
	self, began := o.Self, time.Now()
	made = NewCluster{ID: identity.RandomHex(r.Rand, 16), NodeID: self.ID}
	id := identity.Identity{
		ClusterID: made.ID, NodeID: self.ID, Instance: identity.RandomHex(r.Rand, 16),
		Initialised: true, Members: []identity.Member{self},
	}
	id.Instances, id.Restored = map[string]string{id.NodeID: id.Instance}, !o.FromDisk

	err = r.withOfflineStore(draft, func(s *storage.Store) error {
		m, err := load(s)
		if err != nil {
			return err
		}
		o.Ended = m.RemovedBy(fsm.TimeOf(r.Now))
		if err := r.checkStateAndApproveRestore(m, &o); err != nil {
			return err
		}

		made.Former, made.Index, made.Time = m.ClusterID(), m.Index(), m.Now().Std()
		made.StateHash = m.StateHash()
		id.Origin.Fork = history.Fork{Index: m.Index(), Time: m.Now(), Made: fsm.TimeOf(began)}
		m.SkipGenerations(fsm.TimeOf(time.Now())) // not r.Now, which may be far ahead
		m.FenceRestore(fsm.TimeOf(r.Now), made.ID, r.NoHold == "")
		id.RestoredFrom, id.FormerMembers = m.RestoredFrom(), o.Members
		id.RaiseFeatureLevel(m.Level(), r.Version)
		id.LogAhead = max(0, m.Now()-fsm.TimeOf(time.Now()))

		if o.later != nil {
			m.RepeatLaterRedactions(o.later)
			if !r.OldTokens {
				m.TakeLaterCredentials(o.later)
			}
		}

		made.UnknownAfter = made.Time
		if !o.forked.IsZero() && o.forked.Before(made.Time) {
			made.UnknownAfter = o.forked
			m.HoldFrom(o.forked)
		}
		if r.NoHold == "" {
			for _, ns := range m.HeldNamespaces() {
				made.Held = append(made.Held, ns.Name)
				if after, ok := ns.UnknownAfter(); ok && after.Before(made.UnknownAfter) {
					made.UnknownAfter = after
				}
			}
		}

		return s.Seed(m.Index(), raft.Configuration{
			Servers: []raft.Server{{ID: raft.ServerID(self.ID), Address: raft.ServerAddress(self.Address)}},
		})
	})

	if err == nil {
		err = identity.WriteFile(filepath.Join(draft, identity.FileName), id)
	}
	return made, err
}

// checkStateCanSeedCluster returns an error if a new cluster must not start with m.
func (r Seeder) checkStateCanSeedCluster(m *fsm.Machine) error {
	switch {
	case m.Level() > fsm.Level:
		return storage.Refusef("the data is at feature level %d, and onced %s knows only %d: use a later version",
			m.Level(), r.Version, fsm.Level)
	case r.NoHold != "" && r.NoHold != m.ClusterID():
		return storage.Refusef("--no-hold %s: the data is of another cluster. "+
			"Keys of real payments would run twice, so name the right one", r.NoHold)
	}
	return r.checkClockNotBehindData(m.Now().Std())
}

// checkClockNotBehindData returns an error if the former cluster has passed r.Now: its log time has reached at.
func (r Seeder) checkClockNotBehindData(at time.Time) error {
	if r.Now.Add(history.ClockSlack).Before(at) {
		return storage.Refusef("the clock of this machine says %s, and the data is of %s: "+
			"set the clock first, "+
			"or give a time with --not-before that is later than every decision of the former cluster. "+
			"If this clock is right, log time has jumped, and that would forget keys: restore a backup file from before the jump",
			r.Now.UTC().Format(time.RFC3339), at.Format(time.RFC3339))
	}
	return nil
}

// withOfflineStore runs f on a data directory that no node uses. Damage that is found in the
// background also ends it.
func (r Seeder) withOfflineStore(dir string, f func(*storage.Store) error) error {
	damage := make(chan error, 1)
	done := make(chan error, 1)
	go func() {
		s, err := storage.Open(storage.Options{
			Dir: dir, Logger: r.Logger, RaftLogger: raftlogger.New(r.Logger),
			StallAfter: time.Hour, // nobody waits for this disk
			OnDamage: func(err error) {
				select {
				case damage <- err:
				default:
				}
				select {}
			},
		})
		if err == nil {
			err = f(s)
			if closed := s.Close(); err == nil {
				err = closed
			}
		}
		done <- err
	}()

	select {
	case err := <-done:
		return err
	case err := <-damage:
		return err
	}
}
