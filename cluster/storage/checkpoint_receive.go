package storage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/fsowner"
)

// CheckpointFormat returns the format in which this node takes the files of another
// node's state, or 0 if it needs a stream of records. After files that it had to refuse
// it asks for the stream, for which the sender reads its state and finds its own damage.
func (s *States) CheckpointFormat() uint32 {
	if s.dir == "" || s.refused.Load() {
		return 0
	}
	return checkpointFormat
}

// checkpointUnpackSink receives a snapshot. It passes a marker or a stream of records on to raft's
// sink. It unpacks a checkpoint into the next state, and passes on only a marker for that. So whenever
// the node crashes, its disk has nothing that earlier versions cannot read, and no marker without its
// state.
type checkpointUnpackSink struct {
	raft.SnapshotSink
	states *States
	index  uint64

	head []byte    // the first bytes, until they show which kind of snapshot this is
	to   io.Writer // nil until then

	dir      string
	pipe     *io.PipeWriter // nil unless a checkpoint is being unpacked
	unpacked chan error
}

// Write implements raft.SnapshotSink.
func (s *checkpointUnpackSink) Write(b []byte) (int, error) {
	if s.to != nil {
		n, err := s.to.Write(b)
		s.states.noteIfSnapshotLackedSpace(err)
		return n, err
	}
	switch s.head = append(s.head, b...); {
	case bytes.HasPrefix(s.head, []byte(checkpointMagic)):
		r, w := io.Pipe()
		s.to, s.pipe, s.dir, s.unpacked = w, w, s.states.newScratchPath(), make(chan error, 1)
		go func() {
			err := unpackCheckpoint(r, s.dir)
			r.CloseWithError(err)
			s.unpacked <- err
		}()
	case len(s.head) < len(checkpointMagic):
		return len(b), nil
	default:
		s.to = s.SnapshotSink
	}
	_, err := s.to.Write(s.head)
	s.head = nil
	return len(b), err
}

// Cancel implements raft.SnapshotSink.
func (s *checkpointUnpackSink) Cancel() error {
	if s.pipe != nil {
		_ = s.finishUnpacking()
		_ = os.RemoveAll(s.dir) // otherwise the next start removes it
	}
	return s.SnapshotSink.Cancel()
}

// Close implements raft.SnapshotSink.
func (s *checkpointUnpackSink) Close() error {
	if s.pipe == nil {
		return s.finishRaftSinkWith(s.head)
	}
	var got *verifiedReceivedCheckpoint
	err := s.finishUnpacking()
	if err == nil {
		got, err = s.states.verifyAndAcceptCheckpoint(s.dir, s.index)
	}
	if err != nil {
		s.states.noteIfSnapshotLackedSpace(err)
		s.states.refused.Store(true)
		return errors.Join(fmt.Errorf("the files of the sender's state are refused: %w", trimErrorToFirstLine(err)),
			os.RemoveAll(s.dir), s.Cancel())
	}
	if err := s.finishRaftSinkWith([]byte(markerContent)); err != nil {
		s.states.removeStateDir(got.number)
		return err
	}
	s.states.received.Store(got)
	return nil
}

func (s *checkpointUnpackSink) finishRaftSinkWith(last []byte) error {
	if s.head = nil; len(last) > 0 {
		if _, err := s.SnapshotSink.Write(last); err != nil {
			return errors.Join(err, s.Cancel())
		}
	}
	return s.SnapshotSink.Close()
}

func (s *checkpointUnpackSink) finishUnpacking() error {
	_ = s.pipe.Close()
	s.pipe = nil
	return <-s.unpacked
}

// unpackCheckpoint writes the files of a checkpoint into the new directory dir, durably.
func unpackCheckpoint(r io.Reader, dir string) error {
	if err := fsowner.Mkdir(dir, 0o700); err != nil {
		return err
	}
	buf := make([]byte, 256<<10)
	err := readCheckpointStream(r, func(name string, size uint64, r io.Reader) error {
		f, err := fsowner.CreateNew(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		for done := uint64(0); done < size && err == nil; {
			piece := buf[:min(uint64(len(buf)), size-done)]
			if _, err = io.ReadFull(r, piece); err == nil {
				_, err = f.Write(piece)
			}
			if done += uint64(len(piece)); err == nil && done%snapshotSyncEach == 0 {
				err = f.Sync()
			}
		}
		return errors.Join(err, f.Sync(), f.Close())
	})
	return errors.Join(err, fsowner.SyncDir(os.Open, dir))
}

// verifyAndAcceptCheckpoint checks the state in dir, which must include index, and makes it the newest.
// From then on a start opens it; Install switches to it.
func (s *States) verifyAndAcceptCheckpoint(dir string, index uint64) (*verifiedReceivedCheckpoint, error) {
	tables := make(chan error, 1)
	go func() { tables <- catchPanic(func() error { return verifyTableChecksumsInDir(dir) }) }()
	keyFilter, err := s.verifyStateHash(dir, index)
	if err = errors.Join(<-tables, err); err != nil {
		return nil, err
	}
	number, err := s.nextStateDirNumber()
	if err == nil {
		err = errors.Join(os.Rename(dir, s.stateDirPath(number)), fsowner.SyncDir(os.Open, s.dir))
	}
	return &verifiedReceivedCheckpoint{number, keyFilter}, err
}

// verifiedReceivedCheckpoint is a checkpoint that is verified, and has been renamed to its numbered directory.
type verifiedReceivedCheckpoint struct {
	number    int
	keyFilter *fsm.Filling
}

// verifyStateHash compares the records in dir with their state hash. Damage there is the
// sender's, and must not end this node.
func (s *States) verifyStateHash(dir string, index uint64) (keyFilter *fsm.Filling, err error) {
	d, err := openDiskState(dir, stateOptions{
		ReadOnly: true,
		Cache:    4 << 20,
		Logger:   s.options.Logger,
		Failed:   func(err error) { panic(err) },

		KeyFilterBytes: s.options.KeyFilterBytes,
	})
	if err != nil {
		return nil, err
	}
	err = catchPanic(func() error {
		m, whole, err := fsm.Open(d)
		if err != nil {
			return err
		}
		if !whole || m.Index() < index {
			return fmt.Errorf("they end before index %d", index)
		}
		keyFilter = m.Fill()
		_, err = keyFilter.Run(func() bool { return false })
		return err
	})
	return keyFilter, errors.Join(err, d.Close())
}

// verifyTableChecksumsInDir compares every block of the tables in dir with its checksum.
func verifyTableChecksumsInDir(dir string) error {
	options := tableReaderOptions()
	names, err := vfs.Default.List(dir)
	for _, name := range names {
		if filepath.Ext(name) != ".sst" {
			continue
		}
		if err := verifyTableChecksums(filepath.Join(dir, name), options); err != nil {
			return fmt.Errorf("table %s: %w", name, err)
		}
	}
	return err
}

func tableReaderOptions() sstable.ReaderOptions {
	options := pebble.DefaultOptions().MakeReaderOptions()
	options.Filters = map[string]sstable.FilterPolicy{tableBloomFilter.Name(): tableBloomFilter}
	return options
}

func verifyTableChecksums(path string, options sstable.ReaderOptions) error {
	f, err := vfs.Default.Open(path)
	if err != nil {
		return err
	}
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	table, err := sstable.NewReader(context.Background(), readable, options)
	if err != nil {
		return errors.Join(err, readable.Close())
	}
	defer table.Close()
	return table.ValidateBlockChecksums()
}
