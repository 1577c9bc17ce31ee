package storage

import (
	"bufio"
	"errors"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// tableWrite is how much of a table is written at a time. pebble writes each block by
// itself, which takes Linux twice as long.
const tableWrite = 64 << 10

// tableFile is a table that is being written, from start to end.
type tableFile struct {
	vfs.File
	buffer *bufio.Writer
}

func newTableFile(f vfs.File) tableFile { return tableFile{f, bufio.NewWriterSize(f, tableWrite)} }

// Write implements vfs.File.
func (f tableFile) Write(b []byte) (int, error) { return f.buffer.Write(b) }

// Sync implements vfs.File.
func (f tableFile) Sync() error { return f.afterFlush(f.File.Sync) }

// SyncData implements vfs.File.
func (f tableFile) SyncData() error { return f.afterFlush(f.File.SyncData) }

// SyncTo implements vfs.File. It only starts the writing, and promises nothing.
func (f tableFile) SyncTo(length int64) (fullSync bool, err error) {
	_, err = f.File.SyncTo(length)
	return false, err
}

// Close implements vfs.File.
func (f tableFile) Close() error {
	return errors.Join(f.buffer.Flush(), f.File.Close())
}

func (f tableFile) afterFlush(sync func() error) error {
	if err := f.buffer.Flush(); err != nil {
		return err
	}
	return sync()
}
