package health

import (
	"maps"
	"math/bits"
	"slices"
	"time"
)

// Successor is a node that could lead instead of this one.
type Successor struct {
	ID string
	// Why is the handicap of this node that the successor does not have. It is "" if this node
	// gives up leadership for a reason other than its health.
	Why string
}

// SuccessorRanking has the successors in groups that are equally good, the best first.
type SuccessorRanking [][]Successor

// Best returns the best successor that has confirmed. It returns none while a better one is
// still awaited.
func (s SuccessorRanking) Best(confirmed, awaited map[string]bool) (best Successor, ok bool) {
	for _, group := range s {
		if i := slices.IndexFunc(group, func(x Successor) bool { return confirmed[x.ID] }); i >= 0 {
			return group[i], true
		}
		if slices.ContainsFunc(group, func(x Successor) bool { return awaited[x.ID] }) {
			break
		}
	}
	return best, false
}

// Successors returns the other voters that match, for a leader that must go. They may be worse
// than it is. Those that are leaving come late, and those that do not work come last.
func (v View) Successors(match func(Member) bool) SuccessorRanking {
	return v.rankNextLeaderCandidates(func(m Member) (string, bool) { return "", match(m) })
}

func (v View) rankNextLeaderCandidates(accept func(Member) (why string, ok bool)) (all SuccessorRanking) {
	groups := map[handicapBits][]Successor{}
	for _, m := range v.Members {
		why, ok := accept(m)
		if !ok || !m.Voter || m.ID == v.Self {
			continue
		}
		rank := v.leaderHandicapsOf(m)
		if m.Leaving {
			rank |= 1 << len(handicaps)
		}
		if !m.canLeadNow() {
			rank |= 2 << len(handicaps)
		}
		groups[rank] = append(groups[rank], Successor{m.ID, why})
	}
	for _, rank := range slices.Sorted(maps.Keys(groups)) {
		all = append(all, groups[rank])
	}
	return all
}

// The pause between two tries to hand over doubles, because a transfer that fails holds up writes.
const (
	firstPause   = time.Second
	longestPause = 32 * time.Second
)

// HandoverTracker tracks the handicaps of a node over time, and decides when it should hand over. The
// zero value is ready for use.
type HandoverTracker struct {
	slow      time.Duration // for how long it has led with a slow disk
	handicaps handicapBits  // at the last check
	pause     time.Duration // after the last try at that rank
	wait      time.Duration // what is left of that pause

	followers steadyFollowers // nil unless it leads, and avoids that
}

// Observe takes the view after some time has passed. It reports whether this node leads and has
// a handicap, so that BetterSuccessors may find a successor.
func (t *HandoverTracker) Observe(v View, leads bool, passed time.Duration) (ails bool) {
	t.slow += passed
	if !leads || !v.SelfIsSlow() {
		t.slow = 0
	}
	if leads && v.Member(v.Self).AvoidsLeading {
		t.followers = t.followers.after(v, passed)
	} else {
		t.followers = nil
	}

	t.wait = max(t.wait-passed, 0)
	if now := v.leaderHandicapsOf(v.Member(v.Self)); now != t.handicaps {
		t.handicaps, t.pause, t.wait = now, 0, 0
	}
	return leads && t.handicaps != 0 && t.wait == 0
}

// RecordHandoverAttempt records a try to hand over. One that succeeds counts too: this node may be elected
// again.
func (t *HandoverTracker) RecordHandoverAttempt() {
	t.pause = min(max(2*t.pause, firstPause), longestPause)
	t.wait = t.pause
}

// BetterSuccessors returns the nodes to which this leader should hand over. Each has a strictly better
// rank, so leadership cannot come back while the facts stay the same.
func (t *HandoverTracker) BetterSuccessors(v View) SuccessorRanking {
	self := v.Member(v.Self)
	own := v.leaderHandicapsOf(self)
	var endured handicapBits
	for row, a := range handicaps {
		if a.tolerated != nil && a.tolerated(v, t.slow) {
			endured |= own & (1 << row)
		}
	}
	return v.rankNextLeaderCandidates(func(m Member) (string, bool) {
		endured := endured
		if !t.followers.canRelieve(m) {
			endured |= own & avoidsLeadingBit
		}

		theirs := v.leaderHandicapsOf(m)
		if !m.canLeadNow() || m.Leaving || theirs >= own || theirs&^endured >= own&^endured {
			return "", false
		}
		gravest := bits.Len(uint(own&^endured&^theirs)) - 1
		return handicaps[gravest].describe(self), true
	})
}
