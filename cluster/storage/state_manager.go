package storage

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/fsowner"
)

// States manages the state of a node. It is in a numbered directory; while a
// snapshot is being installed, there is a second one. A state is complete if
// fsm.Open finds a state machine in it, because that is written last.
type States struct {
	dir     string       // empty: in memory
	options stateOptions // for each state
	number  int          // of the present state
	engine  stateEngine
	mu      sync.Mutex // held to replace engine, and to read it beside raft's goroutine

	wrap func(fsm.Engine) fsm.Engine // of a state in memory; may be nil

	readWorkers         atomic.Int32 // of ReadAhead
	scratches           atomic.Int64
	received            atomic.Pointer[verifiedReceivedCheckpoint] // until it is installed
	refused             atomic.Bool                                // a checkpoint was refused, and nothing was installed since
	snapshotLackedSpace atomic.Bool                                // see SnapshotLackedRoom
}

// stateEngine is an fsm.Engine that can be flushed and removed.
type stateEngine interface {
	fsm.Engine
	Flush() error
	Close() error
	Remove(gone func())
}

// memoryState is the state of a node without a data directory.
type memoryState struct{ fsm.Engine }

func (memoryState) Flush() error       { return nil }
func (memoryState) Close() error       { return nil }
func (memoryState) Remove(gone func()) { gone() }

func (s *States) newMemoryEngine() stateEngine {
	if s.wrap != nil {
		return memoryState{s.wrap(fsm.NewMemory())}
	}
	return memoryState{fsm.NewMemory()}
}

// WrapState makes each state of the node pass through wrap, which may simulate a disk. If the
// result has a method Bytes() uint64, that is the size of the state.
func (m *Memory) WrapState(wrap func(fsm.Engine) fsm.Engine) { m.states.wrap = wrap }

// acquireEngine returns the present state, which stays open until done is called, or nil if it is
// closed. A snapshot may replace it meanwhile.
func (s *States) acquireEngine() (e stateEngine, done func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	d, ok := s.engine.(*diskState)
	if !ok {
		return s.engine, func() {}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return nil, func() {}
	}
	d.refs++
	return d, func() { _ = d.unref() }
}

// Open returns the state machine of the complete state, or a new one. The state
// must not be older than the newest snapshot: raft's log continues from there, the
// entries in between would be missing, and keys would be granted twice. A damaged
// list of files opens as an empty state (cockroachdb/pebble#4560), so this check
// also detects such damage.
func (s *States) Open(snapshot uint64) (*fsm.Machine, error) {
	if s.dir == "" {
		if s.engine == nil {
			s.engine = s.newMemoryEngine()
		}
		return openOrCreateStateMachine(s.engine)
	}

	s.removeScratchDirs()
	numbers, err := s.listStateDirNumbers()
	if err != nil {
		return nil, Refusef("state directory %s cannot be read: %w", s.dir, err)
	}

	var found uint64
	for _, n := range numbers {
		e, err := openDiskState(s.stateDirPath(n), s.options)
		if err != nil {
			if isDiskFullError(err) {
				return nil, Refusef("%w", err)
			}
			return nil, newDamagedStateError(s.dir, err)
		}
		m, whole, err := fsm.Open(e)
		if err != nil {
			_ = e.Close()
			return nil, newDamagedStateError(s.dir, err)
		}

		if whole && m.Index() >= snapshot {
			s.number, s.engine = n, e
			return m, s.removeOtherStateDirs(numbers)
		}
		if whole {
			found = max(found, m.Index())
		}
		if err := e.Close(); err != nil {
			return nil, newDamagedStateError(s.dir, err)
		}
	}
	if snapshot > 0 {
		return nil, newDamagedStateError(s.dir,
			fmt.Errorf("it ends at index %d, but the log continues after %d", found, snapshot))
	}

	if s.number = 1; len(numbers) > 0 {
		s.number = numbers[0] + 1
	}
	e, err := openDiskState(s.stateDirPath(s.number), s.options)
	if err != nil {
		return nil, Refusef("%w", err)
	}
	s.engine = e
	return fsm.New(e), s.removeOtherStateDirs(numbers)
}

func openOrCreateStateMachine(e fsm.Engine) (*fsm.Machine, error) {
	m, whole, err := fsm.Open(e)
	if err == nil && !whole {
		m = fsm.New(e)
	}
	return m, err
}

// Damaged returns the error of a node that cannot continue with its state.
func (s *States) Damaged(err error) *HaltError { return newDamagedStateError(s.dir, err) }

// Snapshot implements raft.FSM. The state is already in the engine.
func (s *States) Snapshot() raft.FSMSnapshot { return flushMarkerSnapshot{s.engine} }

func newDamagedStateError(path string, err error) *HaltError {
	if refusal := RefuseIfForbidden(err); refusal != nil {
		return refusal
	}
	if errors.Is(err, fsm.ErrUnknownFormat) {
		return Haltf("the state in %s was written by another version of onced (%w): start this node with that version", path, err)
	}
	return Haltf("the state in %s is damaged (%w): %s", path, err, SeeDamaged)
}

func (s *States) stateDirPath(n int) string { return filepath.Join(s.dir, strconv.Itoa(n)) }

// newScratchPath returns a new name for a directory that the next start removes.
func (s *States) newScratchPath() string {
	return filepath.Join(s.dir, fmt.Sprint("scratch-", s.scratches.Add(1), unfinishedSuffix))
}

func (s *States) removeScratchDirs() {
	entries, _ := os.ReadDir(s.dir) // listStateDirNumbers reports it
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), unfinishedSuffix) {
			_ = os.RemoveAll(filepath.Join(s.dir, e.Name()))
		}
	}
}

// nextStateDirNumber returns a number above that of every directory.
func (s *States) nextStateDirNumber() (int, error) {
	numbers, err := s.listStateDirNumbers()
	return slices.Max(append(numbers, 0)) + 1, err
}

// listStateDirNumbers returns the numbers of the existing directories, newest first.
func (s *States) listStateDirNumbers() ([]int, error) {
	if err := fsowner.MkdirAll(s.dir, 0o700); err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(s.dir)
	var out []int
	for _, e := range entries {
		if n, err := strconv.Atoi(e.Name()); err == nil && n > 0 {
			out = append(out, n)
		}
	}
	slices.SortFunc(out, func(a, b int) int { return b - a })
	return out, err
}

func (s *States) removeOtherStateDirs(numbers []int) error {
	for _, n := range numbers {
		if n == s.number {
			continue
		}
		if err := os.RemoveAll(s.stateDirPath(n)); err != nil {
			return Refusef("an old state cannot be removed: %w", err)
		}
	}
	return nil
}

// close flushes the state, so that the next start finds all of it. If the disk is full, the next start
// applies more of the log.
func (s *States) close() error {
	if s.engine == nil {
		return nil
	}
	if d, ok := s.engine.(*diskState); ok {
		defer d.pacer.suspendPacing()()
	}
	err := errors.Join(s.engine.Flush(), s.engine.Close())
	if isDiskFullError(err) {
		return nil
	}
	return err
}

// Install reads a snapshot into a new state, which replaces the present one once it
// is complete and on the disk. take is called with the new state machine before the
// old state is removed.
func (s *States) Install(r io.Reader, take func(*fsm.Machine)) error {
	if wrapper, ok := r.(raft.ReadCloserWrapper); ok {
		if _, isMarker := wrapper.WrappedReadCloser().(*Transfer); isMarker {
			return s.installReceivedCheckpoint(take)
		}
	}

	number := 0
	next := s.newMemoryEngine()
	if s.dir != "" {
		var err error
		if number, err = s.nextStateDirNumber(); err != nil {
			return err
		}
		e, err := openDiskState(s.stateDirPath(number), s.options)
		if err != nil {
			return err
		}
		defer e.pacer.suspendPacing()()
		next = e
	}

	m, err := fsm.ReadSnapshot(bufio.NewReaderSize(r, 1<<20), next)
	if err == nil {
		err = next.Flush()
	}
	if err != nil {
		s.closeAndRemoveEngine(next, number)
		return errors.Join(err, s.removeSnapshotIfDiskFull(r, err))
	}
	s.swapEngine(next, number, m, take)
	return nil
}

// installReceivedCheckpoint switches to the state that came as a checkpoint.
func (s *States) installReceivedCheckpoint(take func(*fsm.Machine)) error {
	got := s.received.Swap(nil)
	if got == nil {
		return errors.New("a mark came without its state")
	}
	next, err := openDiskState(s.stateDirPath(got.number), s.options)
	if err != nil {
		return err
	}
	m, whole, err := fsm.Open(next)
	if err != nil || !whole {
		return errors.Join(errors.New("the received state does not open"), err, next.Close())
	}
	m.Filled(got.keyFilter)
	s.swapEngine(next, got.number, m, take)
	return nil
}

func (s *States) swapEngine(next stateEngine, number int, m *fsm.Machine, take func(*fsm.Machine)) {
	old, gone := s.engine, s.number
	s.mu.Lock()
	s.engine, s.number = next, number
	s.mu.Unlock()
	s.refused.Store(false)
	take(m)
	if old != nil {
		s.closeAndRemoveEngine(old, gone)
	}
}

func (s *States) closeAndRemoveEngine(e stateEngine, number int) {
	e.Remove(func() {
		if s.dir != "" {
			s.removeStateDir(number)
		}
	})
}

// removeStateDir removes the files of a closed state, or leaves that to the next start. What a
// crash leaves of them must not look like a damaged state.
func (s *States) removeStateDir(number int) {
	gone := s.newScratchPath()
	if os.Rename(s.stateDirPath(number), gone) != nil {
		gone = s.stateDirPath(number)
	}
	_ = os.RemoveAll(gone)
}
