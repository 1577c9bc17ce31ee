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

// search looks for an order of one key's calls that the contract allows.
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
type search struct {
	ctx     context.Context
	policy  *Policy
	birth   int64
	copies  copies
	known   []*Op // decided by the log
	rank    map[*Op]int
	ranks   []rank
	replays []replay // sorted by their end
	unknown []*Op    // sorted by their start; includes copies of known calls

	// Hints for people.
	crowded atomic.Bool            // there were too many states to keep all, so a missing order proves nothing
	stuck   atomic.Pointer[replay] // the call that did not fit, of those the one furthest on in the log
}

// rank is a log index at which calls on the key were decided.
type rank struct {
	size   int
	time   int64  // log time
	ended  int64  // when the first of these calls ended
	before int64  // a call that began later cannot be before them in the log
	shows  uint64 // the next version that an answer shows from here on; 0: none
	by     int64  // log time of that answer
}

// Limits for what calls with an unknown result may lead to between two known calls.
const (
	mostUnknown = 12    // such calls that were applied
	mostStates  = 20000 // possible states of the key
)

// copies says where a call that a node has repeated may be in the log once more. Each value
// allows all orders of the one before it, and makes the search much longer.
type copies int

const (
	noCopies    copies = iota
	earlyCopies        // before the entry that answered it, as nearly all are
	anyCopies
)

func newSearch(ctx context.Context, part []*Op, copies copies) *search {
	s := &search{ctx: ctx, copies: copies, policy: policyOf(part[0].NS), birth: birthOf(part[0].Key), rank: map[*Op]int{}}
	for _, o := range part {
		switch {
		case o.Fate == Unknown:
			s.unknown = append(s.unknown, o)
		case o.Fate == Known:
			if o.Answer.Local && !s.policy.RerunExpired {
				s.replays = append(s.replays, replay{Op: o})
				continue
			}
			s.known = append(s.known, o)
			// A node repeats a call after a lost reply, so it can be in the log
			// more than once.
			if copies != noCopies && o.Kind != Get && o.Answer.Says != "replayed" {
				s.unknown = append(s.unknown, o)
			}
		}
	}
	sort.SliceStable(s.unknown, func(i, j int) bool { return s.unknown[i].Call < s.unknown[j].Call })
	s.order()
	return s
}

// replay is a duplicate that a node may have answered from memory.
type replay struct {
	*Op
	rank int // all calls of lower ranks come before it, and at least one of this rank
}

// order sets the rank of every call that the log decided. A read comes after the
// entry with its index.
func (s *search) order() {
	place := func(o *Op) uint64 {
		if o.Kind == Get {
			return 2*o.Answer.Index + 1
		}
		return 2 * o.Answer.Index
	}
	var log []*Op
	for _, o := range s.known {
		if o.Answer.Index != 0 {
			log = append(log, o)
		}
	}
	sort.SliceStable(log, func(i, j int) bool { return place(log[i]) < place(log[j]) })

	for i, o := range log {
		if i == 0 || place(o) != place(log[i-1]) {
			s.ranks = append(s.ranks, rank{ended: math.MaxInt64, before: math.MaxInt64})
		}
		r := len(s.ranks) - 1
		s.rank[o] = r
		s.ranks[r].size++
		s.ranks[r].time = max(s.ranks[r].time, o.Answer.Time)
		s.ranks[r].ended = min(s.ranks[r].ended, o.Return)
		s.ranks[r].before = s.ranks[r].ended
		if seen := o.Answer.Record; seen != nil {
			s.ranks[r].shows, s.ranks[r].by = max(s.ranks[r].shows, seen.Version), o.Answer.Time
		}
	}

	for r := len(s.ranks) - 2; r >= 0; r-- {
		here, next := &s.ranks[r], &s.ranks[r+1]
		here.before = min(here.before, next.before)
		if here.shows == 0 {
			here.shows, here.by = next.shows, next.by
		}
	}

	sort.SliceStable(s.replays, func(i, j int) bool { return s.replays[i].Return < s.replays[j].Return })
	for i := range s.replays {
		s.replays[i].rank = -1
		for r, x := range s.ranks {
			if x.ended < s.replays[i].Call {
				s.replays[i].rank = r
			}
		}
	}
	if len(s.replays) > 0 { // at the end, all replays must be explained
		s.known = append(s.known, &Op{Kind: theEnd, Call: math.MaxInt64 / 2, Return: math.MaxInt64 / 2, Answer: &Answer{}})
	}
}

// theEnd is the kind of an operation that marks the end of the history.
const theEnd = "end"

// ended returns how many replays had ended at t.
func (s *search) ended(t int64) int {
	return sort.Search(len(s.replays), func(i int) bool { return s.replays[i].Return >= t })
}

// place is one possible state of the key.
type place struct {
	state
	// since is the latest start of the calls with an unknown result that led to
	// this state. A replay that ended before it cannot come after them.
	since int64
	told  told // the explained replays whose time is not over yet
}

// told is a sorted set of replays, two bytes each.
type told string

func (t told) has(i int) bool {
	for j := 0; j < len(t); j += 2 {
		if int(t[j])<<8|int(t[j+1]) == i {
			return true
		}
	}
	return false
}

func (t told) with(i int) told {
	j := 0
	for j < len(t) && int(t[j])<<8|int(t[j+1]) < i {
		j += 2
	}
	return t[:j] + told([]byte{byte(i >> 8), byte(i)}) + t[j:]
}

// contains reports whether s has all elements of u.
func (t told) contains(u told) bool {
	for j := 0; j < len(u); j += 2 {
		if !t.has(int(u[j])<<8 | int(u[j+1])) {
			return false
		}
	}
	return true
}

// from returns s without the elements below i. missing is the first element from
// closed up to i that s lacks, or -1.
func (t told) from(closed, i int) (left told, missing int) {
	for j := closed; j < i; j++ {
		if !t.has(j) {
			return t, j
		}
	}
	n := 0
	for n < len(t) && int(t[n])<<8|int(t[n+1]) < i {
		n += 2
	}
	return t[n:], -1
}

// spot is the progress of an order: the possible states of the key, and how many
// calls of the present rank are in it.
type spot struct {
	places []place
	rank   int // -1: none
	done   int
	closed int // replays whose time is over
	hash   uint64
}

var seedOfPlaces = maphash.MakeSeed()

// seal sets the hash of s. Its candidates must be complete and all different.
func (n spot) seal() *spot {
	n.hash = uint64(n.rank)<<32 ^ uint64(n.done)<<16 ^ uint64(n.closed)
	for _, p := range n.places {
		n.hash ^= maphash.Comparable(seedOfPlaces, p) // independent of their order
	}
	return &n
}

func (n *spot) equal(m *spot) bool {
	if n.hash != m.hash || len(n.places) != len(m.places) || n.rank != m.rank || n.done != m.done || n.closed != m.closed {
		return false
	}
	in := make(map[place]bool, len(n.places))
	for _, p := range n.places {
		in[p] = true
	}
	for _, p := range m.places {
		if !in[p] {
			return false
		}
	}
	return true
}

// String describes the first states.
func (n *spot) String() string {
	var b strings.Builder
	for i, p := range n.places {
		if i == 8 {
			fmt.Fprintf(&b, ", or one of %d others", len(n.places)-i)
			break
		}
		if i > 0 {
			b.WriteString(", or ")
		}
		b.WriteString(p.state.String())
	}
	return b.String()
}

// model returns the porcupine model of s. Its inputs are *Op.
func (s *search) model() porcupine.Model {
	return porcupine.Model{
		Init: func() any { return spot{places: []place{{}}, rank: -1}.seal() },
		StepContext: func(ctx context.Context, at, in, _ any) (bool, any) {
			next := s.step(ctx, at.(*spot), in.(*Op))
			return next != nil, next
		},
		Equal: func(a, b any) bool { return a.(*spot).equal(b.(*spot)) },
		Hash:  func(at any) uint64 { return at.(*spot).hash },
		DescribeOperation: func(in, _ any) string {
			if o := in.(*Op); o.Kind != theEnd {
				return o.String()
			}
			return fmt.Sprintf("the end: all of %d replays from memory are explained", len(s.replays))
		},
		DescribeState: func(at any) string { return at.(*spot).String() },
	}
}

// front is a set of candidates in which none covers another. A candidate covers another one
// if they differ only in times, in since or in the explained replays, and every
// continuation of the other is also possible from it.
type front struct {
	list []place
	like map[place][]place
}

func newFront(room int) *front {
	return &front{list: make([]place, 0, room), like: make(map[place][]place, room)}
}

// add adds p, and returns false if another candidate covers it.
func (f *front) add(p place) bool {
	core := p
	core.now, core.lease, core.shown, core.expires, core.retained = 0, span{}, span{}, span{}, span{}
	core.since, core.told, core.effect.from = 0, "", span{}
	for _, q := range f.like[core] {
		if q.now <= p.now && q.lease.contains(p.lease) && q.shown.contains(p.shown) &&
			q.expires.contains(p.expires) && q.retained.contains(p.retained) &&
			q.effect.from.contains(p.effect.from) && q.since <= p.since && q.told.contains(p.told) {
			return false
		}
	}
	f.like[core] = append(f.like[core], p)
	f.list = append(f.list, p)
	return true
}

// step returns n with o as its next call, or nil if that is not possible.
func (s *search) step(ctx context.Context, n *spot, o *Op) *spot {
	r, logged := s.rank[o]
	next := *n
	w := window{rank: n.rank, until: forever, before: o.Return}
	upcoming := n.rank // the next rank in the log
	if upcoming < 0 || n.done == s.ranks[upcoming].size {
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

	if upcoming < len(s.ranks) {
		if o.Kind == theEnd {
			return nil
		}
		u := s.ranks[upcoming]
		w.until, w.shows, w.by = u.time, u.shows, u.by
		w.before = min(w.before, u.before)
	}

	next.closed = max(n.closed, s.ended(o.Call))
	behind := newFront(len(n.places))
	stuck := o
	for _, p := range s.reach(ctx, n, w) {
		left, missing := p.told.from(n.closed, next.closed)
		if missing >= 0 {
			stuck = s.replays[missing].Op
			continue
		}
		p.told = left
		if p.since <= o.Call {
			p.since = 0 // all replays that ended before it have been placed
		}
		if o.Kind == theEnd {
			behind.add(p)
			break
		}
		for _, to := range p.state.step(o, s.policy, s.birth) {
			behind.add(place{to, p.since, p.told})
		}
	}

	next.places = behind.list
	if len(next.places) == 0 || ctx.Err() != nil || s.ctx.Err() != nil {
		if before := s.stuck.Load(); before == nil || before.rank < upcoming {
			s.stuck.Store(&replay{stuck, upcoming})
		}
		return nil
	}
	return next.seal()
}

// window is where calls with an unknown result may be in the log: after rank, not
// later than the log time until, and only if they began by before. nextVersion is the
// next version that an answer shows, or 0, and nextVersionTime is its log time.
type window struct {
	rank   int
	until  int64
	before int64
	shows  uint64
	by     int64
}

// tell adds the replays that p explains to it.
func (s *search) tell(p place, closed, rank int) place {
	for i := closed; i < len(s.replays); i++ {
		r := s.replays[i]
		if r.rank <= rank && p.since <= r.Return && !p.told.has(i) && p.remembered(r.Op, s.policy, s.birth) {
			p.told = p.told.with(i)
		}
	}
	return p
}

// reach returns the candidates of n, and all those that calls with an unknown result
// can have led to.
func (s *search) reach(ctx context.Context, n *spot, w window) []place {
	f := newFront(len(n.places))
	for _, p := range n.places {
		f.add(s.tell(p, n.closed, w.rank))
	}

	for from, applied := 0, 0; from < len(f.list); applied++ {
		reached := f.list[from:]
		from = len(f.list)
		for _, p := range reached {
			if ctx.Err() != nil || s.ctx.Err() != nil {
				return nil
			}
			for _, u := range s.unknown {
				if u.Call > w.before {
					break
				}
				if s.copies == earlyCopies && u.Fate == Known && s.rank[u] < w.rank {
					continue
				}
				if u.Token != "" && u.Token != p.token {
					continue // not_found or stale_token: nothing changes
				}

				for _, d := range p.decide(u, span{p.now, w.until}, s.policy, s.birth) {
					if !d.wrote || w.misses(d.s, s.policy) {
						continue
					}
					to := place{w.blur(p.state, d.s, leaseOf(u, s.policy)), p.since, p.told}
					if s.ended(u.Call) > n.closed {
						to.since = max(to.since, u.Call)
					}
					if !f.add(s.tell(to, n.closed, w.rank)) {
						continue
					}
					if applied == mostUnknown || len(f.list) >= mostStates {
						s.crowded.Store(true)
						return f.list
					}
				}
			}
		}
	}
	return f.list
}

// misses reports whether a key in state x cannot reach the next version that was
// shown: versions only rise, until the record is removed.
func (w window) misses(x state, p *Policy) bool {
	if w.shows == 0 || x.version <= w.shows {
		return false
	}
	gone := x.mayGo(p)
	return gone == forever || w.by < gone
}

// blur returns after, the state that a call with an unknown result made from
// before, without details that nobody will see. So many states become one. Such
// details are which claim it is, and the number of changes, if the record must be
// removed before an answer shows it again. If a lease may have been renewed any
// number of times, the result has all possible ends.
func (w window) blur(before, after state, lease int64) state {
	if after.phase == pending && after.effect.redriven() {
		after.shown = span{0, max(after.shown.hi, after.effect.until().hi)} // each chain of redrives would have its own
	}
	unseen := func(x state) bool { return w.shows == 0 || x.version > w.shows }
	if after.phase != pending || !unseen(after) {
		return after
	}
	if after.token == "" {
		after.version, after.attempt, after.ended = w.shows+1, 0, ""
		after.effect.redrives = min(after.effect.redrives, 1)
	}
	x := after
	x.version, x.now, x.lease, x.shown = before.version, before.now, before.lease, before.shown
	if x == before && unseen(before) {
		after.version = before.version
		after.shown.hi = max(after.shown.hi, min(w.until+lease, forever))
	}
	return after
}

// mayGo returns the first time at which a record may have been removed, or forever
// if it cannot be.
func (s state) mayGo(p *Policy) int64 {
	switch s.phase {
	case pending:
		if !p.RerunLease || s.effect.declared() {
			return forever
		}
		return s.lapse()
	case absent:
		return 0
	}
	return s.retained.lo
}
