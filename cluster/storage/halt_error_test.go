package storage

import (
	"io/fs"
	"strings"
	"syscall"
	"testing"
)

func TestPermissionErrorIsNotReportedAsDiskFailure(t *testing.T) {
	for errno, blamed := range map[syscall.Errno]bool{syscall.EACCES: false, syscall.EIO: true} {
		cause := &fs.PathError{Op: "open", Path: "000004.sst", Err: errno}
		halts := []*HaltError{toHaltError(cause)}
		watchdog := diskWatchdog{onDamage: func(halt error) { halts = append(halts, halt.(*HaltError)) }}
		if err := watchdog.runWriteWithDeadline("append", func() error { return cause }); err == nil || len(halts) != 2 {
			t.Fatalf("write that fails with %q: err = %v, halts = %v; want an error and a second halt",
				errno, err, halts)
		}
		for _, halt := range halts {
			if halt.ExitCode != ExitStalled || strings.Contains(halt.Error(), "the disk failed") != blamed {
				t.Errorf("halt for %q: exit code %d, message %q; want ExitStalled, and the disk blamed = %t",
					errno, halt.ExitCode, halt, blamed)
			}
		}
	}
}
