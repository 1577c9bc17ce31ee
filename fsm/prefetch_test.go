package fsm

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
)

// coldDisk is an engine that notes which of its keys a machine reads before anybody else has.
type coldDisk struct {
	Engine
	ahead  bool
	warm   map[string]bool
	missed []string
	reads  int
}

func (e *coldDisk) touch(key []byte) {
	if e.ahead {
		e.reads++
	} else if !e.warm[string(key)] {
		e.missed = append(e.missed, string(key))
	}
	e.warm[string(key)] = true
}

func (e *coldDisk) Get(key, room []byte) ([]byte, bool) {
	e.touch(key)
	return e.Engine.Get(key, room)
}

func (e *coldDisk) Scan(span Span, visit func(key, value []byte) bool) {
	e.Engine.Scan(span, func(key, value []byte) bool {
		e.touch(key)
		return visit(key, value)
	})
}

func (e *coldDisk) readAhead(reads []ColdRead) {
	e.ahead = true
	defer func() { e.ahead = false }()
	for ; len(reads) > 0; reads = reads[1:] {
		reads = append(reads, reads[0](e)...)
	}
}

// coldRig is a machine that has just started on settled keys, trades and claims.
func coldRig(t *testing.T) (*rig, *coldDisk) {
	g := newRig(t)
	g.namespace("team", rerunBoth())
	for i := range 5 {
		key := fmt.Sprint("order-000", i)
		g.must(commit(key, g.must(reserve(key, "a")).Record.Token, aHash))
		traded := g.must(trade(fmt.Sprint("trade-", i), "a")).Record
		g.must(commit(traded.Key, traded.Token, aHash))
		g.must(reserve(fmt.Sprint("claim-000", i), "a"))
		lapsing := reserve(key, "a")
		lapsing.Namespace = "team"
		g.must(lapsing)
		g.pass(time.Second)
	}
	last := reserve("later-0001", "a")
	last.TtlUs = Micros(30 * 24 * time.Hour)
	g.must(commit(last.Key, g.must(last).Record.Token, aHash))
	disk := &coldDisk{Engine: g.m.store.engine, warm: map[string]bool{}}
	g.m, _, _ = Open(disk)
	disk.missed, disk.warm = nil, map[string]bool{}
	return g, disk
}

func TestAnEntryReadsOnlyWhatWasReadAhead(t *testing.T) {
	t.Parallel()
	renamed := reserve("new-name-1", "b")
	renamed.FormerKeys = []string{"order-0002"}
	replays := &Command{Op: fsmpb.Op_OP_REPLAYS, Replays: &fsmpb.ReplayBatch{
		NodeId: "n1", Sequence: 1, Counts: []*fsmpb.ReplayCount{{Namespace: "default", Key: "order-0003", Count: 1}},
	}}

	for name, c := range map[string]struct {
		after time.Duration
		cmds  []*Command
	}{
		"a duplicate":        {0, []*Command{reserve("order-0001", "b")}},
		"a new key":          {0, []*Command{reserve("new-key-1", "b")}},
		"a former name":      {0, []*Command{renamed}},
		"a known trade":      {0, []*Command{trade("trade-1", "b")}},
		"a new trade":        {0, []*Command{trade("trade-9", "b")}},
		"a commit":           {0, []*Command{commit("claim-0001", 1, aHash)}},
		"counts of replays":  {0, []*Command{replays}},
		"an import":          {0, []*Command{hold("default"), settle(settlement("order-0004", fsmpb.Verdict_VERDICT_COMMITTED, aHash))}},
		"responses that end": {25 * time.Hour, []*Command{{Op: fsmpb.Op_OP_TICK}}},
		"a sweep":            {9 * 24 * time.Hour, []*Command{sweep(100)}},
	} {
		g, disk := coldRig(t)
		if c.after > 25*time.Hour { // so that the minutes of the outcomes are past
			g.pass(25 * time.Hour).must(reserve("new-key-2", "a"))
			disk.missed, disk.warm = nil, map[string]bool{}
		}

		g.pass(c.after)
		e := &Entry{TimeUs: int64(g.now), LeaseTimeUs: int64(g.lease()), Commands: c.cmds}
		reads, before := g.m.ColdReadsOfEntry(e, math.MaxInt), g.m.Moment().Lease
		if len(disk.missed) > 0 {
			t.Errorf("%s: planning the prefetch has read %q from the disk, want no reads", name, disk.missed)
		}

		disk.readAhead(reads)
		g.m.Apply(g.m.Index()+1, e)
		g.m.Lapsed(before/second*second, g.lease()/second*second, 100, func(string, int64, []*Record) {})
		if len(disk.missed) > 0 || disk.reads == 0 {
			t.Errorf("%s: %d keys were prefetched, and Apply read %q from the disk; want all of its reads prefetched", name, disk.reads, disk.missed)
		}
	}
}

func TestAQueryReadsOnlyWhatWasReadAhead(t *testing.T) {
	t.Parallel()
	duplicate := reserve("order-0001", "b")

	for name, query := range map[string]func(g *rig, disk *coldDisk){
		"a record": func(g *rig, disk *coldDisk) {
			disk.readAhead(g.m.ColdReadsOfRecord("default", "order-0001"))
			g.rec("order-0001")
		},
		"a replay of a record that is in memory without its response": func(g *rig, disk *coldDisk) {
			g.m.store.readRecord("default", duplicate.Key, false)
			disk.missed = nil
			disk.readAhead(g.m.ColdReads([]*Command{duplicate}, math.MaxInt))
			g.m.Replay(duplicate, g.now)
		},
		"a search": func(g *rig, disk *coldDisk) {
			disk.readAhead(g.m.ColdReadsOfFind("", "order-0001"))
			g.m.Find("", "order-0001", func(*Record) {})
		},
		"a census": func(g *rig, disk *coldDisk) {
			census := NewCensus(g.pass(time.Hour).moment())
			disk.readAhead(census.ColdReads(g.m))
			census.Step(g.m)
		},
	} {
		g, disk := coldRig(t)
		query(g, disk)
		if len(disk.missed) > 0 || disk.reads == 0 {
			t.Errorf("%s: %d keys were prefetched, and the query read %q from the disk; want all of its reads prefetched", name, disk.reads, disk.missed)
		}
	}
}

func TestNothingIsReadAheadOfWhatIsInMemory(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	g.must(commit(key1, g.must(reserve(key1, "a")).Record.Token, aHash))
	claim := g.must(reserve("claim-0001", "a")).Record
	cmds := []*Command{reserve(key1, "b"), reserve("new-key-1", "a"), commit(claim.Key, claim.Token, aHash)}
	if reads := g.m.ColdReads(cmds, math.MaxInt); len(reads) > 0 {
		t.Errorf("%d prefetches are planned for cached and new keys, want none", len(reads))
	}
}

// countedDisk counts the searches for records.
type countedDisk struct {
	Engine
	searches int
}

func (e *countedDisk) Get(key, room []byte) ([]byte, bool) {
	if key[0] == kindRecord {
		e.searches++
	}
	return e.Engine.Get(key, room)
}

func TestWithoutTheFilterANewKeyIsSearchedTwice(t *testing.T) {
	t.Parallel()
	g, disk := coldRig(t)
	counted := &countedDisk{Engine: disk.Engine}
	disk.Engine = counted
	claim := reserve("new-key-1", "a")
	disk.readAhead(g.m.ColdReads([]*Command{claim}, math.MaxInt))
	g.m.Replay(claim, g.now)
	disk.readAhead(g.m.ColdReadsOfEntry(&Entry{Commands: []*Command{claim}}, math.MaxInt))
	token := g.must(claim).Record.Token
	if counted.searches != 2 {
		t.Errorf("a new key was searched on the disk %d times, want 2", counted.searches)
	}
	g.must(commit(claim.Key, token, aHash))
	if _, ok := g.m.Replay(reserve(claim.Key, "b"), g.now); !ok {
		t.Error("the duplicate of a key that was recently missing is not replayed from memory")
	}
}

func TestAKeyThatPassesForNewIsNotGrantedAgain(t *testing.T) {
	t.Parallel()
	g, _ := coldRig(t)
	g.m.store.misses.add(appendRecordID(nil, "default", "order-0001"))
	if r := g.must(reserve("order-0001", "b")); r.Outcome != OutcomeReplayed {
		t.Errorf("reserve of a committed key that the cache of missing keys lists: outcome = %v, want replayed", r.Outcome)
	}
}
