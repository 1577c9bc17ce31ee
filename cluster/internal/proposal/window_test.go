package proposal

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
)

// fillWindow sends copies of a batch that are written and get no response, and returns when each has left.
func fillWindow(w *Window, batch ...*Proposal) (left []time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for began := time.Now(); len(left) < 1000 && w.awaitFreeSlot(ctx); {
		left = append(left, time.Since(began))
		w.add(batch)
		time.AfterFunc(w.syncTime(), w.RecordWritten)
	}
	return left
}

func newForwardWindowAt(distance time.Duration) *Window {
	return NewForwardWindow(func() time.Duration { return distance })
}

func TestTheWindowPacesAndLimitsBatches(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	large := proposalInNamespace("default", 1)
	large.Bytes = maxBytesUnderWay / 4

	for _, tt := range []struct {
		name     string
		distance time.Duration
		batch    []*Proposal
		batches  int
		pause    time.Duration // after the second one
	}{
		{"near nodes", 0, []*Proposal{proposalInNamespace("default", 1)}, 2, 0},
		{"regions, until the first is overdue", 40 * ms, []*Proposal{proposalInNamespace("default", 1)}, 2 + 180/2, 2 * ms},
		{"zones", 2 * ms, []*Proposal{proposalInNamespace("default", 1)}, 2 + 280/3, pausePerCommand},
		{"strong reads", 2 * ms, slices.Repeat([]*Proposal{proposalInNamespace("", 0)}, 10), 2 + 28/3, 3 * ms},
		{"many commands", 40 * ms, slices.Repeat([]*Proposal{proposalInNamespace("default", 32)}, 2), 4, 10 * ms},
		{"many bytes", 40 * ms, []*Proposal{large}, 4, 2 * ms},
		{"many bytes in several calls", 40 * ms, []*Proposal{large, large}, 2, 0},
		{"full batches", 40 * ms, []*Proposal{proposalInNamespace("default", MaxForwardCommands)}, 2, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			want := []time.Duration{0}
			for i := range tt.batches - 1 {
				want = append(want, time.Duration(i)*tt.pause)
			}
			if left := fillWindow(newForwardWindowAt(tt.distance), tt.batch...); !slices.Equal(left, want) {
				t.Errorf("%s: batches left after %v, want %v", tt.name, left, want)
			}
		})
	}
}

func TestTwoResponsesOfTheDefaultLimitPassInOneRoundTrip(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const roundTrip = 70 * time.Millisecond
		commit := commitCmd("order", 1)
		commit.Response = make([]byte, fsm.DefaultMaxResponseBytes)
		window := NewEntryWindow(func() time.Duration { return roundTrip }, func() time.Duration { return 0 })
		left := fillWindow(window, New(t.Context(), []*fsm.Command{commit}))
		if len(left) != 2 || left[1] > roundTrip/2 {
			t.Errorf("the entries left after %v, want two, early in the round trip of %v", left, roundTrip)
		}
	})
}

func TestTheWindowOfEntriesIsLimitedAndWaitsForTheLeadersDisk(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for _, tt := range []struct {
		distance, syncTime, pause time.Duration
		entries                   int
	}{
		{0, 0, 0, 1},
		{100 * ms, 2 * ms, 5 * ms, storage.MaxEntriesUnderWay},
		{50 * ms, 3 * ms, 3 * ms, storage.MaxEntriesUnderWay},
	} {
		synctest.Test(t, func(t *testing.T) {
			var want []time.Duration
			for i := range tt.entries {
				want = append(want, time.Duration(i)*tt.pause)
			}
			w := NewEntryWindow(func() time.Duration { return tt.distance }, func() time.Duration { return tt.syncTime })
			if left := fillWindow(w, proposalInNamespace("default", 1)); !slices.Equal(left, want) || int(w.overlapped.Load()) != tt.entries-1 {
				t.Errorf("%+v: entries left after %v, and %d count as overlapping; want %v, and all but one", tt, left, w.overlapped.Load(), want)
			}
		})
	}
}

// The median of the latest writes says little about this one.
func TestAnEntryLeavesWhenTheWriteOfTheOneBeforeEnds(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for _, write := range []time.Duration{ms, 9 * ms} {
		synctest.Test(t, func(t *testing.T) {
			w, began := NewEntryWindow(func() time.Duration { return 10 * ms }, func() time.Duration { return 4 * ms }), time.Now()
			w.add([]*Proposal{proposalInNamespace("default", 1)})
			time.AfterFunc(write, w.RecordWritten)
			if w.awaitFreeSlot(t.Context()); time.Since(began) != write {
				t.Errorf("after a write of %v, the next entry left at %v, want at once", write, time.Since(began))
			}
		})
	}
}

func TestAnEntryWaitsBrieflyForACommitThatIsDue(t *testing.T) {
	t.Parallel()
	const ms, write = time.Millisecond, 10 * time.Millisecond
	for _, tt := range []struct {
		name                          string
		distance, committed, wantLeft time.Duration
	}{
		{"the reply is due early in the next write", ms, write + ms, write + ms},
		{"that reply is late", ms, time.Second, 2 * write},
		{"the reply is due late in the next write", 5 * ms, write + 5*ms, write},
	} {
		synctest.Test(t, func(t *testing.T) {
			w, began := NewEntryWindow(func() time.Duration { return tt.distance }, func() time.Duration { return write }), time.Now()
			first := w.add([]*Proposal{proposalInNamespace("default", 1)})
			time.AfterFunc(write, w.RecordWritten)
			time.AfterFunc(tt.committed, func() { w.remove(first) })
			if w.awaitFreeSlot(t.Context()); time.Since(began) != tt.wantLeft {
				t.Errorf("%s: the second entry left at %v, want %v", tt.name, time.Since(began), tt.wantLeft)
			}
		})
	}
}

func TestOnlyTheEndOfTheOverdueBatchOpensTheWindow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, batch := newForwardWindowAt(10*time.Millisecond), []*Proposal{proposalInNamespace("default", 1)}
		overdue := w.add(batch)
		time.Sleep(time.Second)
		w.add(batch)
		w.add(batch)
		newest := w.add(batch)

		var opened atomic.Bool
		go func() { w.awaitFreeSlot(t.Context()); opened.Store(true) }()
		for _, ends := range []*batchUnderWay{newest, overdue} {
			w.remove(ends)
			time.Sleep(10 * time.Millisecond)
			if opened.Load() != (ends == overdue) {
				t.Errorf("window is open = %t, want it open only after the overdue batch", opened.Load())
			}
		}
	})
}

func TestABatchFreesItsPlaceInTheWindowWhateverItsOutcome(t *testing.T) {
	t.Parallel()
	for _, outcome := range []Outcome{{Fate: Committed, Decision: &fsm.Decision{}}, {Fate: Rejected}, {Fate: Indeterminate}} {
		synctest.Test(t, func(t *testing.T) {
			sent := 0
			batcher := NewBatcher(Options{MaxCommands: 1, Send: func(context.Context, []*Proposal) Pending {
				sent++
				return func() Outcome { return outcome }
			}})
			go batcher.Run(t.Context(), newForwardWindowAt(0), func([]*Proposal) bool { return false })

			const batches = ForwardsWhenNear + 1
			for range batches {
				batcher.queue.push(New(t.Context(), nil))
				synctest.Wait()
			}
			if sent != batches {
				t.Errorf("batches that end as %v: %d were sent, want all %d", outcome.Fate, sent, batches)
			}
		})
	}
}
