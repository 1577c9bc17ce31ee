package chaos

import (
	"context"
	"fmt"
	"hash/maphash"
	"math"
	"sort"
	"strings"
	"sync/atomic"

	"github.com/anishathalye/porcupine"
)

// linearizer looks for an order of one key's calls that the contract allows.
//
// The log has decided the order of most calls: their answers have the log index.
// These calls have a rank, and the search takes them by rank. The order must also
// agree with real time. The search does not place the other calls one by one,
// because that would take for ever:
//
//   - Calls with an unknown result may have been applied between any two others.
//     Before each known call, the search adds every state that they can have led
//     to.
//   - Replays from a node's memory change nothing. Each possible state records
//     which replays it, or a state before it, explains. A state is dropped if the
//     time of a replay is over and the replay is not explained.
type linearizer struct {
	ctx          context.Context
	policy       *Policy
	keyCreatedAt int64
	copies       repeatedCallPlacement
	known        []*Op // decided by the log
	rank         map[*Op]int
	ranks        []logRank
	replays      []localReplay // sorted by their end
	unknown      []*Op         // sorted by their start; includes copies of known calls

	// Hints for people.
	tooManyStates atomic.Bool                 // there were too many states to keep all, so a missing order proves nothing
	stuck         atomic.Pointer[localReplay] // the call that did not fit, of those the one furthest on in the log
}

// logRank is a log index at which calls on the key were decided.
type logRank struct {
	size            int
	time            int64  // log time
	ended           int64  // when the first of these calls ended
	before          int64  // a call that began later cannot be before them in the log
	nextVersion     uint64 // the next version that an answer shows from here on; 0: none
	nextVersionTime int64  // log time of that answer
}

// Limits for what calls with an unknown result may lead to between two known calls.
const (
	maxAppliedUnknownCalls = 12    // such calls that were applied
	maxCandidateStates     = 20000 // possible states of the key
)

// repeatedCallPlacement says where a call that a node has repeated may be in the log once more. Each value
// allows all orders of the one before it, and makes the search much longer.
type repeatedCallPlacement int

const (
	noCopies    repeatedCallPlacement = iota
	earlyCopies                       // before the entry that answered it, as nearly all are
	anyCopies
)

func newLinearizer(ctx context.Context, part []*Op, copies repeatedCallPlacement) *linearizer {
	l := &linearizer{
		ctx: ctx, copies: copies,
		policy: policyOf(part[0].NS), keyCreatedAt: keyCreationTime(part[0].Key), rank: map[*Op]int{},
	}
	for _, o := range part {
		switch {
		case o.Fate == FateUnknown:
			l.unknown = append(l.unknown, o)
		case o.Fate == FateKnown:
			if o.Answer.Local && !l.policy.RerunExpired {
				l.replays = append(l.replays, localReplay{Op: o})
				continue
			}
			l.known = append(l.known, o)
			// A node repeats a call after a lost reply, so it can be in the log
			// more than once.
			if copies != noCopies && o.Kind != Get && o.Answer.Says != "replayed" {
				l.unknown = append(l.unknown, o)
			}
		}
	}
	sort.SliceStable(l.unknown, func(i, j int) bool { return l.unknown[i].Call < l.unknown[j].Call })
	l.assignRanks()
	return l
}

// localReplay is a duplicate that a node may have answered from memory.
type localReplay struct {
	*Op
	rank int // all calls of lower ranks come before it, and at least one of this rank
}

// assignRanks sets the rank of every call that the log decided. A read comes after the
// entry with its index.
func (l *linearizer) assignRanks() {
	place := func(o *Op) uint64 {
		if o.Kind == Get {
			return 2*o.Answer.Index + 1
		}
		return 2 * o.Answer.Index
	}
	var log []*Op
	for _, o := range l.known {
		if o.Answer.Index != 0 {
			log = append(log, o)
		}
	}
	sort.SliceStable(log, func(i, j int) bool { return place(log[i]) < place(log[j]) })

	for i, o := range log {
		if i == 0 || place(o) != place(log[i-1]) {
			l.ranks = append(l.ranks, logRank{ended: math.MaxInt64, before: math.MaxInt64})
		}
		r := len(l.ranks) - 1
		l.rank[o] = r
		l.ranks[r].size++
		l.ranks[r].time = max(l.ranks[r].time, o.Answer.Time)
		l.ranks[r].ended = min(l.ranks[r].ended, o.Return)
		l.ranks[r].before = l.ranks[r].ended
		if seen := o.Answer.Record; seen != nil {
			l.ranks[r].nextVersion, l.ranks[r].nextVersionTime = max(l.ranks[r].nextVersion, seen.Version), o.Answer.Time
		}
	}

	for r := len(l.ranks) - 2; r >= 0; r-- {
		here, next := &l.ranks[r], &l.ranks[r+1]
		here.before = min(here.before, next.before)
		if here.nextVersion == 0 {
			here.nextVersion, here.nextVersionTime = next.nextVersion, next.nextVersionTime
		}
	}

	sort.SliceStable(l.replays, func(i, j int) bool { return l.replays[i].Return < l.replays[j].Return })
	for i := range l.replays {
		l.replays[i].rank = -1
		for r, x := range l.ranks {
			if x.ended < l.replays[i].Call {
				l.replays[i].rank = r
			}
		}
	}
	if len(l.replays) > 0 { // at the end, all replays must be explained
		l.known = append(l.known,
			&Op{Kind: kindEndOfHistory, Call: math.MaxInt64 / 2, Return: math.MaxInt64 / 2, Answer: &Answer{}})
	}
}

// kindEndOfHistory is the kind of an operation that marks the end of the history.
const kindEndOfHistory = "end"

// countReplaysEndedBefore returns how many replays had ended at t.
func (l *linearizer) countReplaysEndedBefore(t int64) int {
	return sort.Search(len(l.replays), func(i int) bool { return l.replays[i].Return >= t })
}

// candidateState is one possible state of the key.
type candidateState struct {
	keyState
	// since is the latest start of the calls with an unknown result that led to
	// this state. A replay that ended before it cannot come after them.
	since     int64
	explained replaySet // the explained replays whose time is not over yet
}

// replaySet is a sorted set of replays, two bytes each.
type replaySet string

func (s replaySet) has(i int) bool {
	for j := 0; j < len(s); j += 2 {
		if int(s[j])<<8|int(s[j+1]) == i {
			return true
		}
	}
	return false
}

func (s replaySet) with(i int) replaySet {
	j := 0
	for j < len(s) && int(s[j])<<8|int(s[j+1]) < i {
		j += 2
	}
	return s[:j] + replaySet([]byte{byte(i >> 8), byte(i)}) + s[j:]
}

// containsAll reports whether s has all elements of u.
func (s replaySet) containsAll(u replaySet) bool {
	for j := 0; j < len(u); j += 2 {
		if !s.has(int(u[j])<<8 | int(u[j+1])) {
			return false
		}
	}
	return true
}

// dropBelow returns s without the elements below i. missing is the first element from
// closed up to i that s lacks, or -1.
func (s replaySet) dropBelow(closed, i int) (left replaySet, missing int) {
	for j := closed; j < i; j++ {
		if !s.has(j) {
			return s, j
		}
	}
	n := 0
	for n < len(s) && int(s[n])<<8|int(s[n+1]) < i {
		n += 2
	}
	return s[n:], -1
}

// searchState is the progress of an order: the possible states of the key, and how many
// calls of the present rank are in it.
type searchState struct {
	candidates []candidateState
	rank       int // -1: none
	done       int
	closed     int // replays whose time is over
	hash       uint64
}

var candidateHashSeed = maphash.MakeSeed()

// withHash sets the hash of s. Its candidates must be complete and all different.
func (s searchState) withHash() *searchState {
	s.hash = uint64(s.rank)<<32 ^ uint64(s.done)<<16 ^ uint64(s.closed)
	for _, p := range s.candidates {
		s.hash ^= maphash.Comparable(candidateHashSeed, p) // independent of their order
	}
	return &s
}

func (s *searchState) equal(m *searchState) bool {
	if s.hash != m.hash || len(s.candidates) != len(m.candidates) ||
		s.rank != m.rank || s.done != m.done || s.closed != m.closed {
		return false
	}
	in := make(map[candidateState]bool, len(s.candidates))
	for _, p := range s.candidates {
		in[p] = true
	}
	for _, p := range m.candidates {
		if !in[p] {
			return false
		}
	}
	return true
}

// String describes the first states.
func (s *searchState) String() string {
	var b strings.Builder
	for i, p := range s.candidates {
		if i == 8 {
			fmt.Fprintf(&b, ", or one of %d others", len(s.candidates)-i)
			break
		}
		if i > 0 {
			b.WriteString(", or ")
		}
		b.WriteString(p.keyState.String())
	}
	return b.String()
}

// porcupineModel returns the porcupine model of l. Its inputs are *Op.
func (l *linearizer) porcupineModel() porcupine.Model {
	return porcupine.Model{
		Init: func() any { return searchState{candidates: []candidateState{{}}, rank: -1}.withHash() },
		StepContext: func(ctx context.Context, at, in, _ any) (bool, any) {
			next := l.step(ctx, at.(*searchState), in.(*Op))
			return next != nil, next
		},
		Equal: func(a, b any) bool { return a.(*searchState).equal(b.(*searchState)) },
		Hash:  func(at any) uint64 { return at.(*searchState).hash },
		DescribeOperation: func(in, _ any) string {
			if o := in.(*Op); o.Kind != kindEndOfHistory {
				return o.String()
			}
			return fmt.Sprintf("the end: all of %d replays from memory are explained", len(l.replays))
		},
		DescribeState: func(at any) string { return at.(*searchState).String() },
	}
}

// candidateSet is a set of candidates in which none covers another. A candidate covers another one
// if they differ only in times, in since or in the explained replays, and every
// continuation of the other is also possible from it.
type candidateSet struct {
	list    []candidateState
	similar map[candidateState][]candidateState
}

func newCandidateSet(capacity int) *candidateSet {
	return &candidateSet{list: make([]candidateState, 0, capacity), similar: make(map[candidateState][]candidateState, capacity)}
}

// addUnlessCovered adds p, and returns false if another candidate covers it.
func (set *candidateSet) addUnlessCovered(p candidateState) bool {
	core := p
	core.now, core.lease, core.shownLease, core.expires, core.retained = 0, timeRange{}, timeRange{}, timeRange{}, timeRange{}
	core.since, core.explained, core.effect.from = 0, "", timeRange{}
	for _, q := range set.similar[core] {
		if q.now <= p.now && q.lease.containsRange(p.lease) && q.shownLease.containsRange(p.shownLease) &&
			q.expires.containsRange(p.expires) && q.retained.containsRange(p.retained) &&
			q.effect.from.containsRange(p.effect.from) && q.since <= p.since && q.explained.containsAll(p.explained) {
			return false
		}
	}
	set.similar[core] = append(set.similar[core], p)
	set.list = append(set.list, p)
	return true
}

// step returns n with o as its next call, or nil if that is not possible.
func (l *linearizer) step(ctx context.Context, n *searchState, o *Op) *searchState {
	r, logged := l.rank[o]
	next := *n
	w := unknownCallWindow{rank: n.rank, until: forever, before: o.Return}
	upcoming := n.rank // the next rank in the log
	if upcoming < 0 || n.done == l.ranks[upcoming].size {
		upcoming++
	}

	if logged {
		if r != upcoming {
			return nil
		}
		if next.rank != r {
			next.rank, next.done = r, 0
		}
		next.done++
	}

	if upcoming < len(l.ranks) {
		if o.Kind == kindEndOfHistory {
			return nil
		}
		u := l.ranks[upcoming]
		w.until, w.nextVersion, w.nextVersionTime = u.time, u.nextVersion, u.nextVersionTime
		w.before = min(w.before, u.before)
	}

	next.closed = max(n.closed, l.countReplaysEndedBefore(o.Call))
	after := newCandidateSet(len(n.candidates))
	stuck := o
	for _, p := range l.reachableStates(ctx, n, w) {
		left, missing := p.explained.dropBelow(n.closed, next.closed)
		if missing >= 0 {
			stuck = l.replays[missing].Op
			continue
		}
		p.explained = left
		if p.since <= o.Call {
			p.since = 0 // all replays that ended before it have been placed
		}
		if o.Kind == kindEndOfHistory {
			after.addUnlessCovered(p)
			break
		}
		for _, to := range p.keyState.statesAfter(o, l.policy, l.keyCreatedAt) {
			after.addUnlessCovered(candidateState{to, p.since, p.explained})
		}
	}

	next.candidates = after.list
	if len(next.candidates) == 0 || ctx.Err() != nil || l.ctx.Err() != nil {
		if before := l.stuck.Load(); before == nil || before.rank < upcoming {
			l.stuck.Store(&localReplay{stuck, upcoming})
		}
		return nil
	}
	return next.withHash()
}

// unknownCallWindow is where calls with an unknown result may be in the log: after rank, not
// later than the log time until, and only if they began by before. nextVersion is the
// next version that an answer shows, or 0, and nextVersionTime is its log time.
type unknownCallWindow struct {
	rank            int
	until           int64
	before          int64
	nextVersion     uint64
	nextVersionTime int64
}

// markExplainedReplays adds the replays that p explains to it.
func (l *linearizer) markExplainedReplays(p candidateState, closed, rank int) candidateState {
	for i := closed; i < len(l.replays); i++ {
		r := l.replays[i]
		if r.rank <= rank && p.since <= r.Return && !p.explained.has(i) && p.allowsLocalReplay(r.Op, l.policy, l.keyCreatedAt) {
			p.explained = p.explained.with(i)
		}
	}
	return p
}

// reachableStates returns the candidates of n, and all those that calls with an unknown result
// can have led to.
func (l *linearizer) reachableStates(ctx context.Context, n *searchState, w unknownCallWindow) []candidateState {
	set := newCandidateSet(len(n.candidates))
	for _, p := range n.candidates {
		set.addUnlessCovered(l.markExplainedReplays(p, n.closed, w.rank))
	}

	for from, applied := 0, 0; from < len(set.list); applied++ {
		reached := set.list[from:]
		from = len(set.list)
		for _, p := range reached {
			if ctx.Err() != nil || l.ctx.Err() != nil {
				return nil
			}
			for _, u := range l.unknown {
				if u.Call > w.before {
					break
				}
				if l.copies == earlyCopies && u.Fate == FateKnown && l.rank[u] < w.rank {
					continue
				}
				if u.Token != "" && u.Token != p.token {
					continue // not_found or stale_token: nothing changes
				}

				for _, d := range p.possibleDecisions(u, timeRange{p.now, w.until}, l.policy, l.keyCreatedAt) {
					if !d.wrote || w.overshootsVersion(d.s, l.policy) {
						continue
					}
					to := candidateState{
						w.dropUnseenDetails(p.keyState, d.s, effectiveLeaseMs(u, l.policy)), p.since, p.explained,
					}
					if l.countReplaysEndedBefore(u.Call) > n.closed {
						to.since = max(to.since, u.Call)
					}
					if !set.addUnlessCovered(l.markExplainedReplays(to, n.closed, w.rank)) {
						continue
					}
					if applied == maxAppliedUnknownCalls || len(set.list) >= maxCandidateStates {
						l.tooManyStates.Store(true)
						return set.list
					}
				}
			}
		}
	}
	return set.list
}

// overshootsVersion reports whether a key in state x cannot reach the next version that was
// shown: versions only rise, until the record is removed.
func (w unknownCallWindow) overshootsVersion(x keyState, p *Policy) bool {
	if w.nextVersion == 0 || x.version <= w.nextVersion {
		return false
	}
	gone := x.earliestRemoval(p)
	return gone == forever || w.nextVersionTime < gone
}

// dropUnseenDetails returns after, the state that a call with an unknown result made from
// before, without details that nobody will see. So many states become one. Such
// details are which claim it is, and the number of changes, if the record must be
// removed before an answer shows it again. If a lease may have been renewed any
// number of times, the result has all possible ends.
func (w unknownCallWindow) dropUnseenDetails(before, after keyState, lease int64) keyState {
	if after.phase == phasePending && after.effect.redriven() {
		// Otherwise each chain of redrives would have its own end of the lease.
		after.shownLease = timeRange{0, max(after.shownLease.hi, after.effect.windowEnd().hi)}
	}
	unseen := func(x keyState) bool { return w.nextVersion == 0 || x.version > w.nextVersion }
	if after.phase != phasePending || !unseen(after) {
		return after
	}
	if after.token == "" {
		after.version, after.attempt, after.ended = w.nextVersion+1, 0, ""
		after.effect.redrives = min(after.effect.redrives, 1)
	}
	x := after
	x.version, x.now, x.lease, x.shownLease = before.version, before.now, before.lease, before.shownLease
	if x == before && unseen(before) {
		after.version = before.version
		after.shownLease.hi = max(after.shownLease.hi, min(w.until+lease, forever))
	}
	return after
}

// earliestRemoval returns the first time at which a record may have been removed, or forever
// if it cannot be.
func (s keyState) earliestRemoval(p *Policy) int64 {
	switch s.phase {
	case phasePending:
		if !p.RerunLease || s.effect.hasRedriveWindow() {
			return forever
		}
		return s.earliestClaimRemoval()
	case phaseAbsent:
		return 0
	}
	return s.retained.lo
}
