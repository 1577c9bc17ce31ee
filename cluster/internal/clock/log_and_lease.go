package clock

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

// How log time follows the wall clocks (docs/reference/semantics.md, section 6).
const (
	steerDivisor      = 10                     // corrects by at most a tenth of the elapsed time
	steerDeadband     = 200 * time.Millisecond // smaller differences are ignored
	maxWallReadingAge = 30 * time.Second       // older readings of a peer's wall clock are ignored
)

// Log estimates log time, the cluster's own clock, which decides when a ttl ends. The state machine
// knows only the timestamp of its last entry. This clock supplies the time since then: the leader stamps
// each entry with NextTimestamp, and all nodes use EstimateNow for replays, reads and deadlines. Leases
// have a clock of their own, Lease.
//
// The estimate is an anchor plus the monotonic time since it was set. Three callers set the anchor:
// stampAndAppendEntry for the leader's own entries, raft's goroutine for the entries of a follower that has caught
// up, and the peerMonitor for the time in the leader's pong. Entries that a node applies while it catches
// up are old, and set none. Until the first anchor, the estimate is only as new as the data on the disk,
// so the node replays nothing and is not ready.
//
// Wall clocks only steer. The peerMonitor records those of the peers, and the leader moves its timestamps
// towards their lower median, by at most a tenth of the elapsed time. So one wrong wall clock has no
// effect. Only a leader without an anchor takes the median as it is, and it needs the clocks of a majority
// for that. It may have to wait first (waitBeforeJump). No timestamp or estimate is earlier than the state
// machine's time.
//
// It has no goroutine. mu guards the fields below it, and no other lock is taken under it, so callers may
// hold the state machine's lock. setAnchor, extrapolateFromAnchor, lowestPossibleTime, medianWallClock and
// sortedWallClocks expect the caller to hold mu.
type Log struct {
	now    func() time.Time // monotonic
	wall   func() time.Time
	uptime func() time.Duration // of the machine; nil: it has been up for long

	mu          sync.Mutex
	anchored    bool      // an anchor was set since the start
	stamp       fsm.Time  // the anchor: log time ...
	at          time.Time // ... at this monotonic time
	walls       map[string]wallClockReading
	voters      int // a median needs a majority of them
	firstAnchor chan struct{}
}

// Wall is the wall clock of one node.
type Wall struct {
	Shows         fsm.Time
	JustBootedFor time.Duration // for how much longer NTP may correct it after a boot
}

// wallClockReading is a peer's wall clock, and when it was read.
type wallClockReading struct {
	Wall
	at time.Time
}

// NewLog returns a clock without an anchor. now is monotonic, and uptime may be nil.
func NewLog(now, wall func() time.Time, uptime func() time.Duration) *Log {
	return &Log{
		now: now, wall: wall, uptime: uptime,
		walls: map[string]wallClockReading{}, voters: 1, firstAnchor: make(chan struct{}),
	}
}

// SetVoterCount says of how many nodes a majority is needed for a median.
func (c *Log) SetVoterCount(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.voters = n
}

// RecordPeerWallClock records a peer's wall clock, which was read half a round trip ago.
func (c *Log) RecordPeerWallClock(id string, wall Wall, rtt time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	wall.Shows = wall.Shows.Add(rtt / 2)
	c.walls[id] = wallClockReading{wall, c.now()}
}

// PeerClockOffset returns how far a peer's wall clock is ahead of this node's.
func (c *Log) PeerClockOffset(id string) (time.Duration, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	w, ok := c.walls[id]
	if !ok {
		return 0, false
	}
	now := c.now()
	return w.Shows.Add(now.Sub(w.at)).Sub(fsm.TimeOf(c.wall())), true
}

// AnchorAtAppliedEntry anchors the clock at a timestamp that was applied live. at is when this node made
// the timestamp, or else when it applied it. After a pause of this process, an old entry says little about
// the present. So the estimate falls back no faster than a leader may slow log time down.
func (c *Log) AnchorAtAppliedEntry(stamp fsm.Time, at time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.anchored {
		if at.Before(c.at) {
			return // the results of overlapping entries come in any order
		}
		stamp = max(stamp, c.lowestPossibleTime(at))
	}
	c.setAnchor(stamp, at)
}

// lowestPossibleTime returns the lowest value that log time can have now.
func (c *Log) lowestPossibleTime(now time.Time) fsm.Time {
	t := c.extrapolateFromAnchor(now)
	behind := now.Sub(c.at) / steerDivisor
	if median, known := c.medianWallClock(now); known {
		behind = min(behind, max(0, t.Sub(median)-steerDeadband))
	}
	return t.Add(-behind)
}

// ObserveLeaderTime anchors the clock at the leader's log time, if that is later than
// this node's estimate.
func (c *Log) ObserveLeaderTime(logTime fsm.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.now()
	if !c.anchored || logTime > c.extrapolateFromAnchor(now) {
		c.setAnchor(logTime, now)
	}
}

func (c *Log) setAnchor(stamp fsm.Time, at time.Time) {
	if !c.anchored {
		c.anchored = true
		close(c.firstAnchor)
	}
	c.stamp, c.at = stamp, at
}

func (c *Log) extrapolateFromAnchor(now time.Time) fsm.Time { return c.stamp.Add(now.Sub(c.at)) }

// IsAnchored reports whether the estimate has had an anchor since the start. The channel is closed when
// that first becomes true.
func (c *Log) IsAnchored() (bool, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.anchored, c.firstAnchor
}

// EstimateNow returns this node's estimate of log time: the anchor and the monotonic
// time since. It is never earlier than last, the log time of the state machine.
func (c *Log) EstimateNow(last fsm.Time) fsm.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.anchored {
		return last
	}
	return max(last, c.extrapolateFromAnchor(c.now()))
}

// EstimateIfAnchored is like EstimateNow, and also reports whether there is an anchor. Without one, the
// estimate is as old as the data on disk: a node that returns with last week's snapshot would replay
// outcomes that have expired since.
func (c *Log) EstimateIfAnchored(last fsm.Time) (fsm.Time, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.anchored {
		return last, false
	}
	return max(last, c.extrapolateFromAnchor(c.now())), true
}

// NextTimestamp returns the timestamp of the leader's next entry, and the monotonic time at
// which it was made. ok is false only without an anchor, while the wall clocks of a majority are
// unknown, or the jump must wait. Without an anchor, last must be the time at which the log ends.
func (c *Log) NextTimestamp(last fsm.Time) (stamp fsm.Time, at time.Time, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.now()
	if !c.anchored {
		clocks, known := c.sortedWallClocks(now)
		if !known || waitBeforeJump(clocks, last).left > 0 {
			return 0, now, false
		}
		return max(last, lowerMedian(clocks)), now, true
	}

	median, known := c.medianWallClock(now)
	stamp = c.extrapolateFromAnchor(now)
	if d := median.Sub(stamp); known && (d > steerDeadband || d < -steerDeadband) {
		most := now.Sub(c.at) / steerDivisor
		stamp = stamp.Add(max(-most, min(most, d)))
	}
	return max(last, stamp), now, true
}

// waitBeforeFirstTimestamp returns the wait of a leader without an anchor, whose log ends at lastEntry.
func (c *Log) waitBeforeFirstTimestamp(lastEntry fsm.Time) clockWait {
	c.mu.Lock()
	defer c.mu.Unlock()
	if clocks, known := c.sortedWallClocks(c.now()); known {
		return waitBeforeJump(clocks, lastEntry)
	}
	return clockWait{}
}

// CompareWithWallClocks returns the estimate and the median wall clock, or false if one of them is unknown.
func (c *Log) CompareWithWallClocks() (logTime, median fsm.Time, known bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.now()
	if median, known = c.medianWallClock(now); !known || !c.anchored {
		return 0, 0, false
	}
	return c.extrapolateFromAnchor(now), median, true
}

// medianWallClock returns the lower median of sortedWallClocks.
func (c *Log) medianWallClock(now time.Time) (fsm.Time, bool) {
	clocks, known := c.sortedWallClocks(now)
	if !known {
		return 0, false
	}
	return lowerMedian(clocks), true
}

// sortedWallClocks returns the wall clocks of this node and of the peers that have responded lately, and
// whether these are a majority. A peer counts as just booted until it says otherwise, because an
// operator may have stopped it for its wrong clock.
func (c *Log) sortedWallClocks(now time.Time) ([]Wall, bool) {
	clocks := []Wall{{JustBootedFor: c.JustBootedFor(), Shows: fsm.TimeOf(c.wall())}}
	for _, w := range c.walls {
		if age := now.Sub(w.at); age <= maxWallReadingAge {
			clocks = append(clocks, Wall{w.Shows.Add(age), w.JustBootedFor})
		}
	}
	slices.SortFunc(clocks, func(a, b Wall) int { return cmp.Compare(a.Shows, b.Shows) })
	return clocks, len(clocks) >= c.voters/2+1
}

func lowerMedian(sorted []Wall) fsm.Time { return sorted[(len(sorted)-1)/2].Shows }

// Lease estimates lease time: the value in the last entry of another leader,
// and this node's monotonic time since it applied that entry. It stands still while
// no node runs, and nothing steers it.
//
// No lease ends early by its holder's own clock, because between any two entries at
// most as much lease time passes as real time. An entry is applied after it was
// made. So a node that continues from it is behind the node that made it, never
// ahead. That is true only for the last entry of the log, and a new leader may not
// have applied that yet. So its first entry carries no lease time. Its later
// entries do: they are made after the first one was applied, and their lease time
// counts only in the same term.
type Lease struct {
	now func() time.Time // monotonic

	mu     sync.Mutex
	term   uint64        // the last term that this node led; lease time in its entries is this node's own
	anchor fsm.LeaseTime // lease time ...
	at     time.Time     // ... at this monotonic time, or earlier
}

// NewLease returns a clock at lease time 0. now is monotonic.
func NewLease(now func() time.Time) *Lease { return &Lease{now: now, at: now()} }

// SetOwnLeaderTerm records that the entries of term are this node's own.
func (c *Lease) SetOwnLeaderTerm(term uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.term = term
}

// AnchorAtAppliedEntry records lease time after an entry of term.
func (c *Lease) AnchorAtAppliedEntry(term uint64, t fsm.LeaseTime) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if term != c.term {
		c.anchor, c.at = t, c.now()
	}
}

// AnchorAtSnapshot records lease time after a snapshot was installed, which may be ahead of
// the applied entries.
func (c *Lease) AnchorAtSnapshot(t fsm.LeaseTime) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.anchor, c.at = t, c.now()
}

// Read returns the current lease time.
func (c *Lease) Read() fsm.LeaseTime {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.anchor.Add(c.now().Sub(c.at))
}

// StampEntry sets the lease time of an entry that names its term.
func (c *Lease) StampEntry(e *fsm.Entry) {
	if e.LeaseTerm != 0 {
		e.LeaseTimeUs = int64(c.Read())
	}
}

// LeaseTimeOfEntry returns the lease time of an entry that the log holds in term. It
// returns 0 for an entry that was made in another term: others may have led since.
func LeaseTimeOfEntry(e *fsm.Entry, term uint64) int64 {
	if e.LeaseTerm != term {
		return 0
	}
	return e.LeaseTimeUs
}

// MayGrantShortLease reports whether an entry that the log holds in term grants or extends a lease without
// a lease time of its own. That lease counts from the entry before, and may be over already. So its
// holder must not learn of it. Once the entry is sent again, the lease is renewed in full or refused.
func MayGrantShortLease(e *fsm.Entry, term uint64) bool {
	return e.LeaseTerm != term && slices.ContainsFunc(e.Commands, func(c *fsm.Command) bool {
		return c.GetOp() == fsmpb.Op_OP_RESERVE || c.GetOp() == fsmpb.Op_OP_EXTEND
	})
}
