package client

import "time"

// Lease is the time for which a claim is held. It is measured with this machine's
// monotonic clock, from the moment when the call was sent. The cluster starts to count
// later, so for the cluster the lease never ends before Deadline. That holds whatever
// the time of day is on either side, and however long the response took
// (docs/reference/semantics.md, section 1).
//
// The monotonic clock stops while a machine is suspended. A holder on such a machine
// must extend the lease before it continues.
type Lease struct {
	sent   time.Time
	length time.Duration
}

// Length returns the length of the lease as it was granted.
func (l Lease) Length() time.Duration { return l.length }

// Deadline returns when the holder must consider the lease to have ended. The time has
// a monotonic reading: compare it with time.Now, but do not store or send it.
func (l Lease) Deadline() time.Time { return l.sent.Add(l.length) }

// Remaining returns how much of the lease is left, or 0 if it has ended.
func (l Lease) Remaining() time.Duration { return max(0, time.Until(l.Deadline())) }

// MayStart reports whether less than 80 % of the lease has passed. Only then may an
// effect be started. Otherwise extend the lease first.
func (l Lease) MayStart() bool { return time.Since(l.sent) < l.length/5*4 }

// renewalInterval returns how much of the lease passes before Do renews it: a third.
func (l Lease) renewalInterval() time.Duration { return l.length / 3 }
