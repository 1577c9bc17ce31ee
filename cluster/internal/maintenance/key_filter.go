package maintenance

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"sync/atomic"
	"time"

	"github.com/onced/onced/cluster/internal/apply"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/sleep"
)

const (
	// staleFilterCheckEvery is how often Run checks whether the filter for absent keys has
	// become stale, because most of its keys were removed.
	staleFilterCheckEvery = time.Minute
	// minRecordsToLog is the number of records from which Run says when it is done.
	minRecordsToLog = 100_000
	// filterProgressEvery is how often the first build logs its progress. deploy/rollout.sh reads it.
	filterProgressEvery = 10 * time.Second
	// scanWorkSlice is how long a background scan works between two pauses.
	scanWorkSlice = 100 * time.Millisecond

	// memoryBesideFilters is what a node needs beside its filters.
	memoryBesideFilters = 256 << 20
	// maxRecordsForUsualCache have filters that fit into the usual cache.
	maxRecordsForUsualCache = 4_000_000

	filterWarnings = "filter" // the source of the warnings

)

// KeyFilterHost is what a KeyFilter needs of its node.
type KeyFilterHost interface {
	IsCaughtUp() bool
	SetWarnings(source string, warnings ...idem.Warning)
}

// KeyFilter builds the key filter of each node, which shows without a disk read that a key is new.
type KeyFilter struct {
	Host         KeyFilterHost
	State        *apply.State
	Store        *storage.Store
	Log          *slog.Logger
	MemoryLimit  int64 // bytes; 0: any number
	LittleMemory bool  // for tests: the filters of the tables do not fit

	firstBuild atomic.Pointer[fsm.Filling] // the first build after a start, while that runs
}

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

// ShouldThrottle reports whether callers gain from a pause. They do not if they wait for the
// build, or for this node to catch up, which is several times faster with the filter.
func (k *KeyFilter) ShouldThrottle(records int64) bool {
	return k.HasMemoryForTableFilters(records) && k.Host.IsCaughtUp() && k.State.Busy()
}

// TableFiltersFitInMemory reports whether the memory allows the filters of the tables beside the
// node's own, which is being built. Without them each new key costs a disk read.
func TableFiltersFitInMemory(records, memoryLimit int64) bool {
	return records <= maxRecordsForUsualCache || memoryLimit == 0 ||
		memoryBesideFilters+2*storage.FilterBytes*records <= memoryLimit
}

// HasMemoryForTableFilters is TableFiltersFitInMemory for this node.
func (k *KeyFilter) HasMemoryForTableFilters(records int64) bool {
	if k.LittleMemory {
		return records == 0
	}
	return TableFiltersFitInMemory(records, k.MemoryLimit)
}

// MaxKeyFilterBytes returns the memory for one key filter. A node has two while it builds or receives one,
// and the last third is for the tables' filters and for garbage.
func MaxKeyFilterBytes(memoryLimit int64) int {
	if memoryLimit == 0 {
		return math.MaxInt
	}
	return int(min(math.MaxInt, max((memoryLimit-memoryBesideFilters)/3, memoryLimit/32, fsm.MinKeyFilterBytes)))
}

// KeyFilterSizeWarnings returns a warning if there are more records than the key filter may cover.
func KeyFilterSizeWarnings(records, memoryLimit int64) []idem.Warning {
	covered := int64(MaxKeyFilterBytes(memoryLimit))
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

// Run reads the whole state in the background, after the start and whenever
// the filter for absent keys has become stale. It rebuilds the filter from the
// indexes, and then checks the records against the state hash.
func (k *KeyFilter) Run(ctx context.Context) {
	for stale := true; ctx.Err() == nil; stale = k.isKeyFilterStale() {
		if stale {
			f, err := k.buildKeyFilter(ctx)
			if f != nil {
				err = k.verifyRecordsAgainstStateHash(ctx, f)
			}
			if err != nil {
				k.State.HaltOnce(k.Store.States.Damaged(err))
				return
			}
		}
		_ = sleep.For(ctx, staleFilterCheckEvery)
	}
}

func (k *KeyFilter) isKeyFilterStale() (stale bool) {
	k.State.Read(func(m *fsm.Machine) { stale = m.FilterIsStale() })
	return stale
}

// buildKeyFilter gives the machine a new filter. It returns the build, whose records are not
// checked yet, or nil if it has not finished.
func (k *KeyFilter) buildKeyFilter(ctx context.Context) (*fsm.Filling, error) {
	var (
		m       *fsm.Machine // a snapshot may replace it during the build
		build   *fsm.Filling
		records int64
		first   bool
		began   time.Time
	)
	k.State.Update(func(current *fsm.Machine) {
		m = current
		build, records, first, began = m.Fill(), m.RecordCount(), !m.HasFilter(), time.Now()
	})

	stop := func() bool { return ctx.Err() != nil }
	if first {
		defer k.Store.States.CacheTableFilters(records, k.HasMemoryForTableFilters(records))()
		k.firstBuild.Store(build)
		defer k.firstBuild.Store(nil)
		defer k.Host.SetWarnings(filterWarnings)
		reported, throttle := began, backgroundScanThrottle{began}
		stop = func() bool {
			if pause := throttle.nextPause(time.Now(), k.ShouldThrottle(records)); pause > 0 {
				_ = sleep.For(ctx, pause)
			}
			if time.Since(reported) >= filterProgressEvery {
				reported = time.Now()
				k.reportKeyFilterProgress(build)
			}
			return ctx.Err() != nil
		}
	}

	whole, err := build.ReadIndexes(stop)
	if err != nil || !whole {
		return nil, err
	}

	var addLate func()
	k.State.Update(func(*fsm.Machine) { addLate = build.TakeLate() })
	addLate()
	k.State.Update(func(*fsm.Machine) { m.Filled(build) })

	if records >= minRecordsToLog {
		k.Log.Info("the filter for new keys is full", "records", records, "took", time.Since(began).Round(time.Millisecond))
	}
	return build, nil
}

// verifyRecordsAgainstStateHash compares the records of a build with the state hash. Nobody waits for that,
// so it also yields to a node that catches up.
func (k *KeyFilter) verifyRecordsAgainstStateHash(ctx context.Context, f *fsm.Filling) error {
	began := time.Now()
	throttle := backgroundScanThrottle{began}
	whole, err := f.CheckRecords(func() bool {
		if pause := throttle.nextPause(time.Now(), k.State.Busy() || !k.Host.IsCaughtUp()); pause > 0 {
			_ = sleep.For(ctx, pause)
		}
		return ctx.Err() != nil
	})
	if _, records := f.Progress(); whole && err == nil && records >= minRecordsToLog {
		k.Log.Info("the records match the state hash", "records", records, "took", time.Since(began).Round(time.Millisecond))
	}
	return err
}

func (k *KeyFilter) reportKeyFilterProgress(f *fsm.Filling) {
	read, records := f.Progress()
	k.Log.Info("building the key filter", "read", read, "records", records)
	if k.HasMemoryForTableFilters(records) {
		return
	}
	k.Host.SetWarnings(filterWarnings, idem.Warning{
		Kind: "filling_filter", Summary: "new keys are slow", Detail: k.DescribeProgress(records),
		Remedy: "wait for it before you restart another node, or give the node more memory",
	})
}

// DescribeProgress says how far the first build is, and why new keys are slow until its end.
func (k *KeyFilter) DescribeProgress(records int64) string {
	var read int64
	if f := k.firstBuild.Load(); f != nil {
		read, records = f.Progress()
	}
	needed := memoryBesideFilters + 2*storage.FilterBytes*records
	return fmt.Sprintf("the filter for new keys has %d of %d records; "+
		"until it is full each new key costs a disk read, "+
		"because the node may use %d MiB of memory and would need %d",
		read, records, k.MemoryLimit>>20, needed>>20)
}
