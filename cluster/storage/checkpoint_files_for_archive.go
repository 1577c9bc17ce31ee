package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/archive"
)

// StateFiles is a checkpoint for a base of the archive.
type StateFiles struct {
	dir  string
	list archive.Base
}

var _ archive.Checkpoint = (*StateFiles)(nil)

// Files links the files of the present state, which must be on a disk. It holds neither a lock nor
// a view afterwards.
func (s *States) Files() (*StateFiles, error) {
	c, err := s.createCheckpoint()
	if err != nil {
		return nil, fmt.Errorf("link the files of the state: %w", err)
	}
	f := &StateFiles{dir: c.dir}
	if f.list, err = s.readArchiveBaseMetadata(c.dir); err != nil {
		return nil, errors.Join(fmt.Errorf("open the linked files of the state: %w", err), f.Close())
	}
	for _, info := range c.files {
		file := archive.File{Name: info.Name(), Size: info.Size()}
		if isTableFile(file.Name) {
			// A table never changes. But its number comes again in the next state, and in a data directory that
			// was rolled back to an old copy.
			file.Stamp = fmt.Sprintf("%s/%s/%d/%d", c.stateName, file.Name, file.Size, info.ModTime().UnixNano())
		}
		f.list.Files = append(f.list.Files, file)
	}
	return f, nil
}

// readArchiveBaseMetadata reads the index, time and hash of the state in dir. The node's own state has moved
// on since the checkpoint.
func (s *States) readArchiveBaseMetadata(dir string) (list archive.Base, err error) {
	d, err := openDiskState(dir, stateOptions{
		ReadOnly: true,
		Cache:    4 << 20,
		Logger:   s.options.Logger,
		Failed:   func(err error) { panic(err) },
	})
	if err != nil {
		return list, err
	}
	err = catchPanic(func() error {
		m, whole, err := fsm.Open(d)
		if err != nil {
			return err
		}
		if !whole || m.ClusterID() == "" {
			return errors.New("they hold no state yet")
		}
		list = archive.Base{
			ClusterID: m.ClusterID(), Index: m.Index(), Time: m.Now(), StateHash: m.StateHash(),
			Records: m.RecordCount(), Level: m.Level(), Format: checkpointFormat,
		}
		return nil
	})
	return list, errors.Join(err, d.Close())
}

func isTableFile(name string) bool { return filepath.Ext(name) == ".sst" }

// List implements archive.Checkpoint.
func (f *StateFiles) List() *archive.Base {
	list := f.list
	list.Files = append([]archive.File(nil), list.Files...)
	return &list
}

// Open implements archive.Checkpoint.
func (f *StateFiles) Open(name string) (*os.File, error) {
	path := filepath.Join(f.dir, name)
	if isTableFile(name) {
		if err := catchPanic(func() error { return verifyTableChecksums(path, tableReaderOptions()) }); err != nil {
			return nil, fmt.Errorf("table %s of this node's state does not pass its check (%w): %s",
				name, trimErrorToFirstLine(err), SeeDamaged)
		}
	}
	return os.Open(path)
}

// Unlink implements archive.Checkpoint.
func (f *StateFiles) Unlink(name string) error { return os.Remove(filepath.Join(f.dir, name)) }

// Close implements archive.Checkpoint.
func (f *StateFiles) Close() error { return os.RemoveAll(f.dir) }
