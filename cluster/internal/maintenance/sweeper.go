package maintenance

import (
	"context"
	"time"

	"github.com/onced/onced/cluster/internal/apply"
	"github.com/onced/onced/cluster/internal/clock"
	"github.com/onced/onced/cluster/internal/proposal"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/sleep"
)

const (
	SweepEvery          = 500 * time.Millisecond
	stateHashCheckEvery = 10 * time.Second

	sweepTargetDuration  = time.Millisecond      // target for one sweep in the state machine
	minSweepRecords      = 50                    // records in a sweep, however long they take
	sweepPauseFactor     = 4                     // pause after a sweep, as a multiple of its duration
	sweepBusyPauseFactor = 3                     // beside calls, the pause is so many times as long
	sweepSpeedUpAfter    = 20 * time.Second      // a backlog that lasts longer is swept twice as fast
	sweepPausePollEvery  = 10 * time.Millisecond // how often a pause checks what was written meanwhile
)

// SweepHost is what a Sweeper needs of its node.
type SweepHost interface {
	CheckIsEstablishedLeader() error
	ReadAheadFor([]*fsm.Command)
	ProposeOnce(context.Context, []*fsm.Command) proposal.Outcome

	Commands() uint64 // in the entries that this node has proposed
	Writes() uint64   // records that those can have made
	IsAnyDiskLowOnSpace() bool
}

// Sweeper removes expired records through the log, and has the replicas compare their state hashes.
//
// Each sweep takes as many records as the leader removes in about a millisecond (sweepThrottle). It takes at
// least as many as there were commands and imported outcomes since the last, up to fsm.MaxSweep, and a pause
// ends when there are that many. So sweeps keep up with them.
type Sweeper struct {
	Host   SweepHost
	State  *apply.State
	Clock  *clock.Log
	Leases *clock.Lease
}

// sweepThrottle spreads the work on a large backlog, so that calls hardly notice it. It
// sizes each sweep so that, by the speed of the last ones, it fits into its time.
// After each sweep it pauses for a multiple of the sweep's duration. If the backlog
// lasts, first the pauses become shorter, and then the sweeps longer.
type sweepThrottle struct {
	limit       uint32        // records in the next sweep
	time        time.Duration // target for its duration
	pauseFactor time.Duration // the pause after it, as a multiple of its duration
	since       time.Time     // the last change of time or rests

	matched uint64 // the part of SweepHost.Writes that sweeps have made up for
}

func newSweepThrottle(now time.Time) sweepThrottle {
	return sweepThrottle{limit: 4 * minSweepRecords, time: sweepTargetDuration, pauseFactor: sweepPauseFactor, since: now}
}

// adaptToBacklog sizes the next sweep while a backlog remains. each is how long the state machine took for one record.
func (t *sweepThrottle) adaptToBacklog(now time.Time, each time.Duration) {
	if now.Sub(t.since) >= sweepSpeedUpAfter {
		t.since = now
		if t.pauseFactor > 1 {
			t.pauseFactor /= 2
		} else {
			t.time *= 2
		}
	}
	fits := float64(t.time) / float64(max(each, 1))
	fits = (float64(t.limit) + min(fits, fsm.MaxSweep)) / 2 // average, because a single delayed sweep says little
	t.limit = max(minSweepRecords, uint32(fits))
}

// slowDownForCallers goes back to the first pace, and returns how much longer to pause after a sweep
// of this duration.
func (t *sweepThrottle) slowDownForCallers(now time.Time, took time.Duration) time.Duration {
	t.time, t.pauseFactor, t.since = sweepTargetDuration, sweepPauseFactor, now
	return (sweepBusyPauseFactor - 1) * t.pauseFactor * took
}

// nextSweepSize returns the limit of the next sweep, which is large enough for the records written
// since the last, up to fsm.MaxSweep.
func (t *sweepThrottle) nextSweepSize(writes uint64) uint32 {
	return max(t.limit, uint32(min(writes, fsm.MaxSweep)))
}

// Run runs on the leader. It proposes sweeps of the records that are due, checks of the state
// hash, and ticks.
func (s *Sweeper) Run(ctx context.Context) {
	checked := time.Now()
	for !sleep.UntilBoundary(ctx, SweepEvery) {
		if s.Host.CheckIsEstablishedLeader() != nil {
			continue
		}

		throttle := newSweepThrottle(time.Now())
		throttle.matched = s.Host.Writes()
		for s.hasRecordsToSweep() && s.Host.CheckIsEstablishedLeader() == nil && ctx.Err() == nil {
			newWrites := min(s.Host.Writes()-throttle.matched, fsm.MaxSweep)
			throttle.matched += newWrites
			sweep := []*fsm.Command{{Op: fsmpb.Op_OP_SWEEP, Limit: throttle.nextSweepSize(newWrites)}}
			s.Host.ReadAheadFor(sweep)

			began := time.Now()
			o := s.Host.ProposeOnce(ctx, sweep)
			if o.Fate != proposal.Committed || !o.Decision.Results[0].More {
				break // the rest is tried again next time
			}

			took := time.Since(began)
			throttle.adaptToBacklog(time.Now(), s.State.SweepTimePerRecord())
			checked = s.checkStateHashIfDue(ctx, checked)
			s.pauseAfterSweep(ctx, &throttle, took)
		}

		checked = s.checkStateHashIfDue(ctx, checked)
		s.proposeTickAfterExpiry(ctx)
	}
}

// pauseAfterSweep pauses, and for longer if calls come meanwhile. Records that stay a
// little longer only take space, so calls go first unless a disk is low on space.
func (s *Sweeper) pauseAfterSweep(ctx context.Context, p *sweepThrottle, took time.Duration) {
	before := s.Host.Commands()
	s.pauseSweepsUnlessWritesPileUp(ctx, p, p.pauseFactor*took)
	if s.Host.Commands() != before && !s.Host.IsAnyDiskLowOnSpace() {
		s.pauseSweepsUnlessWritesPileUp(ctx, p, p.slowDownForCallers(time.Now(), took))
	}
}

// pauseSweepsUnlessWritesPileUp pauses for d, but only until the records written meanwhile fill a sweep.
// Otherwise a high load would add more than the sweeps can remove.
func (s *Sweeper) pauseSweepsUnlessWritesPileUp(ctx context.Context, p *sweepThrottle, d time.Duration) {
	for end := time.Now().Add(d); d > 0 && ctx.Err() == nil && s.Host.Writes()-p.matched < fsm.MaxSweep; d = time.Until(end) {
		_ = sleep.For(ctx, min(d, sweepPausePollEvery))
	}
}

// proposeTickAfterExpiry adds an entry to a quiet log when a lease or a ttl has ended. People who watch
// events learn only from an entry that a claim has become uncertain, and only an entry
// removes expired responses.
func (s *Sweeper) proposeTickAfterExpiry(ctx context.Context) {
	now, ended := s.Leases.Read(), false
	s.State.Read(func(m *fsm.Machine) {
		ended = m.AnyLapsed(m.Moment().Lease, now) || m.ResponsesDue(s.Clock.EstimateNow(m.Now()))
	})
	if ended {
		s.Host.ProposeOnce(ctx, []*fsm.Command{{Op: fsmpb.Op_OP_TICK}})
	}
}

// checkStateHashIfDue proposes a check of the state hash if the last check was long ago. It returns the
// time of the last check.
func (s *Sweeper) checkStateHashIfDue(ctx context.Context, last time.Time) time.Time {
	now := time.Now()
	if now.Sub(last) < stateHashCheckEvery {
		return last
	}
	s.proposeStateHashCheck(ctx)
	return now
}

func (s *Sweeper) hasRecordsToSweep() (due bool) {
	s.State.Read(func(m *fsm.Machine) {
		t, ok := m.NextDue()
		due = ok && t <= s.Clock.EstimateNow(m.Now())
	})
	return due
}

// proposeStateHashCheck puts the state hash of the last tick into the log, if anything was decided since. A
// replica with another hash then halts.
func (s *Sweeper) proposeStateHashCheck(ctx context.Context) {
	var tick *fsm.Command
	s.State.Read(func(m *fsm.Machine) {
		index, hash := m.LastTick()
		if m.Index() > index {
			tick = &fsm.Command{Op: fsmpb.Op_OP_TICK, CheckIndex: index, CheckHash: hash}
		}
	})
	if tick != nil {
		s.Host.ProposeOnce(ctx, []*fsm.Command{tick})
	}
}
