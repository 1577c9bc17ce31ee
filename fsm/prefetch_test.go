package fsm

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
)

// prefetchMissTrackingEngine is an engine that notes which of its keys a machine reads before anybody else has.
type prefetchMissTrackingEngine struct {
	Engine
	prefetching bool
	warm        map[string]bool
	missed      []string
	reads       int
}

func (e *prefetchMissTrackingEngine) noteRead(key []byte) {
	if e.prefetching {
		e.reads++
	} else if !e.warm[string(key)] {
		e.missed = append(e.missed, string(key))
	}
	e.warm[string(key)] = true
}

func (e *prefetchMissTrackingEngine) Get(key, room []byte) ([]byte, bool) {
	e.noteRead(key)
	return e.Engine.Get(key, room)
}

func (e *prefetchMissTrackingEngine) Scan(span Span, visit func(key, value []byte) bool) {
	e.Engine.Scan(span, func(key, value []byte) bool {
		e.noteRead(key)
		return visit(key, value)
	})
}

func (e *prefetchMissTrackingEngine) readAhead(reads []ColdRead) {
	e.prefetching = true
	defer func() { e.prefetching = false }()
	for ; len(reads) > 0; reads = reads[1:] {
		reads = append(reads, reads[0](e)...)
	}
}

// machineWithColdCache is a machine that has just started on settled keys, trades and claims.
func machineWithColdCache(t *testing.T) (*testMachine, *prefetchMissTrackingEngine) {
	tm := newTestMachine(t)
	tm.putNamespace("team", rerunPolicy())
	for i := range 5 {
		key := fmt.Sprint("order-000", i)
		tm.mustApply(commitCmd(key, tm.mustApply(reserveCmd(key, "a")).Record.Token, digestA))
		traded := tm.mustApply(reserveByFingerprintCmd(fmt.Sprint("trade-", i), "a")).Record
		tm.mustApply(commitCmd(traded.Key, traded.Token, digestA))
		tm.mustApply(reserveCmd(fmt.Sprint("claim-000", i), "a"))
		lapsing := reserveCmd(key, "a")
		lapsing.Namespace = "team"
		tm.mustApply(lapsing)
		tm.advanceClock(time.Second)
	}
	last := reserveCmd("later-0001", "a")
	last.TtlUs = Micros(30 * 24 * time.Hour)
	tm.mustApply(commitCmd(last.Key, tm.mustApply(last).Record.Token, digestA))
	disk := &prefetchMissTrackingEngine{Engine: tm.m.store.engine, warm: map[string]bool{}}
	tm.m, _, _ = Open(disk)
	disk.missed, disk.warm = nil, map[string]bool{}
	return tm, disk
}

func TestApplyingAnEntryReadsOnlyPrefetchedKeys(t *testing.T) {
	t.Parallel()
	renamed := reserveCmd("new-name-1", "b")
	renamed.FormerKeys = []string{"order-0002"}
	replays := &Command{Op: fsmpb.Op_OP_REPLAYS, Replays: &fsmpb.ReplayBatch{
		NodeId: "n1", Sequence: 1, Counts: []*fsmpb.ReplayCount{{Namespace: "default", Key: "order-0003", Count: 1}},
	}}

	for name, c := range map[string]struct {
		after time.Duration
		cmds  []*Command
	}{
		"a duplicate":        {0, []*Command{reserveCmd("order-0001", "b")}},
		"a new key":          {0, []*Command{reserveCmd("new-key-1", "b")}},
		"a former name":      {0, []*Command{renamed}},
		"a known trade":      {0, []*Command{reserveByFingerprintCmd("trade-1", "b")}},
		"a new trade":        {0, []*Command{reserveByFingerprintCmd("trade-9", "b")}},
		"a commit":           {0, []*Command{commitCmd("claim-0001", 1, digestA)}},
		"counts of replays":  {0, []*Command{replays}},
		"an import":          {0, []*Command{holdNamespaceCmd("default"), importCmd(importedOutcome("order-0004", fsmpb.Verdict_VERDICT_COMMITTED, digestA))}},
		"responses that end": {25 * time.Hour, []*Command{{Op: fsmpb.Op_OP_TICK}}},
		"a sweep":            {9 * 24 * time.Hour, []*Command{sweepCmd(100)}},
	} {
		tm, disk := machineWithColdCache(t)
		if c.after > 25*time.Hour { // so that the minutes of the outcomes are past
			tm.advanceClock(25 * time.Hour).mustApply(reserveCmd("new-key-2", "a"))
			disk.missed, disk.warm = nil, map[string]bool{}
		}

		tm.advanceClock(c.after)
		e := &Entry{TimeUs: int64(tm.now), LeaseTimeUs: int64(tm.leaseTime()), Commands: c.cmds}
		reads, before := tm.m.ColdReadsOfEntry(e, math.MaxInt), tm.m.Moment().Lease
		if len(disk.missed) > 0 {
			t.Errorf("%s: planning the prefetch has read %q from the disk, want no reads", name, disk.missed)
		}

		disk.readAhead(reads)
		tm.m.Apply(tm.m.Index()+1, e)
		tm.m.Lapsed(before/second*second, tm.leaseTime()/second*second, 100, func(string, int64, []*Record) {})
		if len(disk.missed) > 0 || disk.reads == 0 {
			t.Errorf("%s: %d keys were prefetched, and Apply read %q from the disk; want all of its reads prefetched",
				name, disk.reads, disk.missed)
		}
	}
}

func TestAQueryReadsOnlyPrefetchedKeys(t *testing.T) {
	t.Parallel()
	duplicate := reserveCmd("order-0001", "b")

	for name, query := range map[string]func(tm *testMachine, disk *prefetchMissTrackingEngine){
		"a record": func(tm *testMachine, disk *prefetchMissTrackingEngine) {
			disk.readAhead(tm.m.ColdReadsOfRecord("default", "order-0001"))
			tm.mustGetRecord("order-0001")
		},
		"a replay of a record that is in memory without its response": func(tm *testMachine, disk *prefetchMissTrackingEngine) {
			tm.m.store.readRecord("default", duplicate.Key, false)
			disk.missed = nil
			disk.readAhead(tm.m.ColdReads([]*Command{duplicate}, math.MaxInt))
			tm.m.Replay(duplicate, tm.now)
		},
		"a search": func(tm *testMachine, disk *prefetchMissTrackingEngine) {
			disk.readAhead(tm.m.ColdReadsOfFind("", "order-0001"))
			tm.m.Find("", "order-0001", func(*Record) {})
		},
		"a census": func(tm *testMachine, disk *prefetchMissTrackingEngine) {
			census := NewCensus(tm.advanceClock(time.Hour).logAndLeaseTime())
			disk.readAhead(census.ColdReads(tm.m))
			census.Step(tm.m)
		},
	} {
		tm, disk := machineWithColdCache(t)
		query(tm, disk)
		if len(disk.missed) > 0 || disk.reads == 0 {
			t.Errorf("%s: %d keys were prefetched, and the query read %q from the disk; "+
				"want all of its reads prefetched", name, disk.reads, disk.missed)
		}
	}
}

func TestNothingIsReadAheadOfWhatIsInMemory(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.mustApply(commitCmd(key1, tm.mustApply(reserveCmd(key1, "a")).Record.Token, digestA))
	claim := tm.mustApply(reserveCmd("claim-0001", "a")).Record
	cmds := []*Command{reserveCmd(key1, "b"), reserveCmd("new-key-1", "a"), commitCmd(claim.Key, claim.Token, digestA)}
	if reads := tm.m.ColdReads(cmds, math.MaxInt); len(reads) > 0 {
		t.Errorf("%d prefetches are planned for cached and new keys, want none", len(reads))
	}
}
