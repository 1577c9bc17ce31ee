package fsm

import "time"

// Time is log time: microseconds since the Unix epoch. It comes only from log
// entries, and never goes back. 0 means "not set".
type Time int64

// LeaseTime is the clock for leases: microseconds since the cluster began, without
// the time in which all nodes were stopped. Nothing adjusts it. So a lease never
// ends early by its holder's own clock, whatever happens to log time
// (docs/guarantees.md, One holder).
type LeaseTime int64

// Moment is one instant on both clocks of the state machine.
type Moment struct {
	Time  Time
	Lease LeaseTime
}

// In microseconds, like all times here.
const (
	second = 1_000_000
	minute = 60 * second
)

// maxTime is the end of the year 9999. Later timestamps are cut to it, so that no
// sum of times overflows.
const maxTime Time = 253_402_300_799_999_999

// Add returns t + d, truncated to the microsecond.
func (t LeaseTime) Add(d time.Duration) LeaseTime { return t + LeaseTime(d/time.Microsecond) }

// Sub returns t - u.
func (t LeaseTime) Sub(u LeaseTime) time.Duration { return time.Duration(t-u) * time.Microsecond }

// TimeOf returns t as log time, truncated to the microsecond.
func TimeOf(t time.Time) Time { return Time(t.UnixMicro()) }

// Add returns t + d, truncated to the microsecond.
func (t Time) Add(d time.Duration) Time { return t + Time(d/time.Microsecond) }

// Sub returns t - u.
func (t Time) Sub(u Time) time.Duration { return time.Duration(t-u) * time.Microsecond }

// Std returns t as a time.Time in UTC.
func (t Time) Std() time.Time { return time.UnixMicro(int64(t)).UTC() }

// Micros returns d in whole microseconds, the unit of durations in commands and
// snapshots.
func Micros(d time.Duration) int64 { return int64(d / time.Microsecond) }

// Duration converts the microseconds of a command or snapshot.
func Duration(us int64) time.Duration { return time.Duration(us) * time.Microsecond }
