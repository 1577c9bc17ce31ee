// Package storage keeps everything that a node has on its disk: raft's log, its
// term and vote, the state, and the snapshots that connect log and state.
//
// Open checks all of it before raft starts. If something is damaged, too old or
// missing, Open returns a *HaltError: a node that forgets a vote or an entry could
// let a key run twice. DESIGN.md explains why each part is kept as it is.
package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/fsowner"
)

// IndexRange is a range of log indexes without a gap, inclusive.
type IndexRange struct{ First, Last uint64 }

// defaultStallTimeout is how long a write may take. After that the process ends.
const defaultStallTimeout = 8 * time.Second

// Options configures a Store.
type Options struct {
	Dir    string  // the data directory; empty: in memory
	Memory *Memory // without Dir: what survives a restart; nil: nothing

	Logger     *slog.Logger // required
	RaftLogger hclog.Logger // for raft's own snapshot store; required

	// OnDamage is called with a *HaltError when damage is found after the start, or when the disk fails or
	// does not respond. It need not return. Required.
	OnDamage func(error)

	StallAfter time.Duration // how long the disk may not respond; 0: 8 s
	StateCache int64         // bytes of the state to cache; 0: the usual size

	KeyFilterBytes int // the most memory of one key filter; 0: defaultKeyFilterBytes

	WrapLog func(raft.LogStore) raft.LogStore // for tests: a slow or failing log

	StateScale int // for the benchmark: see shrinkPebbleOptionsForBenchmark; 0: the real sizes
}

// Store is a node's storage: what raft needs, and the state.
type Store struct {
	Logs      raft.LogStore
	Stable    raft.StableStore
	Snapshots raft.SnapshotStore
	States    *States

	Stalls atomic.Int32 // reads and writes that the disk has not completed in time

	snaps     *currentStateSnapshotStore // the same as Snapshots
	entries   *checksumLogStore          // Logs without its cache
	beforeGap uint64                     // the entry before the last gap that Open found in the log; 0: none

	keptFrom          atomic.Uint64 // see KeepLog; 0: nothing is kept
	largestCompaction atomic.Uint64 // see MeasureCompaction
	compactionSpace   compactionSpaceUsage

	dir    string
	stable *stableStore
	log    *Log
	unlock func() error
}

// Memory is the storage of a node without a data directory.
type Memory struct {
	Logs      raft.LogStore
	Stable    raft.StableStore
	Snapshots raft.SnapshotStore

	states *States
}

// NewMemory returns the empty storage of a new node.
func NewMemory() *Memory {
	mem := raft.NewInmemStore()
	return &Memory{Logs: mem, Stable: mem, Snapshots: newMemorySnapshotStore(), states: &States{}}
}

// Open opens raft's log, its term and vote, and its snapshots. It checks everything
// before it returns, because raft panics on damage. The error is a *HaltError: with
// exit code 70 for a damaged log, and with 78 for a directory that is in use or
// cannot be used. OpenState opens the state.
func Open(o Options) (*Store, error) {
	if o.StallAfter == 0 {
		o.StallAfter = defaultStallTimeout
	}
	if o.WrapLog == nil {
		o.WrapLog = func(l raft.LogStore) raft.LogStore { return l }
	}

	if o.Dir == "" {
		m := o.Memory
		if m == nil {
			m = NewMemory()
		}
		s := &Store{Stable: m.Stable, snaps: &currentStateSnapshotStore{SnapshotStore: m.Snapshots}, States: m.states}
		s.Snapshots = s.snaps
		s.entries = &checksumLogStore{
			inner:     o.WrapLog(m.Logs),
			watchdog:  s.newDiskWatchdog(o),
			deletable: s.lastIndexNoMemberNeeds,
		}
		s.Logs, s.snaps.sizes = s.entries, &s.entries.sizes
		return s, nil
	}

	if err := fsowner.MkdirAll(o.Dir, 0o700); err != nil {
		return nil, Refusef("data directory %s cannot be made: %w", o.Dir, err)
	}
	unlock, err := Lock(o.Dir)
	if err != nil {
		return nil, err
	}

	s := &Store{dir: o.Dir, unlock: unlock}
	if err := s.openOnDisk(o); err != nil {
		_ = s.Close()
		return nil, err
	}
	return s, nil
}

func (s *Store) openOnDisk(o Options) error {
	removeCompactionLeftovers(filepath.Join(s.dir, StateDir), o.Logger)
	snaps, err := openFileSnapshotStore(s.dir, o.RaftLogger)
	if err != nil {
		return err
	}
	s.snaps = &currentStateSnapshotStore{SnapshotStore: snaps}
	s.Snapshots = s.snaps

	path := filepath.Join(s.dir, LogDir)
	watchdog := s.newDiskWatchdog(o)
	failed := func(err error) { o.OnDamage(toHaltError(err)) }
	disk := watchdog.watchReads(diskFS)
	s.States = &States{dir: filepath.Join(s.dir, StateDir), options: stateOptions{
		FS: disk, Cache: o.StateCache, Scale: o.StateScale, compactionSpace: &s.compactionSpace, Logger: o.Logger, Failed: failed,
		Stalled: func() func() { return watchdog.startStallTimer("write the state") },

		KeyFilterBytes: o.KeyFilterBytes,
	}}
	s.snaps.states = s.States

	votePath := filepath.Join(s.dir, VoteFile)
	if s.stable, err = openStableStore(votePath, watchdog); err != nil {
		s.stable = nil
		return logOrVoteOpenError(votePath, err)
	}
	s.Stable = s.stable

	_, err = s.stable.Get([]byte(keyTerm))
	began := err == nil
	s.log, err = OpenLog(path, LogOptions{
		FS:              disk,
		Logger:          o.Logger,
		Began:           began,
		compactionSpace: &s.compactionSpace,
		Failed:          failed,
	})
	if err != nil {
		return logOrVoteOpenError(path, err)
	}

	logs := &checksumLogStore{inner: o.WrapLog(s.log), watchdog: watchdog, deletable: s.lastDeletableIndex}
	s.snaps.sizes = &logs.sizes
	ranges, err := verifyLogEntries(s.log, &logs.sizes)
	if err != nil {
		return logOrVoteOpenError(path, err)
	}

	newest, bad, err := findUsableSnapshot(snaps, ranges, logs)
	if err == nil {
		err = s.checkLogMatchesTermAndSnapshot(began, newest, ranges)
	}
	var halt *HaltError
	if errors.As(err, &halt) {
		return halt
	}
	if err != nil {
		return newDamagedStoreError(path, err)
	}

	for _, b := range bad {
		if err := snaps.removeDamaged(b); err != nil {
			return err
		}
	}
	if n := len(ranges); n > 1 {
		s.beforeGap = ranges[n-2].Last
	}
	s.entries, s.Logs = logs, &logCache{LogStore: logs}
	return nil
}

// logOrVoteOpenError returns the error for a log or a vote that cannot be opened.
func logOrVoteOpenError(path string, err error) error {
	if isDiskFullError(err) {
		return Refusef("%s cannot be opened: %w", path, err)
	}
	return newDamagedStoreError(path, err)
}

// toHaltError returns the halt for an error of log or state: a missing permission, a failed disk, or damage.
func toHaltError(err error) *HaltError {
	if halt := haltIfForbidden(err); halt != nil {
		return halt
	}
	if errno := syscall.Errno(0); errors.As(err, &errno) {
		return &HaltError{ExitStalled, fmt.Errorf("the disk failed: %w", err)}
	}
	return Haltf("%w: %s", err, SeeDamaged)
}

func newDamagedStoreError(path string, err error) error {
	if refusal := RefuseIfForbidden(err); refusal != nil {
		return refusal
	}
	return Haltf("%s is damaged (%w). "+
		"Do not restore an older copy, which lacks votes and acknowledged entries: %s", path, err, SeeDamaged)
}

func (s *Store) newDiskWatchdog(o Options) diskWatchdog {
	return diskWatchdog{onDamage: o.OnDamage, stallAfter: o.StallAfter, stalls: &s.Stalls}
}

// findUsableSnapshot returns the index of the newest undamaged snapshot, or 0, and the damaged
// snapshots. A damaged snapshot is not needed if the log has all entries from the undamaged one to its
// index, and the last of them has its term: then the others are also those of the snapshot. Otherwise
// it returns a *HaltError. Below an installed snapshot, a log may have entries of the same indexes
// that were never committed.
func findUsableSnapshot(
	snaps *fileSnapshotStore, ranges []IndexRange, logs *checksumLogStore,
) (newest uint64, bad []damagedSnapshot, err error) {
	good, bad, err := snaps.listGoodAndDamaged()
	if err != nil {
		return 0, nil, fmt.Errorf("snapshots cannot be listed: %w", err)
	}
	for ; len(good) > 0; good = good[1:] {
		why := snaps.verifyChecksum(good[0].ID)
		if why == nil {
			newest = good[0].Index
			break
		}
		bad = append(bad, damagedSnapshot{good[0].ID, good[0].Term, good[0].Index, why})
	}

	reached := newest
	for _, r := range ranges {
		if r.First <= reached+1 {
			reached = max(reached, r.Last)
		}
	}

	for _, b := range bad {
		path := filepath.Join(snaps.path, b.name)
		if refusal := RefuseIfForbidden(b.why); refusal != nil {
			return 0, nil, refusal
		}
		if b.index <= newest {
			continue
		}

		var l raft.Log
		if b.index <= reached {
			if err := logs.readAndVerify(b.index, &l); err != nil {
				return 0, nil, fmt.Errorf("log entry %d: %w", b.index, err)
			}
		}
		if l.Term != b.term {
			return 0, nil, newDamagedStoreError(path,
				fmt.Errorf("%w; the log does not hold its entries %d to %d", b.why, newest+1, b.index))
		}
	}
	return newest, bad, nil
}

// CheckLog reads every entry once, because raft panics on one that it cannot read.
// It returns their indexes.
func CheckLog(log *Log) (ranges []IndexRange, err error) {
	return verifyLogEntries(log, new(logSizeTracker))
}

func verifyLogEntries(log *Log, sizes *logSizeTracker) (ranges []IndexRange, err error) {
	var term uint64
	var before uint32
	err = Recovered(func() error {
		return log.Walk(func(l *raft.Log) error {
			sum, follows := checksumStoredInEntry(l), len(ranges) > 0 && ranges[len(ranges)-1].Last+1 == l.Index
			if follows && sum != 0 && previousChecksumStoredInEntry(l) != before {
				return fmt.Errorf("log entry %d does not follow on the one before: %w", l.Index, errDamaged)
			}
			before = sum
			if err := verifyAndStripEntryChecksum(l.Index, l); err != nil {
				return fmt.Errorf("log entry %d: %w: %w", l.Index, errDamaged, err)
			}

			if l.Term < term {
				return fmt.Errorf("log entry %d: term %d after %d", l.Index, l.Term, term)
			}
			term = l.Term
			sizes.addEntries(l)
			if follows {
				ranges[len(ranges)-1].Last = l.Index
			} else {
				ranges = append(ranges, IndexRange{l.Index, l.Index})
			}
			return nil
		})
	})
	return ranges, err
}

// checkLogMatchesTermAndSnapshot checks that the log goes with the term and with newest, the index of the
// newest undamaged snapshot. raft panics if an entry after that is missing.
func (s *Store) checkLogMatchesTermAndSnapshot(term bool, newest uint64, ranges []IndexRange) error {
	snaps, err := s.snaps.List()
	if err != nil {
		return fmt.Errorf("snapshots cannot be listed: %w", err)
	}
	// Without this check raft would continue with its term and vote forgotten.
	if !term && len(ranges)+len(snaps) > 0 {
		return errors.New("there are log entries or snapshots, but no term")
	}
	var reached uint64
	for _, r := range ranges {
		// Below an installed snapshot, a gap is normal.
		if r.Last > newest && r.First > max(newest, reached)+1 {
			return fmt.Errorf("log entries %d to %d are missing", max(newest, reached)+1, r.First-1)
		}
		reached = r.Last
	}
	return nil
}

// ServeSnapshots sets the function that returns the present state. It is used when
// another node needs a snapshot.
func (s *Store) ServeSnapshots(view func() *fsm.View) { s.snaps.view = view }

// lastDeletableIndex returns the index of the older of the two newest snapshots. The log
// after it must be kept, so that it can replace a damaged newest one. raft's
// TrailingLogs is not enough: there may be any number of entries between two
// snapshots (hashicorp/raft#85).
func (s *Store) lastDeletableIndex() (uint64, error) {
	snaps, err := s.snaps.List()
	if err != nil {
		return 0, err
	}
	last, _ := s.lastIndexNoMemberNeeds()
	last = min(last, s.snaps.firstIndexTransfersNeed()-1)
	if len(snaps) < 2 {
		return last, nil
	}
	return min(last, snaps[1].Index), nil
}

// OpenState opens this node's state machine. If a snapshot was received but not yet
// installed, it installs that first. Then it deletes what the snapshot has replaced.
func (s *Store) OpenState() (*fsm.Machine, error) {
	m, err := s.openStateFromNewestSnapshot()
	if err != nil {
		return nil, err
	}
	if _, err := s.deleteUnprovenLogEntries(); err != nil {
		return nil, logOrVoteOpenError(filepath.Join(s.dir, LogDir), err)
	}
	s.replaceReceivedSnapshotsWithMarker()
	return m, nil
}

func (s *Store) openStateFromNewestSnapshot() (*fsm.Machine, error) {
	list, err := s.snaps.List()
	if err != nil || len(list) == 0 {
		return s.States.Open(0)
	}
	_, r, live, err := s.snaps.openStoredOrDetectMarker(list[0].ID)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	if live {
		return s.States.Open(list[0].Index)
	}
	m, err := s.States.Open(0)
	if err == nil && m.Index() < list[0].Index {
		err = s.States.Install(r, func(sent *fsm.Machine) { m = sent })
		if isDiskFullError(err) {
			return nil, Refusef("the disk of %s has too little free space to install a snapshot of %d MB (%w). "+
				"Nothing is damaged: free space on that disk, or enlarge it", s.dir, list[0].Size/1e6, err)
		}
		if err != nil {
			return nil, newDamagedStateError(s.dir, err)
		}
	}
	return m, err
}

// HasState reports whether raft has ever been set up here.
func (s *Store) HasState() (bool, error) {
	return raft.HasExistingState(s.Logs, s.Stable, s.snaps)
}

// ForgetHalfBootstrap makes raft.BootstrapCluster work again after a crash between
// its two writes, the term and the first entry. Otherwise it would find the term
// and refuse, and the node would never have a configuration. It may only be called
// while the identity is not initialised: then raft has certainly never run.
func (s *Store) ForgetHalfBootstrap() error {
	last, err := s.Logs.LastIndex()
	if err != nil || last > 0 {
		return err
	}
	snaps, err := s.snaps.List()
	if err != nil || len(snaps) > 0 {
		return err
	}
	term, err := s.Stable.GetUint64([]byte(keyTerm))
	if err != nil && err.Error() != errNotFound.Error() {
		return err
	}
	if term == 0 {
		return nil
	}
	return s.Stable.SetUint64([]byte(keyTerm), 0)
}

// HasRoom reports whether the disk has free space for writes.
func (s *Store) HasRoom() bool { return s.log == nil || s.log.hasFreeSpace() }

// Sizes returns the bytes that log and state take on disk; 0 in memory.
func (s *Store) Sizes() (logBytes, stateBytes int64) {
	if s.dir == "" {
		return 0, 0
	}
	return diskUsageOf(filepath.Join(s.dir, LogDir)),
		diskUsageOf(filepath.Join(s.dir, SnapshotsDir)) + diskUsageOf(filepath.Join(s.dir, StateDir))
}

// diskUsageOf returns the bytes of a file, or of all files in a directory. A file that a checkpoint
// has linked counts once.
func diskUsageOf(path string) (n int64) {
	counted := map[uint64]bool{}
	_ = filepath.WalkDir(path, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return nil // it is missing, or just being removed
		}
		st, err := d.Info()
		if err != nil {
			return nil
		}
		if file, ok := st.Sys().(*syscall.Stat_t); ok && file.Nlink > 1 {
			if counted[file.Ino] {
				return nil
			}
			counted[file.Ino] = true
		}
		n += st.Size()
		return nil
	})
	return n
}

// Close closes log and state and unlocks the data directory. raft must have ended.
func (s *Store) Close() error {
	var err error
	if s.States != nil {
		err = s.States.close()
	}
	if s.log != nil {
		err = errors.Join(err, s.log.Close())
	}
	if s.stable != nil {
		err = errors.Join(err, s.stable.file.Close())
	}
	if s.unlock != nil {
		err = errors.Join(err, s.unlock())
	}
	return err
}
