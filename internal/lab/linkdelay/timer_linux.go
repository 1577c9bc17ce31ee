package linkdelay

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// preciseTimer is a timerfd. An idle Go program waits for its own timers in whole milliseconds, which
// can double a short delay. A file wakes it at once, and needs no thread while it waits.
type preciseTimer struct {
	fd   int
	file *os.File // nil: the kernel has refused one
}

func newPreciseTimer() preciseTimer {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return preciseTimer{}
	}
	return preciseTimer{fd, os.NewFile(uintptr(fd), "timerfd")}
}

// sleep returns after d, or earlier if the timer fails.
func (pt preciseTimer) sleep(d time.Duration) {
	if pt.file == nil || d <= 0 { // a time of zero would disarm the timer
		return
	}
	if unix.TimerfdSettime(pt.fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(d))}, nil) == nil {
		var expirations [8]byte
		_, _ = pt.file.Read(expirations[:])
	}
}

func (pt preciseTimer) close() {
	if pt.file != nil {
		pt.file.Close()
	}
}
