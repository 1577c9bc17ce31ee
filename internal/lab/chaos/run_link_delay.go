package chaos

import (
	"fmt"
	"time"
)

// MaxLinkDelay is the longest Config.LinkDelay. With --raft-multiplier 1, a leader steps down after
// 150 ms without a response from a majority. It waits up to 40 ms between a response and the next
// heartbeat, so a round trip must take less than 110 ms.
const MaxLinkDelay = 50 * time.Millisecond

// ValidateLinkDelay returns an error if the run cannot have its LinkDelay.
func (c Config) ValidateLinkDelay() error {
	switch {
	case c.LinkDelay == 0:
		return nil
	case c.LinkDelay < 0:
		return fmt.Errorf("--link-delay %v: use 0 to %v", c.LinkDelay, MaxLinkDelay)
	case c.LinkDelay > MaxLinkDelay:
		return fmt.Errorf("--link-delay %v: use 0 to %v, or heartbeats take too long for a leader to stay", c.LinkDelay, MaxLinkDelay)
	case c.Nodes < 3:
		return fmt.Errorf("--link-delay needs at least three nodes: with %d, a node may be the only voter, and write without a link", c.Nodes)
	case anyFaultNeeds(c.Faults, needsNetns):
		return fmt.Errorf("--link-delay needs proxies on loopback, and faults %s need network namespaces: make two runs",
			namesOfFaultsNeeding(c.Faults, needsNetns))
	}
	return nil
}

// checkLinkDelay fails the run unless its history shows the delay. A write is acknowledged only after
// a follower has confirmed its entry, which takes a round trip. Replays, duplicates, refusals and
// reads show nothing, because they may need no entry of their own.
func (r *runner) checkLinkDelay() {
	if r.LinkDelay == 0 {
		return
	}

	var fastest *Op
	for _, o := range r.history.Ops() {
		if o.isAcknowledgedWrite() && (fastest == nil || o.Return-o.Call < fastest.Return-fastest.Call) {
			fastest = o
		}
	}
	if fastest == nil {
		r.report.addFailure("no write was acknowledged, so nothing shows that the links were delayed")
		return
	}

	took := time.Duration(fastest.Return - fastest.Call)
	r.report.FastestWriteMs = fractionalMillis(took)
	if roundTrip := 2 * r.LinkDelay; took < roundTrip {
		r.report.addFailure("call %d took %v, less than a round trip of %v: a link had no delay, or the write did not wait for a majority: %s",
			fastest.ID, took, roundTrip, fastest)
	}
}

func fractionalMillis(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
