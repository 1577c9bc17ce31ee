package archive

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/archive/target"
	"github.com/onced/onced/internal/archive/target/targettest"
	"github.com/onced/onced/internal/sleep"
)

var (
	testOwner     = Owner{ClusterID: "c0ffee", Instance: "a1"}
	errTargetDown = errors.New("the target is away")
)

// fakeNode is a Source with a log, and a state of a few files.
type fakeNode struct {
	t   *testing.T
	dir string // for the files that are opened

	mu          sync.Mutex
	log         []raft.Log // log[i] has the index i+1
	times       []fsm.Time // the log time after each entry
	first       uint64     // the entries before it are cut off
	applied     uint64
	uncommitted uint64 // how many applied entries raft has not given to the state machine
	tables      map[string]string
	state       int // rises when a snapshot replaces the state
	damagedFile string
	lowOnSpace  bool
	behind      bool
	phase       float64

	entriesRead int      // entries
	opened      []string // files
	checkpoints int
	linked      map[string]string // the files of the present checkpoint
}

func fakeStateHashAt(index uint64) uint64 { return 1000 + index }

func (n *fakeNode) withLock(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

// appendEntry appends an entry, and returns its index. As in raft, only commands and configurations
// reach the state machine.
func (n *fakeNode) appendEntry(kind raft.LogType, commands ...*fsm.Command) uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	index := uint64(len(n.log) + 1)
	l := raft.Log{Index: index, Term: 1 + index/3, Type: kind}
	at := fsm.TimeOf(time.Now())
	if kind == raft.LogCommand {
		var err error
		if l.Data, err = fsm.EncodeEntry(&fsm.Entry{TimeUs: int64(at), Commands: commands}); err != nil {
			n.t.Fatal(err)
		}
	} else {
		at = n.times[index-2]
	}
	if kind == raft.LogConfiguration {
		l.Data = []byte("members")
	}
	n.log, n.times = append(n.log, l), append(n.times, at)
	if kind == raft.LogCommand || kind == raft.LogConfiguration {
		n.applied = index
	}
	return index
}

func (n *fakeNode) appendKeyCommit() uint64 { return n.appendKeyCommitOfSize(0) }

func (n *fakeNode) appendKeyCommitOfSize(size int) uint64 {
	return n.appendEntry(raft.LogCommand, &fsm.Command{Op: fsmpb.Op_OP_COMMIT, Key: "order-0001", Response: make([]byte, size)})
}

func (n *fakeNode) appendTick() uint64 {
	return n.appendEntry(raft.LogCommand, &fsm.Command{Op: fsmpb.Op_OP_TICK})
}

// dropAllAppliedLogEntries deletes all entries, as a snapshot does.
func (n *fakeNode) dropAllAppliedLogEntries() { n.withLock(func() { n.first = n.applied + 1 }) }

// setTableFiles gives the state tables of these names. The content of each is unique to its name and state.
func (n *fakeNode) setTableFiles(names ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.tables = map[string]string{}
	for _, name := range names {
		n.tables[name] = fmt.Sprintf("table %s of state %d", name, n.state)
	}
}

func (n *fakeNode) Position() (Position, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return Position{
		Owner: testOwner, Index: n.applied, Time: n.times[n.applied-1], StateHash: fakeStateHashAt(n.applied),
		Committed: uint64(len(n.log)) - n.uncommitted, Now: fsm.TimeOf(time.Now()), Behind: n.behind, Phase: n.phase,
	}, true
}

func (n *fakeNode) Index() (index uint64) {
	n.withLock(func() { index = n.applied })
	return index
}

func (n *fakeNode) Entry(index uint64, l *raft.Log) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if index < n.first || index > uint64(len(n.log)) {
		return raft.ErrLogNotFound
	}
	n.entriesRead++
	*l = n.log[index-1]
	return nil
}

func (n *fakeNode) IsDiskLowOnSpace() (low bool) {
	n.withLock(func() { low = n.lowOnSpace })
	return low
}

func (n *fakeNode) Checkpoint() (Checkpoint, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.linked != nil {
		n.t.Error("the writer asked for a second checkpoint before it closed the first")
	}
	n.checkpoints++
	n.linked = maps.Clone(n.tables)
	n.linked["manifest"] = fmt.Sprint("manifest at ", n.applied)
	c := &fakeCheckpoint{n, Base{
		ClusterID: testOwner.ClusterID, Index: n.applied, Time: n.times[n.applied-1],
		StateHash: fakeStateHashAt(n.applied),
	}}
	for _, name := range slices.Sorted(maps.Keys(n.linked)) {
		f := File{Name: name, Size: int64(len(n.linked[name]))}
		if name != "manifest" {
			f.Stamp = fmt.Sprint(n.state, "/", name)
		}
		c.list.Files = append(c.list.Files, f)
	}
	return c, nil
}

// checkpointFileNames returns the names of the files that a checkpoint keeps on the disk.
func (n *fakeNode) checkpointFileNames() (names []string) {
	n.withLock(func() { names = slices.Sorted(maps.Keys(n.linked)) })
	return names
}

// takeOpenedFiles returns the files that were opened since the last call.
func (n *fakeNode) takeOpenedFiles() (names string) {
	n.withLock(func() { names, n.opened = strings.Join(n.opened, " "), nil })
	return names
}

type fakeCheckpoint struct {
	*fakeNode
	list Base
}

func (c *fakeCheckpoint) List() *Base { return &c.list }

func (c *fakeCheckpoint) Open(name string) (*os.File, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	content, linked := c.linked[name]
	if !linked || name == c.damagedFile {
		return nil, fmt.Errorf("%s is damaged", name)
	}
	c.opened = append(c.opened, name)
	path := filepath.Join(c.dir, name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		return nil, err
	}
	return os.Open(path)
}

func (c *fakeCheckpoint) Unlink(name string) error {
	c.withLock(func() { delete(c.linked, name) })
	return nil
}

func (c *fakeCheckpoint) Close() error {
	c.withLock(func() { c.linked = nil })
	return nil
}

// writerFixture runs a writer between a fakeNode and a target, on the clock of synctest.
type writerFixture struct {
	*testing.T
	*Writer
	node        *fakeNode
	memory      *targettest.Memory
	settings    Settings
	dataDir     string
	crashWriter func() // ends the writer without Finish
}

// withWriterFixture calls test with a writer that has not started. The node has one entry, and the tables a and b.
func withWriterFixture(t *testing.T, test func(f *writerFixture)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := &writerFixture{
			T: t, node: &fakeNode{t: t, dir: t.TempDir()}, memory: new(targettest.Memory),
			dataDir: t.TempDir(), crashWriter: func() {},
		}
		f.settings.Target = f.memory
		f.node.setTableFiles("a", "b")
		f.node.appendKeyCommit()
		defer func() { f.crashWriter() }()
		test(f)
	})
}

// startWriter starts a writer, and lets it do what is due at once.
func (f *writerFixture) startWriter() {
	w := NewWriter(f.settings, "n1", f.dataDir, f.node, slog.New(slog.DiscardHandler))
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { w.Run(ctx) })
	f.Writer = w
	f.crashWriter = func() {
		cancel()
		running.Wait()
	}
	synctest.Wait()
}

func (f *writerFixture) stopWriter() {
	f.crashWriter()
	f.Finish()
}

func (f *writerFixture) advanceTime(d time.Duration) {
	f.node.withLock(func() {}) // orders what the test has read before what the writer does next
	time.Sleep(d)
	synctest.Wait()
}

// advanceHoursWithWrites lets hours pass. In each the node decides once, and replaces one of its tables.
func (f *writerFixture) advanceHoursWithWrites(hours int) {
	for range hours {
		f.node.setTableFiles("a", fmt.Sprint("t", f.node.appendKeyCommit()))
		f.advanceTime(time.Hour)
	}
}

// setFileUploadHook makes hook the target's hook for the uploads of files alone.
func (f *writerFixture) setFileUploadHook(hook targettest.Hook) {
	f.memory.SetHook(func(ctx context.Context, op targettest.Op, name string) error {
		if op != targettest.Put || !strings.HasPrefix(name, testOwner.Prefix(KindFile)) {
			return nil
		}
		return hook(ctx, op, name)
	})
}

func delayHook(d time.Duration) targettest.Hook {
	return func(ctx context.Context, _ targettest.Op, _ string) error {
		_ = sleep.For(ctx, d)
		return ctx.Err()
	}
}

// targetWithoutFaults returns the target without its faults.
func (f *writerFixture) targetWithoutFaults() target.Target {
	if f.settings.Target == f.memory {
		return f.memory.Clone()
	}
	return f.settings.Target
}

// objectNames returns the writer's objects of a kind, in the order of their names.
func (f *writerFixture) objectNames(kind Kind) (names []Name) {
	err := f.targetWithoutFaults().List(f.Context(), testOwner.Prefix(kind), func(o target.Object) error {
		if name, ok := ParseName(o.Name); ok {
			names = append(names, name)
		}
		return nil
	})
	if err != nil {
		f.Fatal(err)
	}
	slices.SortFunc(names, func(a, b Name) int { return cmp.Compare(a.String(), b.String()) })
	return names
}

// verifiedSegments returns all segments, and checks each against the node's log.
func (f *writerFixture) verifiedSegments() (all []*Segment) {
	f.Helper()
	from := f.targetWithoutFaults()
	for _, name := range f.objectNames(KindSegment) {
		s, err := GetSegment(f.Context(), from, name)
		if err != nil {
			f.Fatal(err)
		}
		for _, got := range s.Entries {
			want := f.node.log[got.Index-1]
			if got.Term != want.Term || got.Type != want.Type || !bytes.Equal(got.Data, want.Data) {
				f.Fatalf("in the segment %s, entry %d differs from that in the node's log", name, got.Index)
			}
		}
		if s.Time != f.node.times[name.Last-1] || s.StateHash != 0 && s.StateHash != fakeStateHashAt(name.Last) {
			f.Fatalf("%s has another time or state hash (%d) than its last entry", name, s.StateHash)
		}
		all = append(all, s)
	}
	return all
}

// isBaseComplete reports whether a list can be read, and all its files have their hashes.
func (f *writerFixture) isBaseComplete(name Name) bool {
	from := f.targetWithoutFaults()
	list, err := GetBase(f.Context(), from, name)
	return err == nil && !slices.ContainsFunc(list.Files, func(file File) bool {
		object, err := from.Get(f.Context(), testOwner.File(file.SHA256).String())
		if err != nil {
			return true
		}
		defer object.Close()
		content, _ := io.ReadAll(object)
		return objectNameForContent(string(content)) != testOwner.File(file.SHA256).String()
	})
}

func objectNameForContent(content string) string {
	return testOwner.File(fmt.Sprintf("%x", sha256.Sum256([]byte(content)))).String()
}

// restorableIndexFrom returns where the segments after index end, or have their first gap.
func (f *writerFixture) restorableIndexFrom(index uint64) uint64 {
	for _, s := range f.objectNames(KindSegment) {
		if s.First <= index+1 {
			index = max(index, s.Last)
		}
	}
	return index
}

// restorableIndex returns where a restore from the objects would end, or 0.
func (f *writerFixture) restorableIndex() uint64 {
	for _, base := range slices.Backward(f.objectNames(KindBase)) {
		if f.isBaseComplete(base) {
			return f.restorableIndexFrom(base.Last)
		}
	}
	return 0
}

// assertFullyArchived checks that a restore would lose nothing, and that the writer says so.
func (f *writerFixture) assertFullyArchived() {
	f.Helper()
	f.verifiedSegments()
	index := f.node.Index()
	want := Status{Index: index, Time: f.node.times[index-1]}
	if got := f.Status(); got != want || f.restorableIndex() != index || len(f.Warnings()) > 0 {
		f.Fatalf("the node is at index %d, a restore would reach %d, status = %+v, warnings = %v; "+
			"want all entries archived, without lag or warning", index, f.restorableIndex(), got, f.Warnings())
	}
}

func (f *writerFixture) assertObjectCount(count int, kind Kind) {
	f.Helper()
	if got := f.objectNames(kind); len(got) != count {
		f.Fatalf("the archive has the %s %v, want %d of them", kind, got, count)
	}
}

func (f *writerFixture) assertWarning(kind, detail string) {
	f.Helper()
	if got := f.Warnings(); len(got) != 1 || got[0].Kind != kind || !strings.Contains(got[0].Detail, detail) {
		f.Fatalf("archive warnings = %+v, want only %s with %q", got, kind, detail)
	}
}
