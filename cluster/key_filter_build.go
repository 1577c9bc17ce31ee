package cluster

import (
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/sleep"
)

// How a node builds the key filter, which shows without a disk read that a key is new, and what it does until then.

const (
	// staleFilterCheckEvery is how often runKeyFilterRebuilds checks whether the filter for absent keys has
	// become stale, because most of its keys were removed.
	staleFilterCheckEvery = time.Minute
	// minRecordsToLog is the number of records from which runKeyFilterRebuilds says when it is done.
	minRecordsToLog = 100_000
	// filterProgressEvery is how often the first build logs its progress. deploy/rollout.sh reads it.
	filterProgressEvery = 10 * time.Second
	// scanWorkSlice is how long a background scan works between two pauses.
	scanWorkSlice = 100 * time.Millisecond

	// memoryBesideFilters is what a node needs beside its filters.
	memoryBesideFilters = 256 << 20
	// maxRecordsForUsualCache have filters that fit into the usual cache.
	maxRecordsForUsualCache = 4_000_000

	readyCheckFilter = "filter"
)

// runningKeyFilterBuild holds the first build after a start while that runs.
type runningKeyFilterBuild struct{ atomic.Pointer[fsm.Filling] }

// backgroundScanThrottle lets the first build of the key filter and the check of the records leave the
// processor and the disk to callers. While they keep the node busy, it pauses for as long as it has
// worked.
type backgroundScanThrottle struct {
	began time.Time // of the present piece of work
}

// nextPause returns for how long the scan waits before it goes on.
func (t *backgroundScanThrottle) nextPause(now time.Time, busy bool) time.Duration {
	worked := now.Sub(t.began)
	if worked < scanWorkSlice {
		return 0
	}
	var pause time.Duration
	if busy {
		pause = min(worked, 2*scanWorkSlice)
	}
	t.began = now.Add(pause)
	return pause
}

// shouldThrottleKeyFilterBuild reports whether callers gain from a pause. They do not if they wait for the
// build, or for this node to catch up, which is several times faster with the filter.
func (n *Node) shouldThrottleKeyFilterBuild(records int64) bool {
	return n.hasMemoryForTableFilters(records) && n.isCaughtUp() && n.Busy()
}

// tableFiltersFitInMemory reports whether the memory allows the filters of the tables beside the
// node's own, which is being built. Without them each new key costs a disk read.
func tableFiltersFitInMemory(records, memoryLimit int64) bool {
	return records <= maxRecordsForUsualCache || memoryLimit == 0 ||
		memoryBesideFilters+2*storage.FilterBytes*records <= memoryLimit
}

func (n *Node) hasMemoryForTableFilters(records int64) bool {
	if n.cfg.littleMemory {
		return records == 0
	}
	return tableFiltersFitInMemory(records, n.cfg.MemoryLimit)
}

// maxKeyFilterBytes returns the memory for one key filter. A node has two while it builds or receives one,
// and the last third is for the tables' filters and for garbage.
func maxKeyFilterBytes(memoryLimit int64) int {
	if memoryLimit == 0 {
		return math.MaxInt
	}
	return int(min(math.MaxInt, max((memoryLimit-memoryBesideFilters)/3, memoryLimit/32, fsm.MinKeyFilterBytes)))
}

// keyFilterSizeWarnings returns a warning if there are more records than the key filter may cover.
func keyFilterSizeWarnings(records, memoryLimit int64) []idem.Warning {
	covered := int64(maxKeyFilterBytes(memoryLimit))
	if records <= covered {
		return nil
	}
	return []idem.Warning{{
		Kind: "key_filter_outgrown", Summary: "too little memory for its keys",
		Detail: fmt.Sprintf("the node has %d records, and the %d MiB that it may use allow a key filter for %d. "+
			"Duplicates are still recognised, but ever more new keys cost a disk read", records, memoryLimit>>20, covered),
		Remedy: "give the node more memory and restart it (see docs/run/sizing.md#machines), " +
			"or remove old keys with: onced ns forget NAME --before DATE",
	}}
}

// runKeyFilterRebuilds reads the whole state in the background, after the start and whenever
// the filter for absent keys has become stale. It rebuilds the filter from the
// indexes, and then checks the records against the state hash.
func (n *Node) runKeyFilterRebuilds(ctx context.Context) {
	for stale := true; ctx.Err() == nil; stale = n.isKeyFilterStale() {
		if stale {
			f, err := n.buildKeyFilter(ctx)
			if f != nil {
				err = n.verifyRecordsAgainstStateHash(ctx, f)
			}
			if err != nil {
				n.fsm.HaltOnce(n.store.States.Damaged(err))
				return
			}
		}
		_ = sleep.For(ctx, staleFilterCheckEvery)
	}
}

func (n *Node) isKeyFilterStale() (stale bool) {
	n.fsm.Read(func(m *fsm.Machine) { stale = m.FilterIsStale() })
	return stale
}

// buildKeyFilter gives the machine a new filter. It returns the build, whose records are not
// checked yet, or nil if it has not finished.
func (n *Node) buildKeyFilter(ctx context.Context) (*fsm.Filling, error) {
	var (
		m       *fsm.Machine // a snapshot may replace it during the build
		build   *fsm.Filling
		records int64
		first   bool
		began   time.Time
	)
	n.fsm.Update(func(current *fsm.Machine) {
		m = current
		build, records, first, began = m.Fill(), m.RecordCount(), !m.HasFilter(), time.Now()
	})

	stop := func() bool { return ctx.Err() != nil }
	if first {
		defer n.store.States.CacheTableFilters(records, n.hasMemoryForTableFilters(records))()
		n.keyFilterBuild.Store(build)
		defer n.keyFilterBuild.Store(nil)
		defer n.SetWarnings(readyCheckFilter)
		reported, throttle := began, backgroundScanThrottle{began}
		stop = func() bool {
			if pause := throttle.nextPause(time.Now(), n.shouldThrottleKeyFilterBuild(records)); pause > 0 {
				_ = sleep.For(ctx, pause)
			}
			if time.Since(reported) >= filterProgressEvery {
				reported = time.Now()
				n.reportKeyFilterProgress(build)
			}
			return ctx.Err() != nil
		}
	}

	whole, err := build.ReadIndexes(stop)
	if err != nil || !whole {
		return nil, err
	}

	var addLate func()
	n.fsm.Update(func(*fsm.Machine) { addLate = build.TakeLate() })
	addLate()
	n.fsm.Update(func(*fsm.Machine) { m.Filled(build) })

	if records >= minRecordsToLog {
		n.log.Info("the filter for new keys is full", "records", records, "took", time.Since(began).Round(time.Millisecond))
	}
	return build, nil
}

// verifyRecordsAgainstStateHash compares the records of a build with the state hash. Nobody waits for that,
// so it also yields to a node that catches up.
func (n *Node) verifyRecordsAgainstStateHash(ctx context.Context, f *fsm.Filling) error {
	began := time.Now()
	throttle := backgroundScanThrottle{began}
	whole, err := f.CheckRecords(func() bool {
		if pause := throttle.nextPause(time.Now(), n.Busy() || !n.isCaughtUp()); pause > 0 {
			_ = sleep.For(ctx, pause)
		}
		return ctx.Err() != nil
	})
	if _, records := f.Progress(); whole && err == nil && records >= minRecordsToLog {
		n.log.Info("the records match the state hash", "records", records, "took", time.Since(began).Round(time.Millisecond))
	}
	return err
}

func (n *Node) reportKeyFilterProgress(f *fsm.Filling) {
	read, records := f.Progress()
	n.log.Info("building the key filter", "read", read, "records", records)
	if n.hasMemoryForTableFilters(records) {
		return
	}
	n.SetWarnings(readyCheckFilter, idem.Warning{
		Kind: "filling_filter", Summary: "new keys are slow", Detail: n.describeKeyFilterProgress(records),
		Remedy: "wait for it before you restart another node, or give the node more memory",
	})
}

func (n *Node) describeKeyFilterProgress(records int64) string {
	var read int64
	if f := n.keyFilterBuild.Load(); f != nil {
		read, records = f.Progress()
	}
	needed := memoryBesideFilters + 2*storage.FilterBytes*records
	return fmt.Sprintf("the filter for new keys has %d of %d records; "+
		"until it is full each new key costs a disk read, "+
		"because the node may use %d MiB of memory and would need %d",
		read, records, n.cfg.MemoryLimit>>20, needed>>20)
}

// whyWaitingForKeyFilter says why this node waits for its filter before it is ready, or returns "". It
// waits only while callers have another node: a leader that serves them, and never waits.
func (n *Node) whyWaitingForKeyFilter() string {
	var records int64
	n.fsm.Read(func(m *fsm.Machine) {
		if !m.HasFilter() {
			records = m.RecordCount()
		}
	})
	if n.hasMemoryForTableFilters(records) || n.isLeader() {
		return ""
	}
	leader, known := n.peers.lastPong(n.Leader())
	if known && (leader.missed || !leader.pong.Votes()) {
		return ""
	}
	return n.describeKeyFilterProgress(records)
}
