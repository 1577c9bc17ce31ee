package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"
)

// LogOptions configures a Log.
type LogOptions struct {
	FS     vfs.FS       // nil: the disk
	Logger *slog.Logger // required

	// Began means that the node has written to its log before. Then the log must
	// exist, even if it is empty.
	Began bool
	// Failed is called when the log cannot be used any more, because of damage or a
	// failing disk. It ends the node and does not return. Required.
	Failed func(error)

	compactionSpace *compactionSpaceUsage // shared with the state; may be nil
}

// logBlockCacheSize is the size of the block cache. It serves followers that are far
// behind.
const logBlockCacheSize = 8 << 20

// errLogClosed is the error of a closed log.
var errLogClosed = pebble.ErrClosed

// Log is a raft.LogStore in a directory. Each append is synced before it returns.
// The log may have a gap below an installed snapshot.
type Log struct {
	db        *pebble.DB
	fs        *diskFullAwareFS
	lastEntry *lastLogEntryFile

	useMu  sync.RWMutex // read-locked by all who use db
	closed bool

	writeMu     sync.Mutex            // one write at a time
	tailDeleted atomic.Bool           // the end was deleted, and nothing was appended since
	broken      atomic.Pointer[error] // why db can no longer be used
	first, last atomic.Uint64         // 0: there are no entries
	windowBytes atomic.Int64          // see canAppendOnFullDisk; since the disk became full
}

// OpenLog opens the log in dir, or creates an empty one. If the log lacks entries
// that it certainly had, it is damaged, and OpenLog returns an error.
func OpenLog(dir string, o LogOptions) (*Log, error) {
	l := &Log{}
	l.fs = &diskFullAwareFS{FS: o.FS, dir: dir, log: o.Logger, failed: func(err error) {
		l.broken.CompareAndSwap(nil, &err)
		o.Failed(err)
	}}
	l.fs.compactions.spaceUsage = o.compactionSpace
	if o.FS == nil {
		l.fs.FS = diskFS
	}

	err := l.fs.checkFreeSpace(minFreeForDelete)
	if err != nil {
		return nil, err
	}
	var lastEntry []byte
	if l.lastEntry, lastEntry, err = openLastEntryFile(l.fs, dir, o.Began, l.fs.failed); err != nil {
		return nil, err
	}

	// Open it read-only first: a damaged log must stay as it is.
	for _, readOnly := range []bool{true, false} {
		if readOnly && len(lastEntry) == 0 {
			continue
		}
		if err = l.openDB(o, readOnly); err == nil {
			err = l.checkNoEntriesLostAtEnd(lastEntry)
		}
		if err != nil {
			_ = l.Close()
			return nil, err
		}
		if readOnly {
			if err := catchPanic(l.db.Close); err != nil {
				return nil, err
			}
		}
	}
	return l, nil
}

// checkNoEntriesLostAtEnd returns an error unless the entry that lastLogEntryFile names is in the log, or was
// compacted since.
func (l *Log) checkNoEntriesLostAtEnd(lastEntry []byte) error {
	if len(lastEntry) == 0 {
		return nil
	}
	index := binary.BigEndian.Uint64(lastEntry)
	if last := l.last.Load(); last < index {
		return fmt.Errorf("log entries %d to %d are missing at its end", last+1, index)
	}
	if index < l.first.Load() {
		return nil
	}
	var e raft.Log
	if err := l.GetLog(index, &e); err != nil {
		return fmt.Errorf("log entry %d: %w", index, err)
	}
	if string(encodeLastEntry(index, e.Extensions)) != string(lastEntry) {
		return fmt.Errorf("log entry %d is not the one that was written last", index)
	}
	return nil
}

func (l *Log) openDB(o LogOptions, readOnly bool) error {
	options := &pebble.Options{
		FS:                          l.fs,
		ReadOnly:                    readOnly,
		CacheSize:                   logMemtableSize + logBlockCacheSize, // the memtable counts towards it
		MemTableSize:                logMemtableSize,
		MemTableStopWritesThreshold: 3,
		L0CompactionThreshold:       2, // so that whole tables can be removed soon
		L0StopWritesThreshold:       1000,
		FlushDelayDeleteRange:       time.Second,
		LBaseMaxBytes:               64 << 20,
		FormatMajorVersion:          pebbleFormat,
		Logger:                      pebbleLogger{"log", o.Logger, l.fs.failed},
		EventListener:               newPebbleListener("log", l.fs, nil),
	}
	options.Experimental.CompactionScheduler = &l.fs.compactions
	options.ApplyCompressionSettings(func() pebble.DBCompressionSettings { return pebble.DBCompressionNone })

	err := catchPanic(func() (err error) {
		l.db, err = pebble.Open(l.fs.dir, options)
		return err
	})
	if err == nil {
		err = l.loadFirstAndLastIndex()
	}
	return trimErrorToFirstLine(err)
}

func encodeLogIndexKey(index uint64) []byte { return binary.BigEndian.AppendUint64(nil, index) }

// An entry is stored as its term, its type, the length of its extensions, the
// extensions and its data.
const entryHeaderLen = 8 + 1 + 1

func decodeEntry(index uint64, b []byte, l *raft.Log) error {
	if len(b) < entryHeaderLen || len(b) < entryHeaderLen+int(b[9]) {
		return errors.New("truncated")
	}
	extensions := entryHeaderLen + int(b[9])
	*l = raft.Log{
		Index: index, Term: binary.BigEndian.Uint64(b), Type: raft.LogType(b[8]),
		Extensions: b[entryHeaderLen:extensions:extensions], Data: b[extensions:],
	}
	return nil
}

// hasFreeSpace reports whether the disk has free space for another entry.
func (l *Log) hasFreeSpace() bool { return l.fs.checkFreeSpace(minFreeForWrite) == nil }

// runIfOpen calls f unless the log is closed.
func (l *Log) runIfOpen(f func() error) error {
	l.useMu.RLock()
	defer l.useMu.RUnlock()
	if l.closed {
		return errLogClosed
	}
	return trimErrorToFirstLine(f())
}

// FirstIndex implements raft.LogStore.
func (l *Log) FirstIndex() (uint64, error) { return l.first.Load(), nil }

// LastIndex implements raft.LogStore.
func (l *Log) LastIndex() (uint64, error) { return l.last.Load(), nil }

// GetLog implements raft.LogStore.
func (l *Log) GetLog(index uint64, out *raft.Log) error {
	return l.runIfOpen(func() error {
		v, closer, err := l.db.Get(encodeLogIndexKey(index))
		if errors.Is(err, pebble.ErrNotFound) {
			return raft.ErrLogNotFound
		}
		if err != nil {
			return err
		}
		own := append(make([]byte, 0, len(v)), v...)
		return errors.Join(decodeEntry(index, own, out), closer.Close())
	})
}

// Walk calls visit for all entries in order. The entry is only valid until visit
// returns.
func (l *Log) Walk(visit func(*raft.Log) error) error {
	return l.runIfOpen(func() error {
		return l.withIterator(func(it *pebble.Iterator) error {
			for ok := it.First(); ok; ok = it.Next() {
				v, err := it.ValueAndErr()
				if err != nil {
					return err
				}
				var entry raft.Log
				index := binary.BigEndian.Uint64(it.Key())
				if err := decodeEntry(index, v, &entry); err != nil {
					return fmt.Errorf("log entry %d: %w", index, err)
				}
				if err := visit(&entry); err != nil {
					return err
				}
			}
			return nil
		})
	})
}

func (l *Log) withIterator(f func(*pebble.Iterator) error) error {
	it, err := l.db.NewIter(nil)
	if err != nil {
		return err
	}
	err = f(it)
	if closed := it.Close(); err == nil {
		err = closed // the error that ended the loop early
	}
	return err
}

// loadFirstAndLastIndex sets first and last from the database.
func (l *Log) loadFirstAndLastIndex() error {
	return l.withIterator(func(it *pebble.Iterator) error {
		var first, last uint64
		if it.First() {
			first = binary.BigEndian.Uint64(it.Key())
		}
		if it.Last() {
			last = binary.BigEndian.Uint64(it.Key())
		}
		l.first.Store(first)
		l.last.Store(last)
		return it.Error()
	})
}

// StoreLog implements raft.LogStore.
func (l *Log) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements raft.LogStore. It appends all entries or none.
func (l *Log) StoreLogs(entries []*raft.Log) error {
	if len(entries) == 0 {
		return nil
	}
	if l.tailDeleted.Swap(false) { // these replace the deleted end: see checksumLogStore.cut
		return l.append(entries, minFreeForDelete)
	}
	err := l.append(entries, minFreeForWrite)
	if !isDiskFullError(err) {
		l.windowBytes.Store(0)
		return err
	}

	bytes, ok := canAppendOnFullDisk(entries)
	if !ok || l.windowBytes.Load()+bytes > maxWindowBytesOnFullDisk {
		return err
	}
	if err = l.append(entries, minFreeForMaintenance); err == nil {
		l.windowBytes.Add(bytes)
	}
	return err
}

func (l *Log) append(entries []*raft.Log, minFree uint64) error {
	return l.runWriteIfSpace(minFree, func() error {
		size := 64
		for _, e := range entries {
			size += 32 + len(e.Extensions) + len(e.Data)
		}

		b := l.db.NewBatchWithSize(size)
		for _, e := range entries {
			if len(e.Extensions) > 255 {
				return fmt.Errorf("%d bytes of extensions", len(e.Extensions))
			}
			op := b.SetDeferred(8, entryHeaderLen+len(e.Extensions)+len(e.Data))
			binary.BigEndian.PutUint64(op.Key, e.Index)
			v := binary.BigEndian.AppendUint64(op.Value[:0], e.Term)
			v = append(v, byte(e.Type), byte(len(e.Extensions)))
			v = append(v, e.Extensions...)
			_ = append(v, e.Data...)
			if err := op.Finish(); err != nil {
				return err
			}
		}
		if err := l.commitBatch(b, true); err != nil {
			return err
		}

		last := entries[len(entries)-1]
		if l.first.Load() == 0 {
			l.first.Store(entries[0].Index)
		}
		l.last.Store(last.Index)
		l.lastEntry.recordAppend(encodeLastEntry(last.Index, last.Extensions))
		return nil
	})
}

// DeleteRange implements raft.LogStore. A deletion at the end of the log is durable
// when it returns. A deletion at the beginning may be undone by a power cut,
// completely or not at all.
func (l *Log) DeleteRange(first, last uint64) error {
	if first > last {
		return nil
	}

	return l.runWriteIfSpace(minFreeForDelete, func() error {
		deletesTail := last >= l.last.Load()
		if deletesTail {
			var kept []byte
			if err := l.withIterator(func(it *pebble.Iterator) error {
				if !it.SeekLT(encodeLogIndexKey(first)) {
					return it.Error()
				}
				v, err := it.ValueAndErr()
				var e raft.Log
				if err == nil {
					err = decodeEntry(0, v, &e)
				}
				kept = encodeLastEntry(binary.BigEndian.Uint64(it.Key()), e.Extensions)
				return err
			}); err != nil {
				return err
			}
			// This comes first, so that a start after a crash does not take the deleted entries for lost.
			if err := l.lastEntry.recordTruncation(kept); err != nil {
				return err
			}
		}

		b := l.db.NewBatch()
		if err := b.DeleteRange(encodeLogIndexKey(first), encodeLogIndexKey(last+1), nil); err != nil {
			return err
		}
		if err := l.commitBatch(b, deletesTail); err != nil {
			return err
		}
		if deletesTail {
			l.tailDeleted.Store(true)
		}
		return l.loadFirstAndLastIndex()
	})
}

// runWriteIfSpace runs one write, if the disk has at least minFree bytes free.
func (l *Log) runWriteIfSpace(minFree uint64, f func() error) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	return l.runIfOpen(func() error {
		if err := l.broken.Load(); err != nil {
			return *err
		}
		if err := l.fs.checkFreeSpace(minFree); err != nil {
			return fmt.Errorf("write the log: %w", err)
		}
		return f()
	})
}

// commitBatch writes b. After a failure the log cannot be used any more: pebble reports
// the error, and then continues as if nothing had happened.
func (l *Log) commitBatch(b *pebble.Batch, sync bool) error {
	err := catchPanic(func() error {
		return errors.Join(b.Commit(&pebble.WriteOptions{Sync: sync}), b.Close())
	})
	if err != nil {
		l.fs.failed(err)
	}
	if err := l.broken.Load(); err != nil {
		return *err
	}
	return nil
}

// Close closes the log.
func (l *Log) Close() error {
	l.useMu.Lock()
	defer l.useMu.Unlock()
	if l.closed {
		return nil
	}
	l.closed = true
	l.fs.closing.Store(true)
	var err error
	if l.db != nil {
		err = catchPanic(l.db.Close)
	}
	return errors.Join(err, l.lastEntry.Close())
}
