package storage

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
)

// States manages the state of a node. It is in a numbered directory; while a
// snapshot is being installed, there is a second one. A state is complete if
// fsm.Open finds a state machine in it, because that is written last.
type States struct {
	dir     string       // empty: in memory
	options stateOptions // for each state
	number  int          // of the present state
	engine  engine
	mu      sync.Mutex // held to replace engine, and to read it beside raft's goroutine

	wrap func(fsm.Engine) fsm.Engine // of a state in memory; may be nil

	helpers   atomic.Int32 // of ReadAhead
	scratches atomic.Int64
	received  atomic.Pointer[receivedState] // until it is installed
	refused   atomic.Bool                   // a checkpoint was refused, and nothing was installed since
	noRoom    atomic.Bool                   // see SnapshotLackedRoom
}

// engine is an fsm.Engine that can be flushed and removed.
type engine interface {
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

func (s *States) inMemory() engine {
	if s.wrap != nil {
		return memoryState{s.wrap(fsm.NewMemory())}
	}
	return memoryState{fsm.NewMemory()}
}

// WrapState makes each state of the node pass through wrap, which may simulate a disk. If the
// result has a method Bytes() uint64, that is the size of the state.
func (m *Memory) WrapState(wrap func(fsm.Engine) fsm.Engine) { m.states.wrap = wrap }

// use returns the present state, which stays open until done is called, or nil if it is
// closed. A snapshot may replace it meanwhile.
func (s *States) use() (e engine, done func()) {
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
	d.users++
	return d, func() { _ = d.leave() }
}

// Open returns the state machine of the complete state, or a new one. The state
// must not be older than the newest snapshot: raft's log continues from there, the
// entries in between would be missing, and keys would be granted twice. A damaged
// list of files opens as an empty state (cockroachdb/pebble#4560), so this check
// also detects such damage.
func (s *States) Open(snapshot uint64) (*fsm.Machine, error) {
	if s.dir == "" {
		if s.engine == nil {
			s.engine = s.inMemory()
		}
		return openMachine(s.engine)
	}
	s.removeScratch()
	numbers, err := s.numbers()
	if err != nil {
		return nil, Refusef("state directory %s cannot be read: %w", s.dir, err)
	}
	var found uint64
	for _, n := range numbers {
		e, err := openDiskState(s.path(n), s.options)
		if err != nil {
			if errors.Is(err, fs.ErrPermission) || noSpace(err) {
				return nil, Refusef("%w", err)
			}
			return nil, damagedState(s.dir, err)
		}
		m, whole, err := fsm.Open(e)
		if err != nil {
			_ = e.Close()
			return nil, damagedState(s.dir, err)
		}
		if whole && m.Index() >= snapshot {
			s.number, s.engine = n, e
			return m, s.removeOthers(numbers)
		}
		if whole {
			found = max(found, m.Index())
		}
		if err := e.Close(); err != nil {
			return nil, damagedState(s.dir, err)
		}
	}
	if snapshot > 0 {
		return nil, damagedState(s.dir, fmt.Errorf("it ends at index %d, but the log continues after %d", found, snapshot))
	}
	if s.number = 1; len(numbers) > 0 {
		s.number = numbers[0] + 1
	}
	e, err := openDiskState(s.path(s.number), s.options)
	if err != nil {
		return nil, Refusef("%w", err)
	}
	s.engine = e
	return fsm.New(e), s.removeOthers(numbers)
}

func openMachine(e fsm.Engine) (*fsm.Machine, error) {
	m, whole, err := fsm.Open(e)
	if err == nil && !whole {
		m = fsm.New(e)
	}
	return m, err
}

// Damaged returns the error of a node that cannot continue with its state.
func (s *States) Damaged(err error) *HaltError { return damagedState(s.dir, err) }

// Snapshot implements raft.FSM. The state is already in the engine.
func (s *States) Snapshot() raft.FSMSnapshot { return kept{s.engine} }

func damagedState(path string, err error) *HaltError {
	if errors.Is(err, fsm.ErrUnknownFormat) {
		return Haltf("the state in %s was written by another version of onced (%w): start this node with that version", path, err)
	}
	return Haltf("the state in %s is damaged (%w): %s", path, err, SeeDamaged)
}

func (s *States) path(n int) string { return filepath.Join(s.dir, strconv.Itoa(n)) }

// scratch returns a new name for a directory that the next start removes.
func (s *States) scratch() string {
	return filepath.Join(s.dir, fmt.Sprint("scratch-", s.scratches.Add(1), oldSnapshotParts))
}

func (s *States) removeScratch() {
	entries, _ := os.ReadDir(s.dir) // numbers reports it
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), oldSnapshotParts) {
			_ = os.RemoveAll(filepath.Join(s.dir, e.Name()))
		}
	}
}

// nextNumber returns a number above that of every directory.
func (s *States) nextNumber() (int, error) {
	numbers, err := s.numbers()
	return slices.Max(append(numbers, 0)) + 1, err
}

// numbers returns the numbers of the existing directories, newest first.
func (s *States) numbers() ([]int, error) {
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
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

func (s *States) removeOthers(numbers []int) error {
	for _, n := range numbers {
		if n == s.number {
			continue
		}
		if err := os.RemoveAll(s.path(n)); err != nil {
			return Refusef("an old state cannot be removed: %w", err)
		}
	}
	return nil
}

// close flushes the state, so that the next start finds all of it. If there is no
// room, the next start applies more of the log.
func (s *States) close() error {
	if s.engine == nil {
		return nil
	}
	if d, ok := s.engine.(*diskState); ok {
		defer d.pacer.hurry()()
	}
	err := errors.Join(s.engine.Flush(), s.engine.Close())
	if noSpace(err) {
		return nil
	}
	return err
}

// Install reads a snapshot into a new state, which replaces the present one once it
// is complete and on the disk. take is called with the new state machine before the
// old state is removed.
func (s *States) Install(r io.Reader, take func(*fsm.Machine)) error {
	if wrapper, ok := r.(raft.ReadCloserWrapper); ok {
		if _, mark := wrapper.WrappedReadCloser().(*Transfer); mark {
			return s.installReceived(take)
		}
	}
	number := 0
	next := s.inMemory()
	if s.dir != "" {
		var err error
		if number, err = s.nextNumber(); err != nil {
			return err
		}
		e, err := openDiskState(s.path(number), s.options)
		if err != nil {
			return err
		}
		defer e.pacer.hurry()()
		next = e
	}
	m, err := fsm.ReadSnapshot(bufio.NewReaderSize(r, 1<<20), next)
	if err == nil {
		err = next.Flush()
	}
	if err != nil {
		s.remove(next, number)
		return errors.Join(err, s.dropUnfitting(r, err))
	}
	s.replace(next, number, m, take)
	return nil
}

// installReceived switches to the state that came as a checkpoint.
func (s *States) installReceived(take func(*fsm.Machine)) error {
	got := s.received.Swap(nil)
	if got == nil {
		return errors.New("a mark came without its state")
	}
	next, err := openDiskState(s.path(got.number), s.options)
	if err != nil {
		return err
	}
	m, whole, err := fsm.Open(next)
	if err != nil || !whole {
		return errors.Join(errors.New("the received state does not open"), err, next.Close())
	}
	m.Filled(got.filling)
	s.replace(next, got.number, m, take)
	return nil
}

func (s *States) replace(next engine, number int, m *fsm.Machine, take func(*fsm.Machine)) {
	old, gone := s.engine, s.number
	s.mu.Lock()
	s.engine, s.number = next, number
	s.mu.Unlock()
	s.refused.Store(false)
	take(m)
	if old != nil {
		s.remove(old, gone)
	}
}

func (s *States) remove(e engine, number int) {
	e.Remove(func() {
		if s.dir != "" {
			s.discard(number)
		}
	})
}

// discard removes the files of a closed state, or leaves that to the next start. What a
// crash leaves of them must not look like a damaged state.
func (s *States) discard(number int) {
	gone := s.scratch()
	if os.Rename(s.path(number), gone) != nil {
		gone = s.path(number)
	}
	_ = os.RemoveAll(gone)
}
