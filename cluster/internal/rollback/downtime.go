package rollback

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/onced/onced/cluster/internal/identity"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/history"
	"github.com/onced/onced/internal/sleep"
	"github.com/onced/onced/internal/timeouts"
)

// When this node's cluster has run, by the wall clock. Only a node with an archive keeps track of it.

const (
	// downtimeAfter is how long a running node may be without a majority before that counts as a pause. It is
	// longer than an election, and shorter than a restore.
	downtimeAfter = time.Minute
	// storeUptimeEvery is how much of an idle time a power cut can turn into a pause.
	storeUptimeEvery = time.Minute
)

// updateUptime changes the uptime. It stores it if store is set, or if more than the time has changed.
func (c *Checker) updateUptime(store bool, change func(history.Uptime) history.Uptime) {
	c.uptimeMu.Lock()
	defer c.uptimeMu.Unlock()
	was := c.uptime.Get()
	r := change(was)
	c.uptime.Set(r)
	if store || r.LastPause() != was.LastPause() || r.Archived != was.Archived || !slices.Equal(r.Outlived, was.Outlived) {
		c.updateIdentityOrWarn(func(id *identity.Identity) { id.Uptime = r })
	}
}

// RecordDowntimeStart begins the pause that this start will end. lastEntry is the log time at which the data ends.
func (c *Checker) RecordDowntimeStart(lastEntry fsm.Time) {
	last := lastEntry - c.id.Get().LogAhead
	c.updateUptime(false, func(r history.Uptime) history.Uptime { return r.BeginPause(last) })
}

// trackUptimeWithQuorum records the times at which the node is with a majority.
func (c *Checker) trackUptimeWithQuorum(ctx context.Context) {
	seen, stored := time.Now(), time.Now()
	for ended := false; !ended; {
		every := time.Second
		if c.uptime.Get().IsPaused() && time.Since(seen) < downtimeAfter {
			every = sleep.FastTick // the first base waits for the end of the pause
		}
		ended = sleep.UntilBoundary(ctx, every)
		if time.Since(seen) >= downtimeAfter { // also if the whole machine was suspended
			c.updateUptime(false, func(r history.Uptime) history.Uptime { return r.BeginPause(0) })
		}
		if c.host.IsCaughtUpWithLeader() && !c.host.IsHalted() {
			seen = time.Now()
			c.recordUptimeNow()
		}
		if ended || time.Since(stored) >= storeUptimeEvery {
			stored = time.Now()
			c.updateUptime(true, func(r history.Uptime) history.Uptime { return r })
		}
	}
}

// recordUptimeNow records that the node is with a majority now, and how far log time is ahead of its clock.
func (c *Checker) recordUptimeNow() {
	now := fsm.TimeOf(c.cfg.Wall())
	c.updateUptime(false, func(r history.Uptime) history.Uptime { return r.RecordRunning(now) })
	logTime, known := c.host.LogTime()
	if !known {
		return
	}
	ahead := logTime - now
	if stored := c.id.Get().LogAhead; ahead.Sub(stored).Abs() > history.ClockSlack/2 {
		c.updateIdentityOrWarn(func(id *identity.Identity) { id.LogAhead = ahead })
	}
}

// askPeersForUptime returns the uptime of the other members that respond.
func (c *Checker) askPeersForUptime(ctx context.Context) []history.Uptime {
	ctx, cancel := context.WithTimeout(ctx, timeouts.Of(startReadTimeout))
	defer cancel()
	self := c.id.Get()
	all := make([]history.Uptime, len(self.Members))
	var asked sync.WaitGroup
	for i, m := range self.Members {
		if m.ID == self.NodeID {
			continue
		}
		asked.Go(func() {
			reply, err := c.host.Network().Handshake(ctx, m.Address)
			if err == nil && reply.ClusterId == self.ClusterID {
				all[i] = uptimeFromProto(reply.Runs)
			}
		})
	}
	asked.Wait()
	return all
}

// UptimeForPeers returns the uptime for the reply to a hello, or nil without an archive. c may be nil.
func (c *Checker) UptimeForPeers() *peerpb.Runs {
	if c == nil || !c.hasArchive() {
		return nil
	}
	return uptimeToProto(c.uptime.Get())
}

func uptimeToProto(r history.Uptime) *peerpb.Runs {
	p := &peerpb.Runs{UntilUs: int64(r.Until), ArchivedUs: int64(r.Archived), Outlived: r.Outlived}
	for _, pause := range r.Pauses {
		p.Pauses = append(p.Pauses, &peerpb.Pause{FromUs: int64(pause.From), ToUs: int64(pause.To)})
	}
	return p
}

func uptimeFromProto(p *peerpb.Runs) history.Uptime {
	r := history.Uptime{Until: fsm.Time(p.GetUntilUs()), Archived: fsm.Time(p.GetArchivedUs()), Outlived: p.GetOutlived()}
	for _, pause := range p.GetPauses() {
		r.Pauses = append(r.Pauses, history.Pause{From: fsm.Time(pause.GetFromUs()), To: fsm.Time(pause.GetToUs())})
	}
	return r
}
