package storage

import (
	"bytes"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/lab/randomlog"
)

var (
	replicaFirstSeed = flag.Int("replicas.first", 0, "first seed of TestReplicasAgreeOnRandomLogs")
	replicaLogCount  = flag.Int("replicas.logs", nodetest.RaceShortOrLong(5, 24, 100), "logs of TestReplicasAgreeOnRandomLogs")
)

// TestReplicasAgreeOnRandomLogs applies each log to replicas with different histories. After every
// entry they must have the same results, state hash and reads. Every operation and field of
// fsm.proto must be in a command that was accepted.
func TestReplicasAgreeOnRandomLogs(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	var mu sync.Mutex // guards accepted and the counts
	accepted, kept, revised, forgotten := randomlog.Coverage{}, 0, 0, 0
	t.Cleanup(func() {
		if missing := accepted.Missing(); len(missing) > 0 && !t.Failed() {
			t.Errorf("no accepted command had %v: teach them to internal/lab/randomlog", missing)
		}
		if t.Logf("%d records were kept for ever, %d revised and %d forgotten", kept, revised, forgotten); min(kept, revised, forgotten) == 0 && !t.Failed() {
			t.Error("want some of each")
		}
	})
	for seed := *replicaFirstSeed; seed < *replicaFirstSeed+*replicaLogCount; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			s := newReplicaSet(t, uint64(seed))
			defer s.close() // t.Cleanup would keep every log in memory until the last one ends
			used := s.applyRandomLogAndCompare(250)
			mu.Lock()
			defer mu.Unlock()
			maps.Copy(accepted, used)
			kept, revised, forgotten = kept+s.kept, revised+s.revised, forgotten+s.forgotten
		})
	}
}

// testReplica is a machine, and what happens to it between two entries.
type testReplica struct {
	name    string
	m       *fsm.Machine
	disturb func(*testReplica)

	engine      fsm.Engine
	fs          vfs.FS       // nil: the engine is in memory
	filterBuild *fsm.Filling // began some entries ago

	readsAhead bool
	planned    []fsm.ColdRead // for the last entry; they are done again beside the next
}

type replicaSet struct {
	t         *testing.T
	random    *rand.Rand
	commands  *randomlog.Generator
	log       [][]byte
	reference *fsm.Machine // in memory, and never disturbed
	others    []*testReplica
	kept      int // records that sweeps have kept for ever
	revised   int // extended, or read to correct the counts
	forgotten int

	upgradesLate bool // the last level comes in the middle of the log
}

func newReplicaSet(t *testing.T, seed uint64) *replicaSet {
	s := &replicaSet{t: t, random: rand.New(rand.NewPCG(seed, 2)), commands: randomlog.New(seed), reference: fsm.New(fsm.NewMemory())}
	s.commands.Joins, s.commands.Encrypts = true, true
	if seed%4 == 3 { // a cluster whose upgrade is not finished
		s.commands.Level = 1 + s.random.Uint32N(fsm.Level)
	}
	if s.upgradesLate = seed%4 == 2; s.upgradesLate {
		s.commands.Level = fsm.Level - 1
	}
	s.others = []*testReplica{
		{name: "on pebble", fs: vfs.NewMem(), disturb: func(*testReplica) {}},
		{name: "on pebble with crashes and purges", fs: vfs.NewMem(), disturb: s.maybePurgeFlushOrCrash},
		{name: "on pebble without a filter, reading ahead", fs: vfs.NewMem(), readsAhead: true, disturb: s.maybeReopenOrCompact},
		{name: "restarted before every entry", disturb: s.reopenAndCatchUp},
		{name: "from snapshots", disturb: s.maybeInstallSnapshot},
	}
	for _, r := range s.others {
		if r.engine = fsm.NewMemory(); r.fs != nil {
			s.openDisk(r)
		}
		r.m = fsm.New(r.engine)
	}
	return s
}

func (s *replicaSet) close() {
	for _, r := range s.others {
		if r.fs != nil {
			s.closeDisk(r)
		}
	}
}

// applyRandomLogAndCompare returns what the accepted commands have used.
func (s *replicaSet) applyRandomLogAndCompare(entries int) randomlog.Coverage {
	accepted := randomlog.Coverage{}
	for n := range entries {
		if s.upgradesLate && n == entries/2 {
			s.commands.Level = fsm.Level
		}
		e := s.commands.Entry(s.reference)
		data, err := fsm.EncodeEntry(e)
		s.must(err)
		s.log = append(s.log, data)

		want := s.applyNextEntryToMachine(s.reference)
		for i, res := range want {
			s.kept, s.revised = s.kept+res.Kept, s.revised+res.Revised
			if e.Commands[i].Op == fsmpb.Op_OP_FORGET {
				s.forgotten += res.Removed
			}
			if s.commands.ObserveResult(res); res.Code == "" {
				accepted.Add(e.Commands[i])
			}
		}

		for _, r := range s.others {
			s.compareResults(r, e, s.applyWithOptionalReadAhead(r, e), want)
			r.disturb(r)
			s.maybeCompareReads(r)
		}
		if s.random.IntN(400) == 0 {
			s.fenceRestoreOnAllReplicas()
		}
	}

	want := s.encodeSnapshot(s.reference)
	for _, r := range s.others {
		if !bytes.Equal(s.encodeSnapshot(r.m), want) {
			s.t.Errorf("the snapshot of the replica %q differs from that of the undisturbed one in memory", r.name)
		}
	}
	return accepted
}

// applyWithOptionalReadAhead applies the next entry, which is e. Reads ahead may come late, or beside any entry.
func (s *replicaSet) applyWithOptionalReadAhead(r *testReplica, e *fsm.Entry) []fsm.Result {
	if !r.readsAhead {
		return s.applyNextEntryToMachine(r.m)
	}
	states, late := &States{engine: r.engine.(*diskState)}, r.planned
	r.planned = r.m.ColdReadsOfEntry(e, 1<<20)
	states.ReadAheadOfEntry(r.planned)
	var beside sync.WaitGroup
	defer beside.Wait()
	beside.Go(func() { states.ReadAhead(late) })
	return s.applyNextEntryToMachine(r.m)
}

// maybeReopenOrCompact empties the memory of r, and moves its records to the lowest level. There
// only the filters of the tables tell a new key from an old one.
func (s *replicaSet) maybeReopenOrCompact(r *testReplica) {
	switch roll := s.random.IntN(100); {
	case roll < 3:
		s.must(r.engine.(*diskState).compactAll(s.t.Context()))
		fallthrough
	case roll < 30:
		s.reopenAndCatchUp(r)
	}
}

func (s *replicaSet) applyNextEntryToMachine(m *fsm.Machine) []fsm.Result {
	e, err := fsm.DecodeEntry(s.log[m.Index()])
	s.must(err)
	return m.Apply(m.Index()+1, e)
}

func (s *replicaSet) compareResults(r *testReplica, e *fsm.Entry, got, want []fsm.Result) {
	for i := range got {
		if !proto.Equal(got[i].Proto(), want[i].Proto()) || got[i].Record.LacksResponse(r.m.Now()) {
			s.t.Fatalf("entry %d, command %d: the replica %q has the result\n%.900v\nwant, as in "+
				"memory,\n%.900v\nentry:\n%.3000v", len(s.log), i, r.name, got[i].Proto(), want[i].Proto(), e)
		}
	}
	if _, _, _, diverged := r.m.Diverged(); diverged || r.m.StateHash() != s.reference.StateHash() {
		s.t.Fatalf("entry %d: the state hash of the replica %q differs from that in memory after\n%.3000v",
			len(s.log), r.name, e)
	}
}

// maybeCompareReads compares what a node serves without the log. Reads fill caches, so not every
// entry is followed by them.
func (s *replicaSet) maybeCompareReads(r *testReplica) {
	if s.random.IntN(4) > 0 {
		return
	}
	ns, key := randomlog.Namespaces(s.reference)[s.random.IntN(2)], randomlog.Keys[s.random.IntN(len(randomlog.Keys))]
	read := func(m *fsm.Machine) (proto.Message, string) {
		replay, _ := m.Replay(&fsm.Command{Op: fsmpb.Op_OP_RESERVE, Namespace: ns, Key: key, RequestDigest: "request", Operation: "pay"}, m.Now())
		census := fsm.NewCensus(m.Moment())
		for census.Step(m) {
		}
		return replay.Proto(), fmt.Sprint(m.StateHash(), census.Largest(fsm.NamespacesApart))
	}
	gotReplay, got := read(r.m)
	wantReplay, want := read(s.reference)
	if got != want || !proto.Equal(gotReplay, wantReplay) {
		s.t.Fatalf("after entry %d the replica %q reads\n%s %.900v\nwant, as in memory,\n%s %.900v",
			len(s.log), r.name, got, gotReplay, want, wantReplay)
	}
}

// reopenAndCatchUp starts r on what its engine has, and applies the entries that a crash has lost.
func (s *replicaSet) reopenAndCatchUp(r *testReplica) {
	m, found, err := fsm.Open(r.engine)
	s.must(err)
	if r.m = m; !found {
		r.m = fsm.New(r.engine)
	}
	for r.m.Index() < s.reference.Index() {
		s.applyNextEntryToMachine(r.m)
	}
}

func (s *replicaSet) maybePurgeFlushOrCrash(r *testReplica) {
	disk := r.engine.(*diskState)
	if s.random.IntN(8) == 0 {
		s.finishKeyFilterBuild(r)
	}
	switch roll := s.random.IntN(100); {
	case roll < 2:
		s.finishKeyFilterBuild(r) // a purge waits for views
		s.must(disk.purge(s.t.Context()))
	case roll < 4:
		s.must(disk.Flush())
	case roll < 7:
		s.closeDisk(r) // without a flush
		s.openDisk(r)
		s.reopenAndCatchUp(r)
		r.filterBuild = r.m.Fill()
	}
}

func (s *replicaSet) finishKeyFilterBuild(r *testReplica) {
	if r.filterBuild != nil {
		_, err := r.filterBuild.Run(func() bool { return false })
		s.must(err)
		r.m.Filled(r.filterBuild)
		r.filterBuild = nil
	}
}

func (s *replicaSet) openDisk(r *testReplica) {
	disk, err := openDiskState("state", stateOptions{FS: r.fs, Cache: 1 << 20, Logger: slog.New(slog.DiscardHandler), Failed: func(err error) { panic(err) }})
	s.must(err)
	r.engine = disk
}

func (s *replicaSet) closeDisk(r *testReplica) {
	s.finishKeyFilterBuild(r)
	s.must(r.engine.(*diskState).Close())
}

// maybeInstallSnapshot replaces r, now and then, with the snapshot of any replica.
func (s *replicaSet) maybeInstallSnapshot(r *testReplica) {
	if s.random.IntN(20) == 0 {
		m, err := fsm.ReadSnapshot(bytes.NewReader(s.encodeSnapshot(s.others[s.random.IntN(len(s.others))].m)), fsm.NewMemory())
		s.must(err)
		r.m = m
	}
}

// fenceRestoreOnAllReplicas begins a new generation. That is not in the log, so it must be durable.
func (s *replicaSet) fenceRestoreOnAllReplicas() {
	now, hold := s.reference.Now(), s.random.IntN(2) == 0
	s.reference.FenceRestore(now, "restored", hold)
	for _, r := range s.others {
		r.m.FenceRestore(now, "restored", hold)
		if disk, ok := r.engine.(*diskState); ok {
			s.must(disk.Flush())
		}
	}
}

func (s *replicaSet) encodeSnapshot(m *fsm.Machine) []byte {
	var b bytes.Buffer
	view := m.View()
	defer view.Release()
	_, err := view.WriteTo(&b)
	s.must(err)
	return b.Bytes()
}

func (s *replicaSet) must(err error) {
	if err != nil {
		s.t.Helper()
		s.t.Fatalf("after entry %d: %v", len(s.log), err)
	}
}
