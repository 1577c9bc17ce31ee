package cluster

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// How a node fills its filter for new keys, and what it does until then.

const (
	// readEvery is how often readState checks whether the filter for absent keys has
	// become stale, because most of its keys were removed.
	readEvery = time.Minute
	// readLogged is the number of records from which readState says when it is done.
	readLogged = 100_000
	// fillingToldEvery is how often a first filling logs its progress. deploy/rollout.sh reads it.
	fillingToldEvery = 10 * time.Second
	// fillingPiece is how long it works between two pauses.
	fillingPiece = 100 * time.Millisecond

	// otherMemory is what a node needs beside its filters.
	otherMemory = 256 << 20
	// fewRecords have filters that fit into the usual cache.
	fewRecords = 4_000_000

	checkFilter = "filter"
)

// fillingWatch has the first filling after a start while it runs.
type fillingWatch struct{ atomic.Pointer[fsm.Filling] }

// fillingPace lets a first filling and a check of the records leave the processor and the
// disk to callers. While they keep the node busy, it pauses for as long as it has worked.
type fillingPace struct {
	began time.Time // of the present piece of work
}

// pause returns for how long the filling waits before it goes on.
func (p *fillingPace) pause(now time.Time, busy bool) time.Duration {
	worked := now.Sub(p.began)
	if worked < fillingPiece {
		return 0
	}
	var pause time.Duration
	if busy {
		pause = min(worked, 2*fillingPiece)
	}
	p.began = now.Add(pause)
	return pause
}

// fillingYields reports whether callers gain from a pause. They do not if they wait for the
// filling, or for this node to catch up, which is several times faster with the filter.
func (n *Node) fillingYields(records int64) bool {
	return n.mayCacheFilters(records) && n.keepsUp() && n.Busy()
}

// tableFiltersFit reports whether the memory allows the filters of the tables beside the
// node's own, which is being filled. Without them each new key costs a disk read.
func tableFiltersFit(records, memoryLimit int64) bool {
	return records <= fewRecords || memoryLimit == 0 || otherMemory+2*storage.FilterBytes*records <= memoryLimit
}

func (n *Node) mayCacheFilters(records int64) bool {
	if n.cfg.littleMemory {
		return records == 0
	}
	return tableFiltersFit(records, n.cfg.MemoryLimit)
}

// readState reads the whole state in the background, after the start and whenever
// the filter for absent keys has become stale. It rebuilds the filter from the
// indexes, and then checks the records against the state hash.
func (n *Node) readState(ctx context.Context) {
	for stale := true; ctx.Err() == nil; stale = n.filterIsStale() {
		if stale {
			f, err := n.fillFilter(ctx)
			if f != nil {
				err = n.checkRecords(ctx, f)
			}
			if err != nil {
				n.fsm.stop(n.store.States.Damaged(err))
				return
			}
		}
		sleep(ctx, readEvery)
	}
}

func (n *Node) filterIsStale() (stale bool) {
	n.fsm.read(func(m *fsm.Machine) { stale = m.FilterIsStale() })
	return stale
}

// fillFilter gives the machine a new filter. It returns the filling, whose records are not
// checked yet, or nil if it has not finished.
func (n *Node) fillFilter(ctx context.Context) (*fsm.Filling, error) {
	n.fsm.mu.Lock()
	m := n.fsm.machine
	f, records, first, began := m.Fill(), m.RecordCount(), !m.HasFilter(), time.Now()
	n.fsm.mu.Unlock()
	stop := func() bool { return ctx.Err() != nil }
	if first {
		defer n.store.States.CacheTableFilters(records, n.mayCacheFilters(records))()
		n.filling.Store(f)
		defer n.filling.Store(nil)
		defer n.SetWarnings(checkFilter)
		told, pace := began, fillingPace{began}
		stop = func() bool {
			if pause := pace.pause(time.Now(), n.fillingYields(records)); pause > 0 {
				sleep(ctx, pause)
			}
			if time.Since(told) >= fillingToldEvery {
				told = time.Now()
				n.tellFilling(f)
			}
			return ctx.Err() != nil
		}
	}
	whole, err := f.ReadIndexes(stop)
	if err != nil || !whole {
		return nil, err
	}
	n.fsm.mu.Lock()
	addLate := f.TakeLate()
	n.fsm.mu.Unlock()
	addLate()
	n.fsm.mu.Lock()
	m.Filled(f)
	n.fsm.mu.Unlock()
	if records >= readLogged {
		n.log.Info("the filter for new keys is full", "records", records, "took", time.Since(began).Round(time.Millisecond))
	}
	return f, nil
}

// checkRecords compares the records of a filling with the state hash. Nobody waits for that,
// so it also yields to a node that catches up.
func (n *Node) checkRecords(ctx context.Context, f *fsm.Filling) error {
	began := time.Now()
	pace := fillingPace{began}
	whole, err := f.CheckRecords(func() bool {
		if pause := pace.pause(time.Now(), n.Busy() || !n.keepsUp()); pause > 0 {
			sleep(ctx, pause)
		}
		return ctx.Err() != nil
	})
	if _, records := f.Progress(); whole && err == nil && records >= readLogged {
		n.log.Info("the records match the state hash", "records", records, "took", time.Since(began).Round(time.Millisecond))
	}
	return err
}

func (n *Node) tellFilling(f *fsm.Filling) {
	read, records := f.Progress()
	n.log.Info("building the key filter", "read", read, "records", records)
	if n.mayCacheFilters(records) {
		return
	}
	n.SetWarnings(checkFilter, idem.Warning{
		Kind: "filling_filter", Summary: "new keys are slow", Detail: n.describeFilling(records),
		Remedy: "wait for it before you restart another node, or give the node more memory",
	})
}

func (n *Node) describeFilling(records int64) string {
	var read int64
	if f := n.filling.Load(); f != nil {
		read, records = f.Progress()
	}
	needed := otherMemory + 2*storage.FilterBytes*records
	return fmt.Sprintf("the filter for new keys has %d of %d records; until it is full each new key costs a disk read, because the node may use %d MiB of memory and would need %d",
		read, records, n.cfg.MemoryLimit>>20, needed>>20)
}

// awaitedFilter says why this node waits for its filter before it is ready, or returns "". It
// waits only while callers have another node: a leader that serves them, and never waits.
func (n *Node) awaitedFilter() string {
	var records int64
	n.fsm.read(func(m *fsm.Machine) {
		if !m.HasFilter() {
			records = m.RecordCount()
		}
	})
	if n.mayCacheFilters(records) || n.isLeader() {
		return ""
	}
	leader, heard := n.peers.last(n.Leader())
	if heard && (leader.missed || !leader.pong.Votes()) {
		return ""
	}
	return n.describeFilling(records)
}
