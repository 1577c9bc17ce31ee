package clock

import (
	"fmt"
	"math/rand"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/lab/nodetest"
)

// fakeClusterClocks drives the clocks of several nodes by one true time. The wall clock of
// each node is wrong by a fixed amount.
type fakeClusterClocks struct {
	now     time.Time
	clocks  []*Log
	offsets []time.Duration
}

func newFakeClusterClocks(offsets ...time.Duration) *fakeClusterClocks {
	w := &fakeClusterClocks{now: time.Date(2026, 11, 30, 12, 0, 0, 0, time.UTC), offsets: offsets}
	w.clocks = make([]*Log, len(offsets))
	for i := range offsets {
		w.resetLogClock(i)
	}
	return w
}

func (f *fakeClusterClocks) trueTime() time.Time { return f.now }

// exchangeWallClocks makes every running node hear the wall clocks of the other running nodes.
func (f *fakeClusterClocks) exchangeWallClocks(up []int) {
	for _, i := range up {
		for _, j := range up {
			if i != j {
				f.clocks[i].RecordPeerWallClock(fmt.Sprint(j), Wall{Shows: fsm.TimeOf(f.now.Add(f.offsets[j]))}, 0)
			}
		}
	}
}

// resetLogClock makes a node forget what it held in memory.
func (f *fakeClusterClocks) resetLogClock(i int) {
	c := NewLog(f.trueTime, func() time.Time { return f.now.Add(f.offsets[i]) }, nil)
	c.SetVoterCount(len(f.offsets))
	f.clocks[i] = c
}

// TestLogTimeStaysAccurateWithOneWrongWallClock runs leaders through elections, restarts and
// stops of all nodes. One wall clock is up to a day wrong, and is sometimes set
// anew. The test compares log time with true time: it never goes back, it never
// runs more than a tenth too fast while some node remembers it, and a stop of all
// nodes is counted in full. Source: docs/reference/semantics.md, section 6; B26, B27.
func TestLogTimeStaysAccurateWithOneWrongWallClock(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for _, wrong := range []time.Duration{0, 24 * time.Hour, -24 * time.Hour} {
		for seed := range nodetest.RaceShortOrLong[int64](1, 20, 20) {
			t.Run(fmt.Sprintf("off=%v/seed=%d", wrong, seed), func(t *testing.T) {
				rng := rand.New(rand.NewSource(seed))
				w := newFakeClusterClocks(0, time.Duration(rng.Intn(100)-50)*time.Millisecond, wrong)
				all := []int{0, 1, 2}
				leader, last, lastTrue := 0, fsm.Time(0), w.now
				outage, onlyTwo := true, false

				for range 5_000 {
					w.now = w.now.Add(time.Duration(rng.ExpFloat64() * float64(time.Second)))
					switch k := rng.Intn(1000); {
					case k < 2: // everything stops for a while
						w.now = w.now.Add(time.Duration(rng.Intn(900)) * time.Second)
						for i := range all {
							w.resetLogClock(i)
						}
						outage = true
					case k < 6:
						i := rng.Intn(3)
						w.resetLogClock(i)
						if i == leader {
							leader = (leader + 1) % 3
						}
					case k < 10:
						leader = rng.Intn(3)
					case k < 20 && wrong != 0: // somebody sets the wrong clock anew
						w.offsets[2] = time.Duration(rng.Int63n(int64(48*time.Hour))) - 24*time.Hour
					}

					onlyTwo = !outage && rng.Intn(50) == 0 // after a stop of all nodes, all are heard
					if onlyTwo {
						w.exchangeWallClocks([]int{leader, (leader + 1) % 3})
					} else {
						w.exchangeWallClocks(all)
					}

					stamp, at, ok := w.clocks[leader].NextTimestamp(last)
					if !ok {
						t.Fatal("no stamp although all wall clocks are known")
					}
					if stamp < last {
						t.Fatalf("log time fell from %d to %d", last, stamp)
					}
					real := w.now.Sub(lastTrue)
					if live, _ := w.clocks[leader].IsAnchored(); live && !outage && stamp.Sub(last) > real+real/10+200*time.Millisecond {
						t.Fatalf("log time advanced by %v in %v of true time, want at most a tenth more",
							stamp.Sub(last), real)
					}

					for _, c := range w.clocks {
						c.AnchorAtAppliedEntry(stamp, at.Add(time.Duration(rng.Intn(20))*time.Millisecond))
					}
					if ahead := stamp.Sub(fsm.TimeOf(w.now)); ahead > time.Second {
						t.Fatalf("log time is %v ahead of true time, want at most 1s", ahead)
					}
					last, lastTrue, outage = stamp, w.now, false
				}

				if behind := fsm.TimeOf(w.now).Sub(last); behind > time.Second {
					t.Fatalf("log time ended %v behind true time, want at most 1s", behind)
				}
			})
		}
	}
}

func TestFirstLogTimestampNeedsAMajorityOfWallClocks(t *testing.T) {
	t.Parallel()
	w := newFakeClusterClocks(0, 0, 0)
	if _, _, ok := w.clocks[0].NextTimestamp(5); ok {
		t.Fatal("the leader made a first timestamp from one wall clock of three, want it to need a majority")
	}
	w.exchangeWallClocks([]int{0, 1})
	stamp, _, ok := w.clocks[0].NextTimestamp(5)
	if !ok || stamp != fsm.TimeOf(w.now) {
		t.Fatalf("first timestamp from two wall clocks = %v, %v, want the lower median", stamp, ok)
	}
	// An old reading no longer counts.
	w.now = w.now.Add(maxWallReadingAge + time.Second)
	if _, _, ok := w.clocks[0].NextTimestamp(5); ok {
		t.Fatal("the leader made a timestamp from an outdated reading of a peer's wall clock")
	}
}

func TestClockCorrectsItsRateByAtMostTenPercent(t *testing.T) {
	t.Parallel()
	w := newFakeClusterClocks(0, 0, 0)
	at := func(start fsm.Time) *Log { // a node that knows only this time
		w.resetLogClock(0)
		w.clocks[0].AnchorAtAppliedEntry(start, w.now)
		return w.clocks[0]
	}

	// Log time is an hour behind the wall clocks: it may catch up only slowly.
	start := fsm.TimeOf(w.now.Add(-time.Hour))
	c := at(start)
	w.now = w.now.Add(10 * time.Second)
	w.exchangeWallClocks([]int{0, 1, 2})
	stamp, _, _ := c.NextTimestamp(start)
	if got := stamp.Sub(start); got != 11*time.Second {
		t.Fatalf("log time that is an hour behind advanced by %v in 10 s, want 11 s", got)
	}

	// An hour ahead: it is slowed by the same share.
	start = fsm.TimeOf(w.now.Add(time.Hour))
	c = at(start)
	w.now = w.now.Add(10 * time.Second)
	w.exchangeWallClocks([]int{0, 1, 2})
	stamp, _, _ = c.NextTimestamp(start)
	if got := stamp.Sub(start); got != 9*time.Second {
		t.Fatalf("log time that is an hour ahead advanced by %v in 10 s, want 9 s", got)
	}

	// Within 0.2 s nothing is corrected.
	start = fsm.TimeOf(w.now.Add(150 * time.Millisecond))
	c = at(start)
	w.now = w.now.Add(10 * time.Second)
	w.exchangeWallClocks([]int{0, 1, 2})
	stamp, _, _ = c.NextTimestamp(start)
	if got := stamp.Sub(start); got != 10*time.Second {
		t.Fatalf("log time that is 150 ms ahead advanced by %v in 10 s, want 10 s", got)
	}
}

func TestLogTimeEstimateFollowsTheLatestKnownTime(t *testing.T) {
	t.Parallel()
	w := newFakeClusterClocks(0)
	c := w.clocks[0]
	if got := c.EstimateNow(7); got != 7 {
		t.Fatalf("estimated log time before any live entry = %d, want the state machine's 7", got)
	}
	c.AnchorAtAppliedEntry(1_000, w.now)
	w.now = w.now.Add(5 * time.Microsecond)
	if got := c.EstimateNow(7); got != 1_005 {
		t.Fatalf("estimated log time 5 µs after an entry at 1000 = %d, want 1005", got)
	}
	c.ObserveLeaderTime(900) // older than the estimate: log time does not go back
	if got := c.EstimateNow(7); got != 1_005 {
		t.Fatalf("estimated log time after an older time from the leader = %d, want 1005", got)
	}
	c.ObserveLeaderTime(2_000)
	if got := c.EstimateNow(7); got != 2_000 {
		t.Fatalf("estimated log time = %d, want the leader's 2000", got)
	}
	if got := c.EstimateNow(3_000); got != 3_000 {
		t.Fatalf("estimated log time = %d, want the state machine's 3000", got)
	}
}

// A node that was paused applies the entries that waited for it, and may lead next.
// Log time must continue from what the node knew before, not from the old entries.
func TestClockIsNotSetBackByOldEntriesAfterAPause(t *testing.T) {
	t.Parallel()
	w := newFakeClusterClocks(0, 0, 0)
	c := w.clocks[0]
	before := fsm.TimeOf(w.now)
	c.AnchorAtAppliedEntry(before, w.now)
	w.now = w.now.Add(5 * time.Second)
	w.exchangeWallClocks([]int{0, 1, 2})
	c.AnchorAtAppliedEntry(before.Add(10*time.Millisecond), w.now)
	if stamp, _, _ := c.NextTimestamp(before); stamp != before.Add(5*time.Second) {
		t.Fatalf("after a pause of 5 s and an old entry, log time advanced by %v, want 5 s", stamp.Sub(before))
	}
}

func TestLeaseTimeFollowsOnlyTheEntriesOfOtherLeaders(t *testing.T) {
	t.Parallel()
	now := time.Unix(0, 0)
	c := NewLease(func() time.Time { return now })

	now = now.Add(time.Hour)
	c.AnchorAtAppliedEntry(2, fsm.LeaseTime(0).Add(time.Minute))
	if got := c.Read().Sub(0); got != time.Minute {
		t.Errorf("lease time of a node that was ahead of its leader = %v, want the leader's 1m0s", got)
	}

	c.SetOwnLeaderTerm(3)
	stamped := c.Read()
	now = now.Add(time.Second)
	c.AnchorAtAppliedEntry(3, stamped)
	if got := c.Read().Sub(stamped); got != time.Second {
		t.Errorf("the leader's own entry took 1s, and lease time has moved by %v", got)
	}
}

func TestLogTimeIsNotGuessedWithoutAnAnchorOrAMajority(t *testing.T) {
	t.Parallel()
	now := time.Unix(1e9, 0)
	c := NewLog(func() time.Time { return now }, func() time.Time { return now.Add(time.Hour) }, nil)
	c.SetVoterCount(3)
	start := fsm.TimeOf(now)
	if got, sure := c.EstimateIfAnchored(start); sure || got != start {
		t.Errorf("estimate without an anchor = %d, sure = %t, want the state's %d, and not sure", got, sure, start)
	}

	c.ObserveLeaderTime(start)
	now = now.Add(time.Minute)
	if stamp, _, ok := c.NextTimestamp(start); !ok || stamp.Sub(start) != time.Minute {
		t.Errorf("with one wall clock of three, log time moved by %v in a minute (ok = %t), want it not steered", stamp.Sub(start), ok)
	}
}

func TestTheResultOfAnOlderEntryDoesNotMoveTheAnchorOfLogTime(t *testing.T) {
	t.Parallel()
	began := time.Unix(1e9, 0)
	now, start := began.Add(2*time.Second), fsm.TimeOf(began)
	c := NewLog(func() time.Time { return now }, func() time.Time { return now.Add(-time.Hour) }, nil)
	c.AnchorAtAppliedEntry(start.Add(900*time.Millisecond), began.Add(time.Second)) // log time is steered down
	want := c.EstimateNow(0)

	c.AnchorAtAppliedEntry(start, began)
	if got := c.EstimateNow(0); got != want {
		t.Errorf("after the late result of an older entry, log time has moved by %v, want it unchanged", got.Sub(want))
	}
}
