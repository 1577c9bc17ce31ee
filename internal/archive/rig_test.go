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
	me      = Owner{ClusterID: "c0ffee", Instance: "a1"}
	errAway = errors.New("the target is away")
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
	damaged     string
	tight       bool
	behind      bool
	turn        float64

	read        int      // entries
	opened      []string // files
	checkpoints int
	linked      map[string]string // the files of the present checkpoint
}

func hashAt(index uint64) uint64 { return 1000 + index }

func (n *fakeNode) with(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

// add appends an entry, and returns its index. As in raft, only commands and configurations
// reach the state machine.
func (n *fakeNode) add(kind raft.LogType, commands ...*fsm.Command) uint64 {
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

func (n *fakeNode) decide() uint64 { return n.decideBytes(0) }

func (n *fakeNode) decideBytes(size int) uint64 {
	return n.add(raft.LogCommand, &fsm.Command{Op: fsmpb.Op_OP_COMMIT, Key: "order-0001", Response: make([]byte, size)})
}

func (n *fakeNode) tick() uint64 { return n.add(raft.LogCommand, &fsm.Command{Op: fsmpb.Op_OP_TICK}) }

// cutLog deletes all entries, as a snapshot does.
func (n *fakeNode) cutLog() { n.with(func() { n.first = n.applied + 1 }) }

// setTables gives the state tables of these names. The content of each is unique to its name and state.
func (n *fakeNode) setTables(names ...string) {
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
		Owner: me, Index: n.applied, Time: n.times[n.applied-1], StateHash: hashAt(n.applied),
		Committed: uint64(len(n.log)) - n.uncommitted, Now: fsm.TimeOf(time.Now()), Behind: n.behind, Phase: n.turn,
	}, true
}

func (n *fakeNode) Index() (index uint64) {
	n.with(func() { index = n.applied })
	return index
}

func (n *fakeNode) Entry(index uint64, l *raft.Log) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if index < n.first || index > uint64(len(n.log)) {
		return raft.ErrLogNotFound
	}
	n.read++
	*l = n.log[index-1]
	return nil
}

func (n *fakeNode) IsDiskLowOnSpace() (tight bool) {
	n.with(func() { tight = n.tight })
	return tight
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
	c := &fakeCheckpoint{n, Base{ClusterID: me.ClusterID, Index: n.applied, Time: n.times[n.applied-1], StateHash: hashAt(n.applied)}}
	for _, name := range slices.Sorted(maps.Keys(n.linked)) {
		f := File{Name: name, Size: int64(len(n.linked[name]))}
		if name != "manifest" {
			f.Stamp = fmt.Sprint(n.state, "/", name)
		}
		c.list.Files = append(c.list.Files, f)
	}
	return c, nil
}

// links returns the names of the files that a checkpoint keeps on the disk.
func (n *fakeNode) links() (names []string) {
	n.with(func() { names = slices.Sorted(maps.Keys(n.linked)) })
	return names
}

// takeOpened returns the files that were opened since the last call.
func (n *fakeNode) takeOpened() (names string) {
	n.with(func() { names, n.opened = strings.Join(n.opened, " "), nil })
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
	if !linked || name == c.damaged {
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
	c.with(func() { delete(c.linked, name) })
	return nil
}

func (c *fakeCheckpoint) Close() error {
	c.with(func() { c.linked = nil })
	return nil
}

// rig runs a writer between a fakeNode and a target, on the clock of synctest.
type rig struct {
	*testing.T
	*Writer
	node     *fakeNode
	memory   *targettest.Memory
	settings Settings
	dataDir  string
	crash    func() // ends the writer without Finish
}

// withRig calls test with a writer that has not started. The node has one entry, and the tables a and b.
func withRig(t *testing.T, test func(r *rig)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := &rig{T: t, node: &fakeNode{t: t, dir: t.TempDir()}, memory: new(targettest.Memory), dataDir: t.TempDir(), crash: func() {}}
		r.settings.Target = r.memory
		r.node.setTables("a", "b")
		r.node.decide()
		defer func() { r.crash() }()
		test(r)
	})
}

// start starts a writer, and lets it do what is due at once.
func (r *rig) start() {
	w := NewWriter(r.settings, "n1", r.dataDir, r.node, slog.New(slog.DiscardHandler))
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { w.Run(ctx) })
	r.Writer = w
	r.crash = func() {
		cancel()
		running.Wait()
	}
	synctest.Wait()
}

func (r *rig) stop() {
	r.crash()
	r.Finish()
}

func (r *rig) pass(d time.Duration) {
	r.node.with(func() {}) // orders what the test has read before what the writer does next
	time.Sleep(d)
	synctest.Wait()
}

// busyHours lets hours pass. In each the node decides once, and replaces one of its tables.
func (r *rig) busyHours(hours int) {
	for range hours {
		r.node.setTables("a", fmt.Sprint("t", r.node.decide()))
		r.pass(time.Hour)
	}
}

// onFiles makes hook the target's hook for the uploads of files alone.
func (r *rig) onFiles(hook targettest.Hook) {
	r.memory.SetHook(func(ctx context.Context, op targettest.Op, name string) error {
		if op != targettest.Put || !strings.HasPrefix(name, me.Prefix(KindFile)) {
			return nil
		}
		return hook(ctx, op, name)
	})
}

func slow(d time.Duration) targettest.Hook {
	return func(ctx context.Context, _ targettest.Op, _ string) error {
		_ = sleep.For(ctx, d)
		return ctx.Err()
	}
}

// stored returns the target without its faults.
func (r *rig) stored() target.Target {
	if r.settings.Target == r.memory {
		return r.memory.Clone()
	}
	return r.settings.Target
}

// names returns the writer's objects of a kind, in the order of their names.
func (r *rig) names(kind Kind) (names []Name) {
	err := r.stored().List(r.Context(), me.Prefix(kind), func(o target.Object) error {
		if name, ok := ParseName(o.Name); ok {
			names = append(names, name)
		}
		return nil
	})
	if err != nil {
		r.Fatal(err)
	}
	slices.SortFunc(names, func(a, b Name) int { return cmp.Compare(a.String(), b.String()) })
	return names
}

// segments returns all segments, and checks each against the node's log.
func (r *rig) segments() (all []*Segment) {
	r.Helper()
	from := r.stored()
	for _, name := range r.names(KindSegment) {
		s, err := GetSegment(r.Context(), from, name)
		if err != nil {
			r.Fatal(err)
		}
		for _, got := range s.Entries {
			want := r.node.log[got.Index-1]
			if got.Term != want.Term || got.Type != want.Type || !bytes.Equal(got.Data, want.Data) {
				r.Fatalf("in the segment %s, entry %d differs from that in the node's log", name, got.Index)
			}
		}
		if s.Time != r.node.times[name.Last-1] || s.StateHash != 0 && s.StateHash != hashAt(name.Last) {
			r.Fatalf("%s has another time or state hash (%d) than its last entry", name, s.StateHash)
		}
		all = append(all, s)
	}
	return all
}

// isWhole reports whether a list can be read, and all its files have their hashes.
func (r *rig) isWhole(name Name) bool {
	from := r.stored()
	list, err := GetBase(r.Context(), from, name)
	return err == nil && !slices.ContainsFunc(list.Files, func(f File) bool {
		object, err := from.Get(r.Context(), me.File(f.SHA256).String())
		if err != nil {
			return true
		}
		defer object.Close()
		content, _ := io.ReadAll(object)
		return fileOf(string(content)) != me.File(f.SHA256).String()
	})
}

func fileOf(content string) string {
	return me.File(fmt.Sprintf("%x", sha256.Sum256([]byte(content)))).String()
}

// reachFrom returns where the segments after index end, or have their first gap.
func (r *rig) reachFrom(index uint64) uint64 {
	for _, s := range r.names(KindSegment) {
		if s.First <= index+1 {
			index = max(index, s.Last)
		}
	}
	return index
}

// reach returns where a restore from the objects would end, or 0.
func (r *rig) reach() uint64 {
	for _, base := range slices.Backward(r.names(KindBase)) {
		if r.isWhole(base) {
			return r.reachFrom(base.Last)
		}
	}
	return 0
}

// wantAll checks that a restore would lose nothing, and that the writer says so.
func (r *rig) wantAll() {
	r.Helper()
	r.segments()
	index := r.node.Index()
	want := Status{Index: index, Time: r.node.times[index-1]}
	if got := r.Status(); got != want || r.reach() != index || len(r.Warnings()) > 0 {
		r.Fatalf("the node is at index %d, a restore would reach %d, status = %+v, warnings = %v; "+
			"want all entries archived, without lag or warning", index, r.reach(), got, r.Warnings())
	}
}

func (r *rig) want(count int, kind Kind) {
	r.Helper()
	if got := r.names(kind); len(got) != count {
		r.Fatalf("the archive has the %s %v, want %d of them", kind, got, count)
	}
}

func (r *rig) wantWarning(kind, detail string) {
	r.Helper()
	if got := r.Warnings(); len(got) != 1 || got[0].Kind != kind || !strings.Contains(got[0].Detail, detail) {
		r.Fatalf("archive warnings = %+v, want only %s with %q", got, kind, detail)
	}
}
