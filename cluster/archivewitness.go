package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/internal/archive"
)

// archivePlace is the name of the archive in identity.Unchecked.
const archivePlace = "archive"

// checkData refuses data that ends before what this node has archived. The archive outlives
// even a snapshot of the whole machine. If it cannot be read, the start goes on, and the node
// halts if its data proves to be old later.
func (a *archiver) checkData(ctx context.Context) error {
	if a == nil {
		return nil
	}
	n := a.node
	self := n.id.get()
	if !self.Initialised || self.ClusterID == "" {
		return nil
	}
	has := self.Progress
	if index, unchecked := self.Unchecked[archivePlace]; unchecked {
		has = min(has, index)
	}
	ctx, cancel := context.WithTimeout(ctx, placeAtStart)
	defer cancel()
	err := a.writer.CheckData(ctx, archive.DataCheck{
		Owner: archive.Owner{ClusterID: self.ClusterID, Instance: self.Instance},
		Has:   has,
		Judge: func(archived uint64) error { return a.judgeData(has, archived) },
	})
	if _, old := errors.AsType[*OldCopyError](err); old {
		return storage.Refusef("%w", err)
	}
	if err == nil {
		return nil
	}
	n.log.Warn("the archive cannot be read: starting without comparing this node's data with it", "error", err)
	// Soon the node has more entries than an old copy had lost, and then only this index shows the loss.
	err = n.id.update(func(id *identity) { id.Unchecked = with(id.Unchecked, archivePlace, has) })
	if err != nil {
		n.log.Warn("cannot note that the archive was not read: after another restart, it may not show that the data was old", "error", err)
	}
	return nil
}

// judgeData is archive.DataCheck.Judge for data that ended at has.
func (a *archiver) judgeData(has, archived uint64) error {
	n := a.node
	if archived == 0 {
		if _, unchecked := n.id.get().Unchecked[archivePlace]; !unchecked {
			return nil
		}
		return n.id.update(func(id *identity) { delete(id.Unchecked, archivePlace) })
	}
	err := n.rememberOld(&OldCopyError{n.cfg.NodeID, archived, has})
	if n.raft.Load() != nil {
		why := fmt.Errorf("the archive could be read only now, and shows that %w. Start the node again: it then says what to do", err)
		n.fsm.stop(&HaltError{ExitCode: ExitRefused, Err: why})
	}
	return err
}
