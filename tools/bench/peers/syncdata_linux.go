package peers

import (
	"os"
	"syscall"
)

// syncData flushes the data of a file, and no more of its metadata than is needed to read it.
func syncData(file *os.File) error { return syscall.Fdatasync(int(file.Fd())) }
