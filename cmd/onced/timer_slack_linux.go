package main

import (
	"os"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// timerSlack is how much later than asked the kernel may wake a thread of a node or a
// gateway.
const timerSlack = time.Millisecond

// reexecWithTimerSlack starts this process again with timerSlack, unless it has that much
// already. A thread of Go's runtime looks after the others, and sleeps for as little as
// 20 µs in between while any of them waits for a disk. With the usual slack of 50 µs it
// wakes 5,000 times a second. In three nodes on two cores that was an eighth of their
// processor time with 64 clients, and a fifth with one. With timerSlack, a guarded
// operation takes 14 % less processor time with 64 clients, and 23 % less with one.
//
// The runtime starts that thread before main, and only a thread itself may change its
// slack. But a process inherits it from the thread that starts it. If anything fails,
// the process goes on as it is.
func reexecWithTimerSlack() {
	runtime.LockOSThread() // the slack belongs to the thread
	defer runtime.UnlockOSThread()
	slack, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err != nil || time.Duration(slack) >= timerSlack ||
		unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(timerSlack), 0, 0, 0) != nil {
		return
	}
	if self, err := os.Executable(); err == nil {
		_ = syscall.Exec(self, os.Args, os.Environ())
	}
}
