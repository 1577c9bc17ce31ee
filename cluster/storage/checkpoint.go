package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// A checkpoint is a state as pebble's own files. Sending it spares both nodes the
// encoding, sorting and compacting of every record. On the wire it has the magic and the
// number of files (4 bytes); for each file the length of its name (1), the name, its
// size (8) and its bytes; and the CRC32C of all that. Numbers are big-endian. It is never
// stored in this form.
const checkpointMagic = "oncedFILES"

// checkpointFormat must change with that form, with pebbleFormat, and with the keys and
// values that the state machine keeps in its engine.
const checkpointFormat = 1

// hardLinkedStateCheckpoint is a directory with links to the files of a state.
type hardLinkedStateCheckpoint struct {
	dir       string
	stateName string // the name of the state's own directory
	files     []fs.FileInfo
}

// createCheckpoint links the files of the present state, which must be on a disk.
func (s *States) createCheckpoint() (*hardLinkedStateCheckpoint, error) {
	c := &hardLinkedStateCheckpoint{dir: s.newScratchPath()}
	err := s.withDiskState(func(d *diskState) error {
		defer d.pacer.suspendPacing()()
		if err := d.Flush(); err != nil {
			return err
		}
		c.stateName = filepath.Base(d.fs.dir)
		return d.db.Checkpoint(c.dir)
	})
	if err == nil {
		err = c.listFiles()
	}
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(c.dir))
	}
	return c, nil
}

// hasSpaceForCheckpoint reports whether the disk could hold the state twice: compactions may
// replace every file while a checkpoint keeps the old one.
func (s *States) hasSpaceForCheckpoint() bool {
	space, err := SpaceOf(s.dir)
	return err == nil && space.Free >= 2*space.Reserve()+uint64(diskUsageOf(s.dir))
}

func (c *hardLinkedStateCheckpoint) listFiles() error {
	entries, err := os.ReadDir(c.dir)
	for _, e := range entries {
		info, err := e.Info()
		if err != nil {
			return err
		}
		c.files = append(c.files, info)
	}
	return err
}

// encodedSize returns how many bytes send writes.
func (c *hardLinkedStateCheckpoint) encodedSize() int64 {
	n := int64(len(checkpointMagic) + 4 + crc32.Size)
	for _, f := range c.files {
		n += int64(1+len(f.Name())+8) + f.Size()
	}
	return n
}

// streamAndDelete writes the checkpoint, and removes it file by file.
func (c *hardLinkedStateCheckpoint) streamAndDelete(to io.Writer) error {
	defer os.RemoveAll(c.dir)
	sum := crc32.New(castagnoli)
	w := io.MultiWriter(sum, to)
	if _, err := w.Write(binary.BigEndian.AppendUint32([]byte(checkpointMagic), uint32(len(c.files)))); err != nil {
		return err
	}
	buf := make([]byte, 256<<10)
	for _, info := range c.files {
		head := append([]byte{byte(len(info.Name()))}, info.Name()...)
		if _, err := w.Write(binary.BigEndian.AppendUint64(head, uint64(info.Size()))); err != nil {
			return err
		}
		f, err := os.Open(filepath.Join(c.dir, info.Name()))
		if err != nil {
			return err
		}
		_, err = io.CopyBuffer(w, io.LimitReader(f, info.Size()), buf)
		if err = errors.Join(err, f.Close(), os.Remove(f.Name())); err != nil {
			return err
		}
	}
	_, err := to.Write(sum.Sum(nil))
	return err
}

// readCheckpointStream reads all that send wrote. store must read size bytes, or fail.
func readCheckpointStream(from io.Reader, store func(name string, size uint64, r io.Reader) error) error {
	sum := crc32.New(castagnoli)
	r := io.TeeReader(from, sum)
	var err error
	next := func(n int) []byte {
		b := make([]byte, n)
		if err == nil {
			_, err = io.ReadFull(r, b)
		}
		return b
	}

	next(len(checkpointMagic))
	for n := binary.BigEndian.Uint32(next(4)); n > 0 && err == nil; n-- {
		name := string(next(int(next(1)[0])))
		switch size := binary.BigEndian.Uint64(next(8)); {
		case err != nil:
		case !filepath.IsLocal(name) || filepath.Base(name) != name:
			err = fmt.Errorf("%q is not the name of a file", name)
		default:
			err = store(name, size, r)
		}
	}

	want := sum.Sum32()
	if got := binary.BigEndian.Uint32(next(crc32.Size)); err != nil {
		return err
	} else if got != want {
		return errors.New("the checksum differs")
	}
	if next(1); !errors.Is(err, io.EOF) {
		return errors.Join(errors.New("it goes on after its end"), err)
	}
	return nil
}
