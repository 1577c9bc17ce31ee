package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/archive"
)

// archiver joins a node and the writer of its archive. A nil archiver does nothing.
type archiver struct {
	node   *Node
	writer *archive.Writer
	looks  archiveLooks
}

var _ archive.Source = (*archiver)(nil)

// newArchiver returns nil if the node has no archive.
func newArchiver(n *Node) *archiver {
	if n.cfg.Archive == nil {
		return nil
	}
	a := &archiver{node: n}
	a.writer = archive.NewWriter(*n.cfg.Archive, n.cfg.NodeID, n.cfg.DataDir, a, n.log)
	a.writer.Guard(a.admit)
	return a
}

// start must be called once raft runs.
func (a *archiver) start() {
	if a == nil {
		return
	}
	a.node.task(a.writer.Run)
	a.node.task(a.node.keepRuns)
	a.node.task(func(ctx context.Context) {
		for !beat(ctx, time.Second) {
			a.node.SetWarnings("archive", slices.Concat(a.writer.Warnings(), a.lookWarnings(), a.rivalWarnings())...)
		}
	})
}

// finish must be called after raft and the tasks have ended, and before the store closes.
func (a *archiver) finish() {
	if a != nil {
		a.writer.Finish()
	}
}

// held returns the entries after which the archive needs the log, as for members.
func (a *archiver) held() []uint64 {
	if a == nil {
		return nil
	}
	now, atNextStart := a.writer.Archived()
	return []uint64{now, atNextStart}
}

// status returns the archive's part of a pong.
func (a *archiver) status() *peerpb.Archive {
	if a == nil {
		return nil
	}
	s := a.writer.Status()
	p := &peerpb.Archive{Index: s.Index, TimeUs: int64(s.Time), LagUs: s.Lag.Microseconds()}
	if s.Err != nil {
		p.Error = validText(s.Err.Error())
	}
	return p
}

func archiveStatus(p *peerpb.Archive) *idem.ArchiveStatus {
	if p == nil {
		return nil
	}
	s := &idem.ArchiveStatus{Index: p.Index, LagMs: p.LagUs / 1000, Error: p.Error}
	if p.Index > 0 {
		s.Time = idem.Timestamp(fsm.Time(p.TimeUs).Std())
	}
	return s
}

// collectors returns all that the node registers with Config.Metrics.
func (n *Node) collectors() []prometheus.Collector {
	all := []prometheus.Collector{n.collector, n.fsm.events}
	if n.archiver != nil {
		all = append(all, n.archiver.writer)
	}
	return all
}

// Position implements archive.Source.
func (a *archiver) Position() (p archive.Position, ok bool) {
	n := a.node
	diverged := false
	n.fsm.read(func(m *fsm.Machine) {
		p.ClusterID, p.Index, p.Time, p.StateHash = m.ClusterID(), m.Index(), m.Now(), m.StateHash()
		_, _, _, diverged = m.Diverged()
	})
	p.Instance = n.id.get().Instance
	p.Committed = n.raft.Load().AppliedIndex()
	p.Now = n.clock.estimate(p.Time)
	p.Behind = n.Leader() == "" || !n.keepsUp()
	members := n.id.get().Members
	if place := slices.IndexFunc(members, func(m Member) bool { return m.ID == n.cfg.NodeID }); place > 0 {
		p.Turn = float64(place) / float64(len(members))
	}
	return p, p.ClusterID != "" && !diverged && !n.isHalted()
}

// Index implements archive.Source.
func (a *archiver) Index() uint64 { return a.node.fsm.index() }

// Entry implements archive.Source.
func (a *archiver) Entry(index uint64, l *raft.Log) error {
	err := a.node.store.Logs.GetLog(index, l)
	if err == nil && len(l.Extensions) > 0 { // the stand-in for the last entry of a snapshot
		return raft.ErrLogNotFound
	}
	return err
}

// Checkpoint implements archive.Source.
func (a *archiver) Checkpoint() (archive.Checkpoint, error) {
	files, err := a.node.store.States.Files()
	if err != nil {
		return nil, err
	}
	return files, nil
}

// DiskIsTight implements archive.Source.
func (a *archiver) DiskIsTight() bool { return a.node.space().Tight() }
