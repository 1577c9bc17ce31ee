package storage

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/lab/nodetest"
)

func mustOpenDiskState(t *testing.T, files vfs.FS) *diskState {
	t.Helper()
	s, err := openDiskState("state", stateOptions{
		FS: files, Cache: 1 << 20, Logger: slog.New(slog.DiscardHandler),
		Failed: func(err error) { panic(err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// openStateMachine opens the state machine in s. If fill is true, it also builds the key filter,
// as a node does.
func openStateMachine(t *testing.T, s fsm.Engine, fill bool) *fsm.Machine {
	t.Helper()
	m, whole, err := fsm.Open(s)
	if err != nil {
		t.Fatal(err)
	}
	if !whole {
		return fsm.New(s)
	}
	if fill {
		f := m.Fill()
		if whole, err := f.Run(func() bool { return false }); !whole || err != nil {
			t.Fatalf("building the key filter: complete = %t, err = %v; want it complete", whole, err)
		}
		m.Filled(f)
	}
	return m
}

// randomlyFlushingEngine is an engine that flushes after random batches.
type randomlyFlushingEngine struct {
	*diskState
	t   *testing.T
	rnd *rand.Rand
}

func (e randomlyFlushingEngine) Commit(changes []fsm.Change, cleared ...fsm.Span) {
	e.diskState.Commit(changes, cleared...)
	if e.rnd.IntN(20) == 0 {
		if err := e.Flush(); err != nil {
			e.t.Fatal(err)
		}
	}
}

// TestStateStaysConsistentAcrossPowerCuts cuts the power again and again, with any part of the unsynced data
// on the disk. The state must then be complete as of some entry, and match its
// hash. When the log is applied again, it must become that of a state machine that
// never stopped. All results must be those of a state machine in memory.
func TestStateStaysConsistentAcrossPowerCuts(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	seeds, length := 4, 600
	if nodetest.RaceDetector {
		seeds, length = 1, nodetest.ShortOrLong(200, 600)
	}

	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			rnd := rand.New(rand.NewPCG(uint64(seed), 7))
			var disk vfs.FS = vfs.NewCrashableMem()
			open := func() fsm.Engine { return randomlyFlushingEngine{mustOpenDiskState(t, disk), t, rnd} }
			m, twin := openStateMachine(t, open(), true), fsm.New(fsm.NewMemory())
			g := randomEntryGenerator{rnd: rnd, now: 1_800_000_000_000_000, tokens: map[string]uint64{}}
			var entries []*fsm.Entry
			var hashes []uint64
			cuts := 0

			for i := range length {
				e := g.nextEntry()
				entries = append(entries, e)
				want := twin.Apply(uint64(i+1), proto.CloneOf(e))
				g.rememberFencingTokens(want)
				got := m.Apply(uint64(i+1), proto.CloneOf(e))
				for j := range want {
					if a, b := want[j].Proto(), got[j].Proto(); !proto.Equal(a, b) {
						t.Fatalf("entry %d, command %d: %v\nresult on disk: %v\nwant, as in memory: %v",
							i+1, j, e.Commands[j], b, a)
					}
				}
				if hashes = append(hashes, twin.StateHash()); m.StateHash() != hashes[i] {
					t.Fatalf("entry %d: the state hash on disk differs from that in memory", i+1)
				}

				if rnd.IntN(30) == 0 {
					cuts++
					disk = disk.(*vfs.MemFS).CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: rnd.IntN(101), RNG: rnd})
					m = openStateMachine(t, open(), rnd.IntN(3) > 0)
					at := int(m.Index())
					if at > 0 && m.StateHash() != hashes[at-1] {
						t.Fatalf("after a power cut at entry %d the state on disk claims index %d, "+
							"but has another hash than it had there", i+1, at)
					}
					for ; at <= i; at++ {
						m.Apply(uint64(at+1), proto.CloneOf(entries[at]))
					}
					if m.StateHash() != hashes[i] {
						t.Fatalf("applying the log again after a power cut gives a different state hash at entry %d",
							i+1)
					}
				}
			}

			if !bytes.Equal(encodeSnapshotStream(t, m), encodeSnapshotStream(t, twin)) {
				t.Error("after the power cuts the snapshot of the state on disk differs from that in memory")
			}
			t.Logf("%d power cuts", cuts)
		})
	}
}

func encodeSnapshotStream(t *testing.T, m *fsm.Machine) []byte {
	t.Helper()
	v := m.View()
	defer v.Release()
	var b bytes.Buffer
	if _, err := v.WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// randomEntryGenerator makes entries that affect the same keys.
type randomEntryGenerator struct {
	rnd    *rand.Rand
	now    fsm.Time
	lease  fsm.LeaseTime
	tokens map[string]uint64 // by namespace and key
	team   int               // the number of the second namespace; 0: there was none yet
}

func (g *randomEntryGenerator) rememberFencingTokens(results []fsm.Result) {
	for _, r := range results {
		if r.Record != nil {
			g.tokens[r.Record.Namespace+r.Record.Key] = r.Record.Token
		}
	}
}

func (g *randomEntryGenerator) nextEntry() *fsm.Entry {
	step := time.Duration(g.rnd.Int64N(int64(time.Minute)))
	if g.rnd.IntN(20) == 0 {
		step = time.Duration(g.rnd.Int64N(int64(5 * 24 * time.Hour)))
	}
	g.now, g.lease = g.now.Add(step), g.lease.Add(step-step/10)
	e := &fsm.Entry{TimeUs: int64(g.now), LeaseTimeUs: int64(g.lease)}
	if g.rnd.IntN(5) == 0 {
		e.Commands = []*fsm.Command{{Op: fsmpb.Op_OP_SWEEP, Limit: uint32(1 + g.rnd.IntN(300))}}
		return e
	}
	for range 1 + g.rnd.IntN(40) {
		e.Commands = append(e.Commands, g.nextCommand())
	}
	if g.team == 0 || g.rnd.IntN(50) == 0 { // another namespace replaces the last one
		e.Commands = append(e.Commands,
			&fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_DELETE, Namespace: g.currentSecondNamespace(), Force: true})
		g.team++
		e.Commands = append(e.Commands,
			&fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: g.currentSecondNamespace()}, g.nextCommand())
	}
	return e
}

func (g *randomEntryGenerator) currentSecondNamespace() string { return fmt.Sprintf("team-%d", g.team) }

func (g *randomEntryGenerator) nextCommand() *fsm.Command {
	pick := func(s ...string) string { return s[g.rnd.IntN(len(s))] }
	key, namespace := fmt.Sprintf("order-%08d", g.rnd.IntN(2000)), pick("default", g.currentSecondNamespace())
	c := &fsm.Command{
		Op:        []fsmpb.Op{1, 1, 1, 1, 1, 2, 2, 2, 3, 4, 5, 6, 7, 15, 13}[g.rnd.IntN(15)],
		Namespace: namespace, Key: key, Token: g.tokens[namespace+key], AttemptId: pick("a", "b", "c", fmt.Sprint(g.rnd.Uint32())),
		RequestDigest: pick("d", "d", "d", "e"), OutcomeDigest: pick("o1", "o2"), Verdict: fsmpb.Verdict(1 + g.rnd.IntN(3)),
		HasResponse: true, Response: bytes.Repeat([]byte{'1'}, 1+g.rnd.IntN(400)),
	}
	switch {
	case c.Op == fsmpb.Op_OP_RESERVE && g.rnd.IntN(6) == 0:
		c.Key, c.Fingerprint = "", pick("trade:x", "trade:y")
	case c.Op == fsmpb.Op_OP_REPLAYS:
		c.Replays = &fsmpb.ReplayBatch{NodeId: "n1", Sequence: uint64(g.now), Counts: []*fsmpb.ReplayCount{
			{Namespace: namespace, Key: key, Token: c.Token, Count: 2, LastUs: int64(g.now)},
		}}
	}
	return c
}

// TestOpenViewDelaysTheRemovalOfItsState reads a view after its state was closed and is
// about to be removed, as when a snapshot replaces it.
func TestOpenViewDelaysTheRemovalOfItsState(t *testing.T) {
	t.Parallel()
	s := mustOpenDiskState(t, vfs.NewMem())
	s.Commit([]fsm.Change{{Key: []byte("a"), Value: []byte("1")}, {Key: []byte("b"), Value: []byte("2")}})
	f := s.Freeze()
	s.Commit([]fsm.Change{{Key: []byte("a"), Value: []byte("3")}}, fsm.Span{From: []byte("b"), To: []byte("c")})
	if _, ok := s.Get([]byte("b"), nil); ok {
		t.Error("a key can still be read after its span was cleared")
	}
	gone := false
	s.Remove(func() { gone = true })
	if v, ok := f.Get([]byte("a"), nil); !ok || string(v) != "1" || gone {
		t.Errorf("read from a view of a replaced state = %q, %v, state removed = %v; want 1, true and false",
			v, ok, gone)
	}
	f.Release()
	if !gone {
		t.Error("the replaced state was not removed when its last view was released")
	}
}

// TestClosingTheStateDoesNotWaitForFreeSpace closes a state that has no space to write itself to
// the disk. The next start applies more of the log instead.
func TestClosingTheStateDoesNotWaitForFreeSpace(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMem()
	tried := make(chan struct{})
	var once sync.Once
	s := mustOpenDiskState(t, errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind != errorfs.OpCreate || !strings.HasSuffix(op.Path, ".sst") {
			return nil
		}
		once.Do(func() { close(tried) })
		return syscall.ENOSPC
	})))
	s.Commit([]fsm.Change{{Key: []byte("a"), Value: []byte("1")}})
	s.commitWriteBuffer()
	if _, err := s.db.AsyncFlush(); err != nil {
		t.Fatal(err)
	}
	nodetest.Receive(t, tried)
	disk.TestingSetDiskUsage(vfs.DiskUsage{TotalBytes: 1 << 30})
	if err := s.Flush(); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("flush on a full disk: err = %v, want ENOSPC", err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}

// TestStateIOErrorHaltsTheNode checks that haltOnError passes an error to the function
// that halts the node.
func TestStateIOErrorHaltsTheNode(t *testing.T) {
	t.Parallel()
	ended := errors.New("the node ends here")
	s := &diskState{failed: func(error) { panic(ended) }}
	defer func() {
		if recover() != ended {
			t.Error("an I/O error of the state was ignored, want the node to halt")
		}
	}()
	s.haltOnError(errors.New("input/output error"))
}

func TestFailedFlushHaltsTheNodeUnlessItIsTransient(t *testing.T) {
	t.Parallel()
	for cause, ends := range map[syscall.Errno]bool{syscall.EACCES: true, syscall.ENOENT: true, syscall.EIO: true, syscall.EROFS: true, syscall.EMFILE: false} {
		var tries atomic.Int32
		halts := &haltRecorder{}
		disk := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".sst") && tries.Add(1) == 1 {
				return cause
			}
			return nil
		}))
		s, err := openDiskState("state", stateOptions{FS: disk, Logger: slog.New(slog.DiscardHandler), Failed: func(err error) { halts.add(toHaltError(err)) }})
		must(t, err)
		s.Commit([]fsm.Change{{Key: []byte("a"), Value: []byte("1")}})
		must(t, s.Flush())
		must(t, s.Close())
		if got := halts.all(); (len(got) > 0) != ends {
			t.Errorf("flush that fails with %q: halts = %v, want a halt = %t", cause, got, ends)
		} else if ends {
			assertHaltError(t, got[0], ExitStalled, cause.Error())
		}
	}
}

// Earlier releases cannot open a later format.
func TestPebbleFormatIsPinned(t *testing.T) {
	t.Parallel()
	log, state := mustOpenLog(t, newCrashableDisk(t), false), mustOpenDiskState(t, vfs.NewMem())
	defer log.Close()
	defer state.Close()
	if l, s := log.db.FormatMajorVersion(), state.db.FormatMajorVersion(); l != 24 || s != 24 {
		t.Errorf("the log has format %d and the state %d, want 24", l, s)
	}
}
