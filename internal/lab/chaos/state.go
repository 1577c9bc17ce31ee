package chaos

import (
	"math"
)

// phase is the stored status of a key in the model.
type phase uint8

const (
	absent phase = iota
	pending
	settled
	released
	cancelled
)

// span is an unknown time from lo to hi, inclusive. Times are whole milliseconds,
// as in the API, so of two equal times either may be the earlier one.
type span struct{ lo, hi int64 }

const forever = math.MaxInt64 / 4

func at(t int64) span               { return span{t, t} }
func (s span) add(d int64) span     { return span{s.lo + d, min(s.hi+d, forever)} }
func (s span) empty() bool          { return s.lo > s.hi }
func (s span) has(t int64) bool     { return s.lo <= t && t <= s.hi }
func (s span) contains(t span) bool { return s.lo <= t.lo && t.hi <= s.hi }
func (s span) earliest() int64      { return s.lo }
func (s span) below(t span) span    { return span{s.lo, min(s.hi, t.hi)} } // s where s <= t
func (s span) above(t span) span    { return span{max(s.lo, t.lo), s.hi} } // s where s >= t

// state is one possible state of a key in the model. After calls with an unknown
// result there can be several.
type state struct {
	phase   phase
	dropped bool // expired, and a sweep has removed the response, which raised the version once
	claimed bool // the record has a claim, held or released
	gone    bool // carries its creation time and was removed, so it has expired for ever

	request    string
	attemptID  string // of the latest claim
	token      string // of the latest claim; "" until an answer shows it
	attempt    uint32
	version    uint64
	ended      string // how the previous claim ended; "" for the first
	notApplied bool   // released by resolve
	unbound    bool   // released, and the next claim may have another request
	doubted    bool   // the holder has said doubt
	effect     effect

	ttl, retention int64
	lease          span // end of the lease, while pending; leases have a clock of their own (leaseOver)
	shown          span // end of the lease, as shown to people
	expires        span // end of the ttl
	retained       span // removal, unless it is pending
	outcome        string

	// The last outcome that was removed. A node that is behind may still return it.
	past past

	now      int64  // log time is at least this
	maxToken string // the highest token seen on this key
}

// past is an outcome that is no longer in a record.
type past struct {
	request  string
	outcome  string
	attempt  uint32
	version  uint64
	expires  span
	retained span
}

// tokenLess compares decimal strings without leading zeros.
func tokenLess(a, b string) bool {
	if len(a) != len(b) {
		return len(a) < len(b)
	}
	return a < b
}

// column is a column of the matrix of docs/reference/semantics.md, section 11.
type column byte

const (
	colA column = 'A' // absent
	colH column = 'H' // absent, created at or before the horizon
	colP column = 'P' // pending, lease not over
	colD column = 'D' // the same, but its holder is in doubt
	colU column = 'U' // pending, lease over, may not be taken over
	colL column = 'L' // pending, lease over, may be taken over
	colS column = 'S' // settled, ttl not over
	colE column = 'E' // settled, ttl over
	colX column = 'X' // settled, ttl over, may run again
	colR column = 'R' // released
	colC column = 'C' // cancelled, never claimed
	colK column = 'K' // cancelled after a release
)

// leaseOver returns when a lease that was granted within t may end, in log time.
// Leases have a clock of their own, and after a standstill the two differ by
// seconds, so log time cannot say more. checkLeases checks that no lease ends early
// by its holder's own clock.
func leaseOver(t span) span { return span{t.lo, forever} }

// lapse returns the first log time at which a pending claim may have been removed.
func (s state) lapse() int64 { return s.lease.lo + (s.ttl+s.retention)/2 }

// view is a state at a time, as a call finds it.
type view struct {
	col column
	t   span
	s   state
}

// views returns every view that a call within t may find: time and sweeps may have
// changed s by then. In each view, s and t are limited to what it assumes.
func (s state) views(t span, p *Policy, birth int64) (out []view) {
	switch s.phase {
	case absent:
		out = s.viewsAbsent(t, p, birth)

	case pending:
		if live, ok := liveAt(s, t, s.lease); ok {
			live.s.lease = live.s.lease.above(t)
			if live.col = colP; s.doubted {
				live.col = colD
			}
			out = append(out, live)
		}

		over, ok := overAt(s, t, s.lease)
		if !ok {
			break
		}
		over.s.lease = over.s.lease.below(t)
		if over.col = colU; p.RerunLease && !s.effect.declared() {
			over.col = colL
			out = append(out, s.removed(over.t, span{s.lapse(), forever}, false, p, birth)...)
		}
		out = append(out, over)

	case settled:
		if live, ok := liveAt(s, t, s.expires); ok {
			live.s.expires = live.s.expires.above(t)
			live.col = colS
			out = append(out, live)
		}

		over, ok := overAt(s, t, s.expires)
		if !ok {
			break
		}
		over.s.expires = over.s.expires.below(t)
		if over.col = colE; p.RerunExpired {
			over.col = colX
		}
		out = append(out, over)
		if !s.dropped {
			swept := over
			swept.s.dropped = true
			swept.s.version++
			out = append(out, swept)
		}
		out = append(out, s.removed(over.t, s.retained, !p.RerunExpired, p, birth)...)

	case released:
		out = append(out, view{colR, t, s})
		out = append(out, s.removed(t, s.retained, false, p, birth)...)

	case cancelled:
		col := colC
		if s.claimed {
			col = colK
		}
		out = append(out, view{col, t, s})
		out = append(out, s.removed(t, s.retained, !p.RerunExpired, p, birth)...)
	}
	return out
}

func (s state) viewsAbsent(t span, p *Policy, birth int64) (out []view) {
	if !s.gone {
		out = append(out, view{colA, t, s})
	}
	// The horizon is that of the whole namespace. The removal of another key may
	// have raised it above the creation time of this one.
	if s.gone || birth != 0 && !p.RerunExpired && t.hi-birth >= minKept {
		s.gone = true
		out = append(out, view{colH, t, s})
	}
	return out
}

// undropped returns s as it was before a sweep removed the response.
func (s state) undropped() state {
	if s.dropped {
		s.dropped = false
		s.version--
	}
	return s
}

// memories returns the versions of s that a node that is behind may remember.
func (s state) memories() []state {
	out := []state{s.undropped()}
	if x := s.past; x.version != 0 {
		out = append(out, state{
			phase: settled, request: x.request, outcome: x.outcome, attempt: x.attempt, version: x.version,
			expires: x.expires, retained: x.retained,
		})
	}
	return out
}

// minKept is the lowest sum of ttl and retention in a workload.
const minKept = 500

// removed returns the state after a sweep at or after due, if t reaches that.
func (s state) removed(t, due span, horizon bool, p *Policy, birth int64) []view {
	v, ok := overAt(s, t, due)
	if !ok {
		return nil
	}
	n := state{gone: s.gone || horizon && birth != 0, now: s.now, maxToken: s.maxToken, past: s.past}
	if s.phase == settled {
		n.past = past{s.request, s.outcome, s.attempt, s.undropped().version, s.expires, s.retained}
	}
	return n.viewsAbsent(v.t, p, birth)
}

// liveAt returns s at a time in t before the deadline, if there is one.
func liveAt(s state, t, deadline span) (view, bool) {
	t = t.below(deadline)
	return view{s: s, t: t}, !t.empty()
}

// overAt returns s at a time in t at or after the deadline, if there is one.
func overAt(s state, t, deadline span) (view, bool) {
	t = t.above(deadline)
	return view{s: s, t: t}, !t.empty()
}

// Policy is the policy of a namespace, for the workload and for the model.
// Durations are in milliseconds. It does not change during a run.
type Policy struct {
	Name          string
	TTL           int64
	Retention     int64
	Lease         int64
	MaxLease      int64
	RerunLease    bool  // onLeaseExpiry: rerun
	RerunExpired  bool  // onExpired: rerun
	RejectRepeats bool  // onDuplicate: reject
	Window        int64 // fingerprintWindow; 0: the default
}

// The namespaces of the workloads.
var policies = []*Policy{
	// For orders: nothing runs twice, and everything is kept.
	{Name: "orders", TTL: 24 * 3600_000, Retention: 7 * 24 * 3600_000, Lease: 30_000, MaxLease: 3600_000},
	// For trades, with fingerprints.
	{Name: tradesNS, TTL: 1800_000, Retention: 1800_000, Lease: 500, MaxLease: 5000, Window: printWindow},
	// The same rules with short times: leases end, outcomes expire, and records are
	// removed within a run.
	{Name: "short", TTL: 1500, Retention: 2500, Lease: 400, MaxLease: 5000},
	// Everything may be taken over and run again.
	{Name: "rerun", TTL: 1000, Retention: 1500, Lease: 300, MaxLease: 2000, RerunLease: true, RerunExpired: true},
	// Lapsed claims may be taken over, but outcomes do not run again; duplicates
	// are refused.
	{Name: "mixed", TTL: 2000, Retention: 2000, Lease: 300, MaxLease: 2000, RerunLease: true, RejectRepeats: true},
	// Most claims ask for redrives, which rules a takeover out. Records stay: if they could
	// start again unseen, the search would have too many chains of redrives to try.
	{Name: redriveNS, TTL: 1800_000, Retention: 24 * 3600_000, Lease: 300, MaxLease: 2000, RerunLease: true, RejectRepeats: true},
}

// policyOf returns the policy of a namespace of the workload.
func policyOf(ns string) *Policy {
	for _, p := range policies {
		if p.Name == ns {
			return p
		}
	}
	return nil
}

// json returns the body of the PUT that sets p.
func (p *Policy) json() string {
	rule := func(on bool, yes, no string) string {
		if on {
			return yes
		}
		return no
	}
	window := ""
	if p.Window != 0 {
		window = `,"fingerprintWindow":"` + millis(p.Window) + `"`
	}
	return `{"ttl":"` + millis(p.TTL) + `","retention":"` + millis(p.Retention) + `","lease":"` + millis(p.Lease) +
		`","maxLease":"` + millis(p.MaxLease) + `","onLeaseExpiry":"` + rule(p.RerunLease, "rerun", "uncertain") +
		`","onExpired":"` + rule(p.RerunExpired, "rerun", "reject") +
		`","onDuplicate":"` + rule(p.RejectRepeats, "reject", "replay") + `","redact":false` + window + `}`
}
