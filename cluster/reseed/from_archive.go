package reseed

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/internal/apply"
	"github.com/onced/onced/cluster/internal/identity"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/archive/restore"
)

// FromArchive is FromBackup for the state that job reads from an archive. The log is replayed
// before the fence: after it, log time is past the deadline of every reserve.
func (r Seeder) FromArchive(
	ctx context.Context, self identity.Member, job *restore.Job,
) (made NewCluster, got restore.Result, err error) {
	if err := r.checkClockNotBehindData(job.End.Time.Std()); err != nil { // the former cluster got that far, whatever is restored
		return made, got, err
	}
	err = r.populateDataDir(func(draft string) (err error) {
		made, err = r.createClusterData(draft, Outline{Self: self}, func(s *storage.Store) (m *fsm.Machine, err error) {
			m, got, err = rebuildStateFromArchive(ctx, s, job)
			return m, err
		})
		if err == nil {
			err = ctx.Err()
		}
		return err
	})
	return made, got, err
}

// RehearseArchive is Rehearse for an archive. It builds the state in the data directory, and
// removes it again.
func (r Seeder) RehearseArchive(
	ctx context.Context, self identity.Member, job *restore.Job, each RecordVisitor,
) (restore.Result, error) {
	if err := r.checkClockNotBehindData(job.End.Time.Std()); err != nil {
		return restore.Result{}, err
	}
	return r.TryArchive(ctx, job, func(m *fsm.Machine) error {
		m.EachRecord(func(record *fsm.Record) bool {
			each(m, record, r.expiresBeforeNewCluster(m, record))
			return ctx.Err() == nil
		})
		if err := ctx.Err(); err != nil {
			return err
		}
		return r.checkStateAndApproveRestore(m, &Outline{Self: self, Ended: m.RemovedBy(fsm.TimeOf(r.Now))})
	})
}

// TryArchive builds the state that job reads in the data directory, calls inspect with it, and
// removes it again.
func (r Seeder) TryArchive(
	ctx context.Context, job *restore.Job, inspect func(*fsm.Machine) error,
) (got restore.Result, err error) {
	discard := errors.New("the state is not kept")
	err = r.populateDataDir(func(draft string) error {
		return r.withOfflineStore(draft, func(s *storage.Store) error {
			m, result, err := rebuildStateFromArchive(ctx, s, job)
			if err != nil {
				return err
			}
			if err := inspect(m); err != nil {
				return err
			}
			got = result
			return discard
		})
	})
	if errors.Is(err, discard) {
		return got, nil
	}
	return restore.Result{}, err
}

func rebuildStateFromArchive(ctx context.Context, s *storage.Store, job *restore.Job) (*fsm.Machine, restore.Result, error) {
	to := &archiveRestoreTarget{states: s.States}
	got, err := job.Run(ctx, to)
	if err != nil {
		return nil, got, err
	}
	return to.machine, got, nil
}

// archiveRestoreTarget implements restore.Replica. It applies entries by the same code as a running node.
type archiveRestoreTarget struct {
	states  *storage.States
	fsm     *apply.State
	machine *fsm.Machine // of fsm
	halt    *storage.HaltError
}

func (r *archiveRestoreTarget) Install(
	b *archive.Base, write func(dir string) error, check func(*fsm.Machine) error,
) (*fsm.Machine, error) {
	if b.Level > fsm.Level {
		return nil, fmt.Errorf("%w: it is at feature level %d, and this version knows only %d",
			fsm.ErrUnknownFormat, b.Level, fsm.Level)
	}
	m, err := r.states.InstallFiles(b.Format, b.Size(), write, check)
	if err != nil {
		return nil, err
	}
	r.machine, r.halt = m, nil
	r.fsm = apply.New(apply.Options{
		Halt:       func(e *storage.HaltError) { r.halt = e },
		Recovering: true, // the restore itself handles a state hash that differs
	})
	r.fsm.Load(r.states, m)
	return m, nil
}

func (r *archiveRestoreTarget) Apply(l *raft.Log) error {
	switch l.Type {
	case raft.LogCommand:
		r.fsm.Apply(l)
	case raft.LogConfiguration:
		r.fsm.StoreConfiguration(l.Index, raft.Configuration{})
	}
	if r.halt != nil {
		return r.halt
	}
	return nil
}
