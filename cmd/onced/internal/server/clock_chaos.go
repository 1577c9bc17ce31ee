//go:build chaos

package server

import (
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// WallClock returns a wall clock that is shifted by the number of seconds in the file
// that CHAOS_CLOCK_FILE names. The file is read every 20 ms.
func WallClock() func() time.Time {
	path := os.Getenv("CHAOS_CLOCK_FILE")
	if path == "" {
		return time.Now
	}
	var seconds atomic.Int64
	read := func() {
		b, err := os.ReadFile(path)
		if err != nil {
			seconds.Store(0)
			return
		}
		if n, err := strconv.ParseInt(strings.TrimSpace(string(b)), 10, 64); err == nil {
			seconds.Store(n)
		}
	}
	read()
	go func() {
		for range time.Tick(20 * time.Millisecond) {
			read()
		}
	}()
	return func() time.Time { return time.Now().Add(time.Duration(seconds.Load()) * time.Second) }
}

// UptimeClock returns a clock that begins at the duration in CHAOS_UPTIME, or else the machine's uptime.
func UptimeClock() func() time.Duration {
	atStart, err := time.ParseDuration(os.Getenv("CHAOS_UPTIME"))
	if err != nil {
		return machineUptime()
	}
	started := time.Now()
	return func() time.Duration { return atStart + time.Since(started) }
}
