//go:build !linux

package linkdelay

import "time"

// preciseTimer does nothing here, and leaves the waiting to Go's own timers.
type preciseTimer struct{}

func newPreciseTimer() preciseTimer { return preciseTimer{} }

func (preciseTimer) sleep(time.Duration) {}

func (preciseTimer) close() {}
