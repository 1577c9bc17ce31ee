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

// checkpointSink passes a mark or a stream of records on. Of a checkpoint it makes the next
// state, and passes on a mark for it. So whenever the node crashes, its disk has nothing
// that earlier versions cannot read, and no mark without its state.
type checkpointSink struct {
	raft.SnapshotSink
	states *States
	index  uint64

	head []byte    // the first bytes, until they tell what this is
	to   io.Writer // nil until then

	dir      string
	pipe     *io.PipeWriter // nil unless a checkpoint is being unpacked
	unpacked chan error
}

// Write implements raft.SnapshotSink.
func (k *checkpointSink) Write(b []byte) (int, error) {
	if k.to != nil {
		n, err := k.to.Write(b)
		k.states.noteNoRoom(err)
		return n, err
	}
	switch k.head = append(k.head, b...); {
	case bytes.HasPrefix(k.head, []byte(checkpointMagic)):
		r, w := io.Pipe()
		k.to, k.pipe, k.dir, k.unpacked = w, w, k.states.scratch(), make(chan error, 1)
		go func() {
			err := unpackCheckpoint(r, k.dir)
			r.CloseWithError(err)
			k.unpacked <- err
		}()
	case len(k.head) < len(checkpointMagic):
		return len(b), nil
	default:
		k.to = k.SnapshotSink
	}
	_, err := k.to.Write(k.head)
	k.head = nil
	return len(b), err
}

// Cancel implements raft.SnapshotSink.
func (k *checkpointSink) Cancel() error {
	if k.pipe != nil {
		_ = k.endUnpacking()
		_ = os.RemoveAll(k.dir) // otherwise the next start removes it
	}
	return k.SnapshotSink.Cancel()
}

// Close implements raft.SnapshotSink.
func (k *checkpointSink) Close() error {
	if k.pipe == nil {
		return k.closeWith(k.head)
	}
	var got *receivedState
	err := k.endUnpacking()
	if err == nil {
		got, err = k.states.receive(k.dir, k.index)
	}
	if err != nil {
		k.states.noteNoRoom(err)
		k.states.refused.Store(true)
		return errors.Join(fmt.Errorf("the files of the sender's state are refused: %w", oneLine(err)), os.RemoveAll(k.dir), k.Cancel())
	}
	if err := k.closeWith([]byte(keptMark)); err != nil {
		k.states.discard(got.number)
		return err
	}
	k.states.received.Store(got)
	return nil
}

func (k *checkpointSink) closeWith(last []byte) error {
	if k.head = nil; len(last) > 0 {
		if _, err := k.SnapshotSink.Write(last); err != nil {
			return errors.Join(err, k.Cancel())
		}
	}
	return k.SnapshotSink.Close()
}

func (k *checkpointSink) endUnpacking() error {
	_ = k.pipe.Close()
	k.pipe = nil
	return <-k.unpacked
}

// unpackCheckpoint writes the files of a checkpoint into the new directory dir, durably.
func unpackCheckpoint(r io.Reader, dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	room := make([]byte, 256<<10)
	err := readCheckpoint(r, func(name string, size uint64, r io.Reader) error {
		f, err := os.OpenFile(filepath.Join(dir, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		for done := uint64(0); done < size && err == nil; {
			piece := room[:min(uint64(len(room)), size-done)]
			if _, err = io.ReadFull(r, piece); err == nil {
				_, err = f.Write(piece)
			}
			if done += uint64(len(piece)); err == nil && done%snapshotSyncEach == 0 {
				err = f.Sync()
			}
		}
		return errors.Join(err, f.Sync(), f.Close())
	})
	return errors.Join(err, SyncDir(dir))
}

// receive checks the state in dir, which must include index, and makes it the newest.
// From then on a start opens it; Install switches to it.
func (s *States) receive(dir string, index uint64) (*receivedState, error) {
	tables := make(chan error, 1)
	go func() { tables <- caught(func() error { return checkTables(dir) }) }()
	filling, err := s.checkRecords(dir, index)
	if err = errors.Join(<-tables, err); err != nil {
		return nil, err
	}
	number, err := s.nextNumber()
	if err == nil {
		err = errors.Join(os.Rename(dir, s.path(number)), SyncDir(s.dir))
	}
	return &receivedState{number, filling}, err
}

// receivedState is a checkpoint that is checked and in its place.
type receivedState struct {
	number  int
	filling *fsm.Filling
}

// checkRecords compares the records in dir with their state hash. Damage there is the
// sender's, and must not end this node.
func (s *States) checkRecords(dir string, index uint64) (filling *fsm.Filling, err error) {
	d, err := openDiskState(dir, stateOptions{ReadOnly: true, Cache: 4 << 20, Logger: s.options.Logger, Failed: func(err error) { panic(err) }})
	if err != nil {
		return nil, err
	}
	err = caught(func() error {
		m, whole, err := fsm.Open(d)
		if err != nil {
			return err
		}
		if !whole || m.Index() < index {
			return fmt.Errorf("they end before index %d", index)
		}
		filling = m.Fill()
		_, err = filling.Run(func() bool { return false })
		return err
	})
	return filling, errors.Join(err, d.Close())
}

// checkTables compares every block of the tables in dir with its checksum.
func checkTables(dir string) error {
	options := tableOptions()
	names, err := vfs.Default.List(dir)
	for _, name := range names {
		if filepath.Ext(name) != ".sst" {
			continue
		}
		if err := checkTable(filepath.Join(dir, name), options); err != nil {
			return fmt.Errorf("table %s: %w", name, err)
		}
	}
	return err
}

func tableOptions() sstable.ReaderOptions {
	options := pebble.DefaultOptions().MakeReaderOptions()
	options.Filters = map[string]sstable.FilterPolicy{tableFilter.Name(): tableFilter}
	return options
}

func checkTable(path string, options sstable.ReaderOptions) error {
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
