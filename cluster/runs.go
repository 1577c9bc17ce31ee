package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/history"
)

// When this node's cluster has run, by the wall clock. Only a node with an archive keeps track of it.

const (
	// pauseAfter is how long a running node may be without a majority before that counts as a pause. It is
	// longer than an election, and shorter than a restore.
	pauseAfter = time.Minute
	// storeRunsEvery is how much of an idle time a power cut can turn into a pause.
	storeRunsEvery = time.Minute
)

// runLog has the runs. The identity has them too, but a full disk must not make the node forget a pause.
type runLog struct {
	posted[history.Runs]
	mu sync.Mutex // orders the changes
}

// noteRuns changes the runs. It stores them if store is set, or if more than the time has changed.
func (n *Node) noteRuns(store bool, change func(history.Runs) history.Runs) {
	n.runs.mu.Lock()
	defer n.runs.mu.Unlock()
	was := n.runs.get()
	r := change(was)
	n.runs.post(r)
	if store || r.Last() != was.Last() || r.Archived != was.Archived || !slices.Equal(r.Outlived, was.Outlived) {
		n.note(func(id *identity) { id.Runs = r })
	}
}

// note changes the identity, for what the node can do without.
func (n *Node) note(change func(*identity)) {
	if err := n.id.update(change); err != nil {
		n.log.Warn("cannot note what the node knows of its archive: the next start may misjudge a restored cluster", "error", err)
	}
}

// openRuns begins the pause that this start will end.
func (n *Node) openRuns() {
	self := n.id.get()
	n.runs.post(self.Runs)
	if n.archiver != nil {
		last := n.lastEntryTime() - self.LogAhead
		n.noteRuns(false, func(r history.Runs) history.Runs { return r.Stopped(last) })
	}
}

// lastEntryTime returns the log time at which the data ends. After a crash, the state is behind the log.
func (n *Node) lastEntryTime() fsm.Time {
	applied := n.fsm.now().Time
	for index := n.progress(); index > n.fsm.index(); index-- {
		var l raft.Log
		if n.archiver.Entry(index, &l) != nil {
			break
		}
		if at, ok := archive.EntryTime(&l); ok {
			return max(applied, at)
		}
	}
	return applied
}

// keepRuns notes the times at which the node is with a majority.
func (n *Node) keepRuns(ctx context.Context) {
	seen, stored := time.Now(), time.Now()
	for ended := false; !ended; {
		every := time.Second
		if n.runs.get().Paused() && time.Since(seen) < pauseAfter {
			every = pulseEvery // the first base waits for the end of the pause
		}
		ended = beat(ctx, every)
		if time.Since(seen) >= pauseAfter { // also if the whole machine was suspended
			n.noteRuns(false, func(r history.Runs) history.Runs { return r.Stopped(0) })
		}
		if n.Leader() != "" && n.caughtUp.Load() && !n.isHalted() {
			seen = time.Now()
			n.noteRunning()
		}
		if ended || time.Since(stored) >= storeRunsEvery {
			stored = time.Now()
			n.noteRuns(true, func(r history.Runs) history.Runs { return r })
		}
	}
}

func (n *Node) noteRunning() {
	now := fsm.TimeOf(n.cfg.Wall())
	n.noteRuns(false, func(r history.Runs) history.Runs { return r.Running(now) })
	if live, _ := n.clock.isLive(); !live {
		return
	}
	ahead := n.clock.estimate(n.fsm.now().Time) - now
	if known := n.id.get().LogAhead; ahead.Sub(known).Abs() > ClockSlack/2 {
		n.note(func(id *identity) { id.LogAhead = ahead })
	}
}

// askRuns returns the runs of the other members that respond.
func (n *Node) askRuns(ctx context.Context) []history.Runs {
	ctx, cancel := context.WithTimeout(ctx, placeAtStart)
	defer cancel()
	self := n.id.get()
	all := make([]history.Runs, len(self.Members))
	var asked sync.WaitGroup
	for i, m := range self.Members {
		if m.ID == self.NodeID {
			continue
		}
		asked.Go(func() {
			reply, err := n.net.Handshake(ctx, m.Address)
			if err == nil && reply.ClusterId == self.ClusterID {
				all[i] = runsOf(reply.Runs)
			}
		})
	}
	asked.Wait()
	return all
}

func runsPB(r history.Runs) *peerpb.Runs {
	p := &peerpb.Runs{UntilUs: int64(r.Until), ArchivedUs: int64(r.Archived), Outlived: r.Outlived}
	for _, pause := range r.Pauses {
		p.Pauses = append(p.Pauses, &peerpb.Pause{FromUs: int64(pause.From), ToUs: int64(pause.To)})
	}
	return p
}

func runsOf(p *peerpb.Runs) history.Runs {
	r := history.Runs{Until: fsm.Time(p.GetUntilUs()), Archived: fsm.Time(p.GetArchivedUs()), Outlived: p.GetOutlived()}
	for _, pause := range p.GetPauses() {
		r.Pauses = append(r.Pauses, history.Pause{From: fsm.Time(pause.GetFromUs()), To: fsm.Time(pause.GetToUs())})
	}
	return r
}
