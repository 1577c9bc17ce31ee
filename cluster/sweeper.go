package cluster

import (
	"context"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

const (
	sweepEvery = 500 * time.Millisecond
	checkEvery = 10 * time.Second

	sweepTime   = time.Millisecond      // target for one sweep in the state machine
	sweepLeast  = 50                    // records in a sweep, however long they take
	sweepRests  = 4                     // pause after a sweep, as a multiple of its duration
	sweepYields = 3                     // beside calls, the pause is so many times as long
	sweepLonger = 20 * time.Second      // a backlog that lasts longer is swept twice as fast
	sweepLooks  = 10 * time.Millisecond // how often a pause looks at what was written meanwhile
)

// sweepPace spreads the work on a large backlog, so that calls hardly notice it. It
// sizes each sweep so that, by the speed of the last ones, it fits into its time.
// After each sweep it pauses for a multiple of the sweep's duration. If the backlog
// lasts, first the pauses become shorter, and then the sweeps longer.
type sweepPace struct {
	limit uint32        // records in the next sweep
	time  time.Duration // target for its duration
	rests time.Duration // the pause after it, as a multiple of its duration
	since time.Time     // the last change of time or rests

	matched uint64 // the part of Node.writes for which sweeps have made room
}

func newSweepPace(now time.Time) sweepPace {
	return sweepPace{limit: 4 * sweepLeast, time: sweepTime, rests: sweepRests, since: now}
}

// more records that the backlog is not empty yet, and how long the state machine
// took for each record.
func (p *sweepPace) more(now time.Time, each time.Duration) {
	if now.Sub(p.since) >= sweepLonger {
		p.since = now
		if p.rests > 1 {
			p.rests /= 2
		} else {
			p.time *= 2
		}
	}
	fits := float64(p.time) / float64(max(each, 1))
	fits = (float64(p.limit) + min(fits, fsm.MaxSweep)) / 2 // average, because a single delayed sweep says little
	p.limit = max(sweepLeast, uint32(fits))
}

// yield goes back to the first pace, and returns how much longer to pause after a sweep
// of this duration.
func (p *sweepPace) yield(now time.Time, took time.Duration) time.Duration {
	p.time, p.rests, p.since = sweepTime, sweepRests, now
	return (sweepYields - 1) * p.rests * took
}

// size returns the limit of the next sweep, which is large enough for the records written
// since the last, up to fsm.MaxSweep.
func (p *sweepPace) size(writes uint64) uint32 {
	return max(p.limit, uint32(min(writes, fsm.MaxSweep)))
}

// mostRecords returns how many records the commands can make: one each, except for
// imports.
func mostRecords(cmds []*fsm.Command) (records uint64) {
	for _, c := range cmds {
		records += uint64(max(1, len(c.Settlements)))
	}
	return records
}

// sweep runs on the leader. It proposes sweeps of what is due, and the checks of
// the state.
func (n *Node) sweep(ctx context.Context) {
	checked := time.Now()
	for !beat(ctx, sweepEvery) {
		if n.leads() != nil {
			continue
		}
		p := newSweepPace(time.Now())
		for p.matched = n.writes.Load(); n.due() && n.leads() == nil && ctx.Err() == nil; {
			since := min(n.writes.Load()-p.matched, fsm.MaxSweep)
			p.matched += since
			sweep := []*fsm.Command{{Op: fsmpb.Op_OP_SWEEP, Limit: p.size(since)}}
			n.readAheadOf(sweep, 0)
			began := time.Now()
			o := n.proposeOnce(ctx, sweep)
			if o.fate != committed || !o.decision.Results[0].More {
				break // the rest is tried again next time
			}
			took := time.Since(began)
			p.more(time.Now(), time.Duration(n.fsm.removal.Load()))
			checked = n.checkDue(ctx, checked)
			n.restAfterSweep(ctx, &p, took)
		}
		checked = n.checkDue(ctx, checked)
		n.tellTime(ctx)
	}
}

// restAfterSweep pauses, and for longer if calls come meanwhile. Records that stay a
// little longer only take room, so calls go first unless room is needed.
func (n *Node) restAfterSweep(ctx context.Context, p *sweepPace, took time.Duration) {
	before := n.commands.Load()
	n.restFromSweeps(ctx, p, p.rests*took)
	if n.commands.Load() != before && !n.roomWanted() {
		n.restFromSweeps(ctx, p, p.yield(time.Now(), took))
	}
}

// restFromSweeps pauses for d, but only until the records written meanwhile fill a sweep.
// Otherwise a high load would add more than the sweeps can remove.
func (n *Node) restFromSweeps(ctx context.Context, p *sweepPace, d time.Duration) {
	for end := time.Now().Add(d); d > 0 && ctx.Err() == nil && n.writes.Load()-p.matched < fsm.MaxSweep; d = time.Until(end) {
		sleep(ctx, min(d, sweepLooks))
	}
}

// tellTime adds an entry to a quiet log when a lease or a ttl has ended. People who watch
// events learn only from an entry that a claim has become uncertain, and only an entry
// removes expired responses.
func (n *Node) tellTime(ctx context.Context) {
	now, ended := n.leases.read(), false
	n.fsm.read(func(m *fsm.Machine) {
		ended = m.AnyLapsed(m.Moment().Lease, now) || m.ResponsesDue(n.clock.estimate(m.Now()))
	})
	if ended {
		n.proposeOnce(ctx, []*fsm.Command{{Op: fsmpb.Op_OP_TICK}})
	}
}

// checkDue checks the state if the last check was long ago. It returns the time of
// the last check.
func (n *Node) checkDue(ctx context.Context, last time.Time) time.Time {
	now := time.Now()
	if now.Sub(last) < checkEvery {
		return last
	}
	n.checkState(ctx)
	return now
}

// due reports whether a record is due to be swept.
func (n *Node) due() (due bool) {
	n.fsm.read(func(m *fsm.Machine) {
		t, ok := m.NextDue()
		due = ok && t <= n.clock.estimate(m.Now())
	})
	return due
}

// checkState logs the state hash of the last tick, if anything was decided since. A
// replica with another hash then halts.
func (n *Node) checkState(ctx context.Context) {
	var tick *fsm.Command
	n.fsm.read(func(m *fsm.Machine) {
		index, hash := m.LastTick()
		if m.Index() > index {
			tick = &fsm.Command{Op: fsmpb.Op_OP_TICK, CheckIndex: index, CheckHash: hash}
		}
	})
	if tick != nil {
		n.proposeOnce(ctx, []*fsm.Command{tick})
	}
}
