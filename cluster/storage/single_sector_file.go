package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/onced/onced/internal/fsowner"
)

const (
	sectorLen = 512
	// maxSectorContent is the largest content of a sector.
	maxSectorContent = sectorLen - 4 - 2
)

// singleSectorFile is a small file that is overwritten in place. It fits into one sector,
// which a disk writes completely or not at all. Changing it needs no free space,
// and a flipped bit is detected.
type singleSectorFile struct {
	f vfs.File

	useMu  sync.RWMutex // read-locked by all who use f
	closed bool
}

// openSectorFile opens the file at path and returns its content. If the file is missing
// and make is true, it is created durably, with its directory, and its content is
// empty.
func openSectorFile(files vfs.FS, path string, make bool) (*singleSectorFile, []byte, error) {
	if files == nil {
		files = diskFS
	}

	name := files.PathBase(path)
	_, err := files.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		if !make {
			return nil, nil, fmt.Errorf("%s is missing", name)
		}
		err = createSectorFile(files, path)
	}
	if err != nil {
		return nil, nil, err
	}

	s := &singleSectorFile{}
	if s.f, err = files.OpenReadWrite(path, vfs.WriteCategoryUnspecified); err != nil {
		return nil, nil, err
	}

	b := [sectorLen]byte{}
	n, _ := s.f.ReadAt(b[:], 0)
	size := int(binary.BigEndian.Uint16(b[4:]))
	switch {
	case n < sectorLen:
		err = fmt.Errorf("%s is truncated", name)
	case size > maxSectorContent, binary.BigEndian.Uint32(b[:]) != crc32.Checksum(b[4:], castagnoli):
		err = fmt.Errorf("%s has a wrong checksum", name)
	default:
		return s, b[6 : 6+size], nil
	}
	return nil, nil, errors.Join(err, s.f.Close())
}

// createSectorFile creates an empty one. After a crash it is complete, or does not exist.
func createSectorFile(files vfs.FS, path string) error {
	dir := files.PathDir(path)
	if err := files.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	f, err := files.Create(path+".tmp", vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	b := encodeSector(nil)
	_, err = f.Write(b[:])
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := files.Rename(path+".tmp", path); err != nil {
		return err
	}
	for _, name := range []string{dir, files.PathDir(dir)} {
		if err := fsowner.SyncDir(files.OpenDir, name); err != nil {
			return err
		}
	}
	return nil
}

func encodeSector(content []byte) (b [sectorLen]byte) {
	binary.BigEndian.PutUint16(b[4:], uint16(len(content)))
	copy(b[6:], content)
	binary.BigEndian.PutUint32(b[:], crc32.Checksum(b[4:], castagnoli))
	return b
}

func (s *singleSectorFile) runIfOpen(f func() error) error {
	s.useMu.RLock()
	defer s.useMu.RUnlock()
	if s.closed {
		return errLogClosed
	}
	return f()
}

// Write replaces the content. It survives the end of the process at once, and a
// power cut after the next Sync.
func (s *singleSectorFile) Write(content []byte) error {
	if len(content) > maxSectorContent {
		return fmt.Errorf("%d bytes of at most %d", len(content), maxSectorContent)
	}
	b := encodeSector(content)
	return s.runIfOpen(func() error { _, err := s.f.WriteAt(b[:], 0); return err })
}

// Sync writes the content to the disk.
func (s *singleSectorFile) Sync() error { return s.runIfOpen(s.f.SyncData) }

// Close syncs and closes the file.
func (s *singleSectorFile) Close() error {
	err := s.Sync()
	s.useMu.Lock()
	defer s.useMu.Unlock()
	if s.closed {
		return nil
	}
	s.closed = true
	return errors.Join(err, s.f.Close())
}
