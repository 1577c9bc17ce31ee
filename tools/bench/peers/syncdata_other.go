//go:build !linux

package peers

import "os"

// syncData flushes the whole file, because only Linux has fdatasync.
func syncData(file *os.File) error { return file.Sync() }
