package cluster

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
)

// startBackgroundWrites settles new keys until stop is called. It returns once the node has noticed.
func (s *simCluster) startBackgroundWrites(n *Node) (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var callers sync.WaitGroup
	for caller := range 4 {
		callers.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				reserveAndCommit(s.t, n, fmt.Sprintf("busy-key-%d-%d", caller, i))
				time.Sleep(10 * time.Millisecond)
			}
		})
	}
	s.waitUntil("the node is busy", n.Busy)
	return func() {
		cancel()
		callers.Wait()
	}
}

func TestReplaysFromDiskAreThrottledOnABusyNode(t *testing.T) {
	t.Parallel()
	const keys, list = 640, 160
	for name, call := range map[string]func(*testing.T, *Node, []*fsm.Command){
		"single calls":  func(t *testing.T, n *Node, cmds []*fsm.Command) { mustProposeUnrefused(t, n, cmds...) },
		"batched calls": func(_ *testing.T, n *Node, cmds []*fsm.Command) { n.ReplayEach(cmds) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withSimCluster(t, func(t *testing.T, s *simCluster) {
				s.commitKeysThenSlowDiskReads(2*keys, 5*time.Millisecond)
				n := s.awaitLeader().node
				storm := func(first int) time.Duration {
					began := time.Now()
					for from := first; from < first+keys; from += list {
						call(t, n, reserveCmdsForKeyRange(from, from+list))
					}
					return time.Since(began)
				}

				alone := storm(0)
				stop := s.startBackgroundWrites(n)
				beside := storm(keys)
				stop()
				if beside < 2*alone || beside > (diskReplayTimeDivisor+1)*alone {
					t.Errorf("duplicates on disk took %v alone and %v beside new keys, want 2 to %v times as long",
						alone, beside, diskReplayTimeDivisor+1)
				}
				s.waitUntil("the node is quiet", func() bool { return !n.Busy() })
			})
		})
	}
}

func TestOnlyListsOfMostlyDiskReplaysAreThrottled(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		cmds  []*fsm.Command
		found int
		want  bool
	}{
		"an old key":         {reserveCmdsForKeyRange(0, 1), 1, true},
		"a new key":          {reserveCmdsForKeyRange(0, 1), 0, false},
		"half of them new":   {reserveCmdsForKeyRange(0, 100), 50, false},
		"a commit with them": {append(reserveCmdsForKeyRange(0, 99), commitCmd("a-claim", 1)), 100, false},
		"no commands":        {nil, 0, false},
	} {
		if got := areMostlyDuplicatesOnDisk(c.cmds, c.found); got != c.want {
			t.Errorf("%s: areMostlyDuplicatesOnDisk = %t, want %t", name, got, c.want)
		}
	}
}

func TestDiskReplayPauseGrowsWithReadTime(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		callers, records, processors int
		read, want                   time.Duration
	}{
		"a few do not wait":             {1, 64, 2, 50 * ms, 0},
		"a long list":                   {1, 64, 2, 100 * ms, 100 * ms},
		"lists that overlap count once": {20, 64, 2, 100 * ms, 100 * ms},
		"one read on many processors":   {1, 1, 16, 400 * ms, 0},
		"many single reads":             {64, 1, 16, 100 * ms, 100 * ms},
		"the longest pause":             {1, 64, 2, time.Minute, maxDiskReplayPause},
	} {
		var pace duplicateDiskReadThrottle
		var last time.Duration
		began := time.Unix(1e9, 0)
		for range c.callers {
			last = pace.nextPause(duplicateDiskReadStats{began, began.Add(c.read), c.records}, c.processors)
		}
		if last != c.want {
			t.Errorf("%s: replays from disk pause for %v, want %v", name, last, c.want)
		}
	}
}
