package maintenance

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/fsm"
)

// However fast records become due, the backlog stays limited. A backlog that
// appears at once is removed in small steps with long pauses.
func TestSweepsKeepTheExpiryBacklogBounded(t *testing.T) {
	t.Parallel()
	const each = 4 * time.Microsecond
	for _, perSecond := range []int{0, 1_000, 20_000, 50_000} {
		var began time.Time
		now := began
		p := newSweepThrottle(now)
		due, worst := 1_000_000, 0
		for now.Sub(began) < 10*time.Minute && due > 0 {
			took := 10*time.Millisecond + time.Duration(p.limit)*each // the log, and applying it
			due = max(0, due-int(p.limit))
			took += p.pauseFactor * took
			now = now.Add(took)
			due += int(time.Duration(perSecond) * took / time.Second)
			p.adaptToBacklog(now, each)
			worst = max(worst, due)
		}
		if due > int(p.limit) || worst > 6_000_000 {
			t.Errorf("%d records due a second: backlog %d after %v, peak %d; want it swept, and a peak of 6 million at most",
				perSecond, due, now.Sub(began), worst)
		}
		if perSecond == 0 && p.time > 4*sweepTargetDuration {
			t.Errorf("a million records due at once: a sweep takes %v, want at most %v", p.time, 4*sweepTargetDuration)
		}
		if p.limit > fsm.MaxSweep {
			t.Errorf("a sweep has %d records, want at most %d", p.limit, fsm.MaxSweep)
		}
	}
}

// A sweep has as many records as fit into its time: fewer on a slow host. A single
// delayed sweep does not stop the next ones.
func TestSweepsAreSizedToTheirTimeBudget(t *testing.T) {
	t.Parallel()
	p := newSweepThrottle(time.Time{})
	for _, c := range []struct {
		each time.Duration
		want uint32
	}{{2 * time.Microsecond, 500}, {10 * time.Microsecond, 100}, {time.Second, minSweepRecords}, {0, fsm.MaxSweep}} {
		for range 20 {
			p.adaptToBacklog(time.Time{}, c.each)
		}
		if p.limit < c.want-1 || p.limit > c.want+1 {
			t.Errorf("%v a record: sweeps of %d, want %d", c.each, p.limit, c.want)
		}
	}
}

func TestSweepsGrowWithTheWriteRate(t *testing.T) {
	t.Parallel()
	p := newSweepThrottle(time.Time{})
	for commands, want := range map[uint64]uint32{0: p.limit, 3000: 3000, 1 << 32: fsm.MaxSweep} {
		if got := p.nextSweepSize(commands); got != want {
			t.Errorf("after %d commands: a sweep of %d, want %d", commands, got, want)
		}
	}
}

// countingSweepHost is what the pause of a Sweeper asks of its node.
type countingSweepHost struct {
	SweepHost
	commands, writes atomic.Uint64
	lowOnSpace       bool
}

func (h *countingSweepHost) Commands() uint64          { return h.commands.Load() }
func (h *countingSweepHost) Writes() uint64            { return h.writes.Load() }
func (h *countingSweepHost) IsAnyDiskLowOnSpace() bool { return h.lowOnSpace }

func TestSweepsYieldToCallsUnlessADiskIsLowOnSpace(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		host := &countingSweepHost{}
		const took = 250 * time.Millisecond
		rest := func(calls uint64) time.Duration {
			p := sweepThrottle{time: 4 * sweepTargetDuration, pauseFactor: 1} // after a long backlog
			began := time.Now()
			time.AfterFunc(took/2, func() { host.commands.Add(calls) })
			(&Sweeper{Host: host}).pauseAfterSweep(t.Context(), &p, took)
			return time.Since(began)
		}

		if got := rest(0); got != took {
			t.Errorf("pause after a sweep on an idle node = %v, want %v", got, took)
		}
		if got := rest(1); got != 9*took {
			t.Errorf("pause after a sweep while a call arrives = %v, want %v", got, 9*took)
		}

		host.lowOnSpace = true
		if got := rest(1); got != took {
			t.Errorf("pause after a sweep while a disk is low on space = %v, want %v", got, took)
		}
	})
}

// With whole pauses, sweeps of fsm.MaxSweep would fall behind a high load for ever.
func TestSweepsDoNotPauseWhileWritesOutrunThem(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		host := &countingSweepHost{}
		p := newSweepThrottle(time.Now())
		began := time.Now()
		time.AfterFunc(time.Second, func() { host.writes.Add(fsm.MaxSweep - 1) })
		time.AfterFunc(2*time.Second, func() { host.writes.Add(1) })
		(&Sweeper{Host: host}).pauseAfterSweep(t.Context(), &p, time.Minute)
		if got := time.Since(began); got < 2*time.Second || got > 2*time.Second+sweepPausePollEvery {
			t.Errorf("pause after a sweep = %v, want it to end at 2s, when there were enough writes for a full sweep",
				got)
		}
	})
}
