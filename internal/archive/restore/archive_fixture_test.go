package restore

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/archive/target"
	"github.com/onced/onced/internal/archive/target/targettest"
)

// archivedHistory is the log of a cluster, the state after each entry, and an archive of parts of both.
type archivedHistory struct {
	*targettest.Memory
	t     testing.TB
	dir   string
	steps []entryWithState // by index
}

type entryWithState struct {
	entry raft.Log
	Point // of the machine, which a no-op does not move
	hash  uint64
	state []fsm.Change // only for the first maxSavedStates entries
}

const (
	maxSavedStates = 100
	clusterID      = "c0ffee"
)

// newHistoryWithEmptyArchive returns a log with that many entries, and an empty archive. Every seventh entry is a
// no-op. Some entries have the time of the one before, and some an earlier time.
func newHistoryWithEmptyArchive(t testing.TB, entries uint64) *archivedHistory {
	h := &archivedHistory{Memory: new(targettest.Memory), t: t, dir: t.TempDir(), steps: make([]entryWithState, 1)}
	engine := fsm.NewMemory()
	m := fsm.New(engine)
	rnd := rand.New(rand.NewPCG(66, entries))
	now := time.Date(2024, 6, 1, 0, 0, 0, 0, time.UTC)
	for index := uint64(1); index <= entries; index++ {
		s := entryWithState{entry: raft.Log{Index: index, Term: 1 + index/7, Type: raft.LogNoop}}
		if index%7 != 0 {
			now = now.Add(time.Duration(rnd.IntN(5)-1) * time.Second)
			e := &fsm.Entry{TimeUs: now.UnixMicro(), Commands: []*fsm.Command{commandForLogIndex(m, index)}}
			s.entry.Type, s.entry.Data = raft.LogCommand, must(fsm.EncodeEntry(e))
			if r := m.Apply(index, e)[0]; r.Code != "" {
				t.Fatalf("entry %d of the test's log was rejected: %+v", index, r)
			}
		}
		s.Point, s.hash = Point{m.Index(), m.Now()}, m.StateHash()
		if index <= maxSavedStates {
			engine.Scan(fsm.Span{From: []byte{0}, To: []byte{0xff}}, func(key, value []byte) bool {
				s.state = append(s.state, fsm.Change{Key: slices.Clone(key), Value: append([]byte{}, value...)})
				return true
			})
		}
		h.steps = append(h.steps, s)
	}
	return h
}

func commandForLogIndex(m *fsm.Machine, index uint64) *fsm.Command {
	if index == 1 {
		return &fsm.Command{Op: fsmpb.Op_OP_INIT, ClusterId: clusterID}
	}
	key := fmt.Sprintf("order-%04d", index/2)
	if r, ok := m.Record("default", key); ok {
		return &fsm.Command{Op: fsmpb.Op_OP_COMMIT, Namespace: "default", Key: key, Token: r.Token, OutcomeDigest: "o"}
	}
	return &fsm.Command{Op: fsmpb.Op_OP_RESERVE, Namespace: "default", Key: key, RequestDigest: "sha256-0", AttemptId: "attempt-000000000001"}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func archiveOwnerOf(instance string) archive.Owner {
	return archive.Owner{ClusterID: clusterID, Instance: instance}
}

// archiveBase archives the state after an entry. Its files are parts of a list of all keys and values.
func (h *archivedHistory) archiveBase(instance string, index uint64) *archive.Base {
	return h.archiveBaseWithState(instance, index, h.steps[index].state)
}

func (h *archivedHistory) archiveBaseWithState(instance string, index uint64, state []fsm.Change) *archive.Base {
	s := h.steps[index]
	b := &archive.Base{ClusterID: clusterID, Instance: instance, NodeID: instance[:2], Index: s.Index, Time: s.Time, StateHash: s.hash}
	h.addFileToBase(b, "LOCK", nil)
	h.addFileToBase(b, "1.json", must(json.Marshal(state[:len(state)/2])))
	h.addFileToBase(b, "2.json", must(json.Marshal(state[len(state)/2:])))
	return b
}

func (h *archivedHistory) addFileToBase(b *archive.Base, name string, content []byte) {
	f := archive.File{Name: name, Size: int64(len(content)), SHA256: fmt.Sprintf("%x", sha256.Sum256(content))}
	b.Files = append(b.Files, f)
	h.Set(b.Owner().File(f.SHA256).String(), content)
	h.Set(b.Name().String(), b.Encode())
}

// archiveSegment archives the entries from first to last.
func (h *archivedHistory) archiveSegment(instance string, first, last uint64) *archive.Segment {
	s := &archive.Segment{Owner: archiveOwnerOf(instance), Time: h.steps[last].Time}
	if h.steps[last].Index == last {
		s.StateHash = h.steps[last].hash
	}
	for _, step := range h.steps[first : last+1] {
		s.Entries = append(s.Entries, step.entry)
	}
	h.Set(s.Name().String(), s.Encode())
	return s
}

// archiveBaseAndSegments archives a base at the first index, and a segment up to each of the others.
func (h *archivedHistory) archiveBaseAndSegments(instance string, indexes ...uint64) (segments []*archive.Segment) {
	h.archiveBase(instance, indexes[0])
	for i, last := range indexes[1:] {
		segments = append(segments, h.archiveSegment(instance, indexes[i]+1, last))
	}
	return segments
}

// flipBitInObject changes one bit of an object.
func (h *archivedHistory) flipBitInObject(name archive.Name) {
	content := h.Bytes(name.String())
	content[len(content)/2] ^= 1
	h.Set(name.String(), content)
}

func (h *archivedHistory) newRestoreJob(from target.Target, until Until) *Job {
	job := NewJob(must(ChooseCluster(must(Scan(h.t.Context(), from)), clusterID)))
	job.Until, job.pause = until, 0
	return job
}

// runRestoreAndCheckState fails the test if the job gives a state that the cluster never had.
func (h *archivedHistory) runRestoreAndCheckState(ctx context.Context, job *Job) (Result, error) {
	h.t.Helper()
	to := &memoryReplica{dir: h.dir}
	got, err := job.Run(ctx, to)
	if err != nil {
		return got, err
	}
	want := h.steps[to.machine.Index()]
	if to.machine.StateHash() != want.hash || got.StateHash != want.hash || got.Point != want.Point || !job.Until.includes(got.Point) {
		h.t.Fatalf("restore until %+v = %+v, want a state within that limit, with the hash %016x that "+
			"the cluster had at %v", job.Until, got, want.hash, want.Point)
	}
	return got, nil
}

func (h *archivedHistory) restoreUntil(until Until) (Result, error) {
	h.t.Helper()
	return h.runRestoreAndCheckState(h.t.Context(), h.newRestoreJob(h, until))
}

// memoryReplica is a Replica in memory, for the bases of a history.
type memoryReplica struct {
	dir     string
	machine *fsm.Machine
}

func (r *memoryReplica) Install(b *archive.Base, write func(string) error, check func(*fsm.Machine) error) (m *fsm.Machine, err error) {
	if err := write(r.dir); err != nil {
		return nil, err
	}
	engine := fsm.NewMemory()
	for _, f := range b.Files {
		if filepath.Ext(f.Name) != ".json" {
			continue
		}
		var changes []fsm.Change
		if err := json.Unmarshal(must(os.ReadFile(filepath.Join(r.dir, f.Name))), &changes); err != nil {
			return nil, err
		}
		engine.Commit(changes)
	}
	if r.machine, _, err = fsm.Open(engine); err != nil {
		return nil, err
	}
	return r.machine, check(r.machine)
}

func (r *memoryReplica) Apply(l *raft.Log) error {
	if l.Type != raft.LogCommand {
		return nil
	}
	e, err := fsm.DecodeEntry(l.Data)
	if err == nil {
		r.machine.Apply(l.Index, e)
	}
	return err
}
