package storage

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/onced/onced/fsm"
)

// stateOptions configures a diskState.
type stateOptions struct {
	FS     vfs.FS       // nil: the disk
	Cache  int64        // bytes of blocks to cache; 0: 64 MiB
	Scale  int          // see shrink; 0: the real sizes
	Logger *slog.Logger // required

	// ReadOnly opens an existing state without any work in the background. Failed is
	// then called only by the goroutine that reads.
	ReadOnly bool

	// Failed is called when the state cannot be used any more, because of damage or
	// a failing disk. It ends the node and does not return. Required.
	Failed func(error)
	// Stalled is called when writes wait for the disk, and the function that it
	// returns when they continue; nil: not needed.
	Stalled func() (over func())

	borrowed *borrowedRoom // shared with the log; may be nil
}

// pebbleFormat is the format of the log's and the state's files. pebble raises the
// format of what it opens for good, and then no earlier release could read it.
const pebbleFormat = pebble.FormatValueSeparation

// memtable is how much a state collects in memory before it writes a table. There
// may be four of them. The write that starts a new one waits while its memory is
// cleared.
const memtable = 16 << 20

const tableFilter = bloom.FilterPolicy(10)

// diskState is an fsm.Engine in a directory. Changes are durable after a Flush.
// After a crash before that, the state is complete as of some earlier entry.
type diskState struct {
	db     *pebble.DB
	files  *files
	failed func(error)
	pacer  pacer
	cache  *blockCache
	levels levelSizes

	backlog   purgeBacklog
	tableEnds atomic.Pointer[[][]byte] // sorted keys at which new tables end; see endOfTable

	writeMu sync.RWMutex // guards buffer, and orders the writes of a purge and of the state machine
	buffer  writeBuffer

	mu     sync.Mutex                // guards all below
	views  map[*frozen]chan struct{} // each is closed at the release
	users  int                       // frozen views that are not released, a purge, and the owner
	closed bool
	onGone func() // removes the directory; nil: it stays
}

// openDiskState opens the state in dir, or creates an empty one. Damage that shows
// at once is an error.
func openDiskState(dir string, o stateOptions) (*diskState, error) {
	s := &diskState{files: &files{FS: o.FS, dir: dir, log: o.Logger, failed: o.Failed}, failed: o.Failed, users: 1, views: map[*frozen]chan struct{}{}}
	s.files.pacer, s.files.compactions.borrowed = &s.pacer, o.borrowed
	if o.FS == nil {
		s.files.FS = vfs.Default
	}
	cache := o.Cache
	if cache == 0 {
		cache = 64 << 20
	}
	s.cache = newBlockCache(cache, sizeOf(dir))
	defer s.cache.Unref() // pebble holds its own reference
	options := &pebble.Options{
		FS:                          s.files,
		ReadOnly:                    o.ReadOnly,
		Cache:                       s.cache.Cache,
		MaxOpenFiles:                usualTables + MoreTables(FileLimit()),
		DisableWAL:                  true,
		MemTableSize:                uint64(min(memtable, cache/2)),
		MemTableStopWritesThreshold: 4,
		L0StopWritesThreshold:       1000,
		FormatMajorVersion:          pebbleFormat,
		Logger:                      logger{"state", o.Logger, o.Failed},
		EventListener:               events("state", s.files, o.Stalled),
	}
	// Swept keys are random, so pebble would rewrite up to 40 MB for each MB of their
	// tombstones. Scans start behind those, and Compact gives the room back.
	options.Experimental.TombstoneDenseCompactionThreshold = -1
	options.Experimental.SpanPolicyFunc = s.endOfTable
	options.Experimental.CompactionScheduler = &s.files.compactions
	disk, _ := s.files.GetDiskUsage(s.files.PathDir(dir)) // dir may not exist yet
	s.levels = levelSizesFor(disk.TotalBytes)
	s.levels.applyTo(options)
	if o.Scale > 0 {
		shrink(options, o.Scale)
	}
	if o.ReadOnly {
		options.EventListener.DataCorruption = func(pebble.DataCorruptionInfo) {} // the read returns it
	}
	for i := range options.Levels {
		options.Levels[i].FilterPolicy = tableFilter
		options.Levels[i].BlockSize = 16 << 10
	}
	err := caught(func() (err error) {
		s.db, err = pebble.Open(dir, options)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("state %s: %w", dir, oneLine(err))
	}
	s.pacer.db.Store(s.db)
	return s, nil
}

// events returns a listener for what pebble reports about the state or the log.
func events(what string, files *files, stalled func() func()) *pebble.EventListener {
	var mu sync.Mutex // guards over
	var over func()
	return &pebble.EventListener{
		BackgroundError: func(err error) { files.failedInBackground(what, err) },
		DataCorruption: func(info pebble.DataCorruptionInfo) {
			files.failed(fmt.Errorf("%s is damaged: file %s: %w", what, info.Path, oneLine(info.Details)))
		},
		WriteStallBegin: func(pebble.WriteStallBeginInfo) {
			mu.Lock()
			defer mu.Unlock()
			if over == nil && stalled != nil {
				over = stalled()
			}
		},
		WriteStallEnd: func() {
			mu.Lock()
			defer mu.Unlock()
			if over != nil {
				over()
				over = nil
			}
		},
	}
}

// logger reports what pebble cannot recover from, and drops its other messages.
type logger struct {
	what   string
	log    *slog.Logger
	failed func(error)
}

func (l logger) Infof(string, ...any) {}
func (l logger) Errorf(format string, args ...any) {
	l.log.Error(l.what, "error", fmt.Sprintf(format, args...))
}

func (l logger) Fatalf(format string, args ...any) {
	e := sentence{text: l.what + ": " + fmt.Sprintf(format, args...)}
	for _, a := range args {
		if cause, ok := a.(error); ok {
			e.cause = cause
		}
	}
	l.failed(oneLine(e))
}

// sentence is an error with another text.
type sentence struct {
	text  string
	cause error
}

func (e sentence) Error() string { return e.text }
func (e sentence) Unwrap() error { return e.cause }

// oneLine removes the details that pebble adds to its errors on further lines.
func oneLine(err error) error {
	if err == nil {
		return nil
	}
	if text, _, more := strings.Cut(err.Error(), "\n"); more {
		return sentence{text, err}
	}
	return err
}

// must ends the node if err is not nil: an engine must never return less than it
// holds.
func (s *diskState) must(err error) {
	if err != nil {
		s.failed(fmt.Errorf("state: %w", oneLine(err)))
	}
}

// Get implements fsm.Source.
func (s *diskState) Get(key, room []byte) ([]byte, bool) {
	s.writeMu.RLock()
	if c := s.buffer.find(key); c != nil {
		defer s.writeMu.RUnlock()
		return append(room, c.Value...), c.Value != nil
	}
	s.writeMu.RUnlock()
	return get(s, s.db, key, room)
}

// Scan implements fsm.Source.
func (s *diskState) Scan(span fsm.Span, visit func(key, value []byte) bool) {
	if string(span.From) < string(span.To) {
		s.drain()
	}
	scan(s, s.db, span, visit)
}

func get(s *diskState, r pebble.Reader, key, room []byte) ([]byte, bool) {
	v, closer, err := r.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return room, false
	}
	s.must(err)
	room = append(room, v...)
	s.must(closer.Close())
	return room, true
}

func scan(s *diskState, r pebble.Reader, span fsm.Span, visit func(key, value []byte) bool) {
	if string(span.From) >= string(span.To) {
		return
	}
	it, err := r.NewIter(&pebble.IterOptions{LowerBound: span.From, UpperBound: span.To})
	s.must(err)
	for ok := it.First(); ok; ok = it.Next() {
		value, err := it.ValueAndErr()
		s.must(err)
		if !visit(it.Key(), value) {
			break
		}
	}
	s.must(it.Close()) // returns the error that ended the loop early
}

// Commit implements fsm.Engine.
func (s *diskState) Commit(changes []fsm.Change, cleared ...fsm.Span) {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	if len(cleared) > 0 {
		s.write() // the spans include what earlier entries have set
	}
	for _, c := range changes {
		s.buffer.put(c)
	}
	if len(cleared) > 0 || len(s.buffer.arena) >= bufferBytes {
		s.write(cleared...)
	}
}

// drain gives pebble everything that was committed.
func (s *diskState) drain() {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	s.write()
}

// write clears spans and then empties the buffer, in one batch. It needs writeMu.
func (s *diskState) write(cleared ...fsm.Span) {
	if len(s.buffer.changes)+len(cleared) == 0 {
		return
	}
	b := s.db.NewBatch(pebble.WithMaxRetainedSizeBytes(2 * bufferBytes))
	for _, span := range cleared {
		s.must(b.DeleteRange(span.From, span.To, nil))
		if !span.Swept() {
			s.must(b.Set(purgeKey(span), span.To, nil))
			s.backlog.add(span)
		}
	}
	s.must(s.buffer.moveTo(b))
	s.must(b.Commit(pebble.NoSync))
	s.must(b.Close())
}

// Flush writes everything committed to the disk, if there is room.
func (s *diskState) Flush() error {
	if err := s.files.room(upkeepRoom); err != nil {
		return fmt.Errorf("write the state: %w", err)
	}
	return caught(func() error {
		s.drain()
		return s.db.Flush()
	})
}

// Freeze implements fsm.Engine.
func (s *diskState) Freeze() fsm.Frozen {
	s.drain()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.users++
	f := &frozen{s, s.db.NewSnapshot()}
	s.views[f] = make(chan struct{})
	return f
}

type frozen struct {
	state *diskState
	shot  *pebble.Snapshot
}

func (f *frozen) Get(key, room []byte) ([]byte, bool) { return get(f.state, f.shot, key, room) }
func (f *frozen) Scan(span fsm.Span, visit func(key, value []byte) bool) {
	scan(f.state, f.shot, span, visit)
}

func (f *frozen) Release() {
	f.state.must(f.shot.Close())
	f.state.mu.Lock()
	close(f.state.views[f])
	delete(f.state.views, f)
	f.state.mu.Unlock()
	_ = f.state.leave()
}

// Close closes the state once all frozen views are released. It does not flush.
func (s *diskState) Close() error { return s.leave() }

// Remove is Close, and then calls f to remove the files.
func (s *diskState) Remove(f func()) {
	s.mu.Lock()
	s.onGone = f
	s.mu.Unlock()
	_ = s.leave()
}

func (s *diskState) leave() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.users--; s.users > 0 || s.closed {
		return nil
	}
	s.closed = true
	s.files.ending.Store(true)
	defer s.pacer.hurry()()
	err := caught(s.db.Close)
	if s.onGone != nil {
		s.onGone()
	}
	return err
}

// caught calls f and turns its panics into errors: pebble panics on some kinds of
// damage.
func caught(f func() error) (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("%v", r)
		}
	}()
	return f()
}
