package chaos

import "math"

// keyPhase is the stored status of a key in the model.
type keyPhase uint8

const (
	phaseAbsent keyPhase = iota
	phasePending
	phaseSettled
	phaseReleased
	phaseCancelled
)

// timeRange is an unknown time from lo to hi, inclusive. Times are whole milliseconds,
// as in the API, so of two equal times either may be the earlier one.
type timeRange struct{ lo, hi int64 }

const forever = math.MaxInt64 / 4

func exactTime(t int64) timeRange { return timeRange{t, t} }

func (s timeRange) shiftedBy(d int64) timeRange { return timeRange{s.lo + d, min(s.hi+d, forever)} }

func (s timeRange) empty() bool { return s.lo > s.hi }

func (s timeRange) containsTime(t int64) bool { return s.lo <= t && t <= s.hi }

func (s timeRange) containsRange(t timeRange) bool { return s.lo <= t.lo && t.hi <= s.hi }

func (s timeRange) earliest() int64 { return s.lo }

func (s timeRange) clampedToEndOf(t timeRange) timeRange { return timeRange{s.lo, min(s.hi, t.hi)} } // s where s <= t

func (s timeRange) clampedToStartOf(t timeRange) timeRange { return timeRange{max(s.lo, t.lo), s.hi} } // s where s >= t

// keyState is one possible state of a key in the model. After calls with an unknown
// result there can be several.
type keyState struct {
	phase           keyPhase
	responseDropped bool // expired, and a sweep has removed the response, which raised the version once
	claimed         bool // the record has a claim, held or released
	gone            bool // carries its creation time and was removed, so it has expired for ever

	request    string
	attemptID  string // of the latest claim
	token      string // of the latest claim; "" until an answer shows it
	attempt    uint32
	version    uint64
	ended      string // how the previous claim ended; "" for the first
	notApplied bool   // released by resolve
	unbound    bool   // released, and the next claim may have another request
	doubted    bool   // the holder has said doubt
	effect     redriveEffect

	ttl, retention int64
	lease          timeRange // end of the lease, while pending; leases have a clock of their own (possibleLeaseEnd)
	shownLease     timeRange // end of the lease, as shown to people
	expires        timeRange // end of the ttl
	retained       timeRange // removal, unless it is pending
	outcome        string

	// The last outcome that was removed. A node that is behind may still return it.
	past removedOutcome

	now      int64  // log time is at least this
	maxToken string // the highest token seen on this key
}

// removedOutcome is an outcome that is no longer in a record.
type removedOutcome struct {
	request  string
	outcome  string
	attempt  uint32
	version  uint64
	expires  timeRange
	retained timeRange
}

// tokenLess compares decimal strings without leading zeros.
func tokenLess(a, b string) bool {
	if len(a) != len(b) {
		return len(a) < len(b)
	}
	return a < b
}

// semanticsMatrixColumn is a column of the matrix of docs/reference/semantics.md, section 11.
type semanticsMatrixColumn byte

const (
	colAbsent                semanticsMatrixColumn = 'A' // absent
	colBeforeHorizon         semanticsMatrixColumn = 'H' // absent, created at or before the horizon
	colPending               semanticsMatrixColumn = 'P' // pending, lease not over
	colDoubted               semanticsMatrixColumn = 'D' // the same, but its holder is in doubt
	colUncertain             semanticsMatrixColumn = 'U' // pending, lease over, may not be taken over
	colLapsed                semanticsMatrixColumn = 'L' // pending, lease over, may be taken over
	colSettled               semanticsMatrixColumn = 'S' // settled, ttl not over
	colExpired               semanticsMatrixColumn = 'E' // settled, ttl over
	colExpiredRerun          semanticsMatrixColumn = 'X' // settled, ttl over, may run again
	colReleased              semanticsMatrixColumn = 'R' // released
	colCancelled             semanticsMatrixColumn = 'C' // cancelled, never claimed
	colCancelledAfterRelease semanticsMatrixColumn = 'K' // cancelled after a release
)

// possibleLeaseEnd returns when a lease that was granted within t may end, in log time.
// Leases have a clock of their own, and after a standstill the two differ by
// seconds, so log time cannot say more. checkNoLeaseEndedEarly checks that no lease ends early
// by its holder's own clock.
func possibleLeaseEnd(t timeRange) timeRange { return timeRange{t.lo, forever} }

// earliestClaimRemoval returns the first log time at which a pending claim may have been removed.
func (s keyState) earliestClaimRemoval() int64 { return s.lease.lo + (s.ttl+s.retention)/2 }

// keyView is a state at a time, as a call finds it.
type keyView struct {
	col semanticsMatrixColumn
	t   timeRange
	s   keyState
}

// possibleViews returns every view that a call within t may find: time and sweeps may have
// changed s by then. In each view, s and t are limited to what it assumes.
func (s keyState) possibleViews(t timeRange, p *Policy, birth int64) (out []keyView) {
	switch s.phase {
	case phaseAbsent:
		out = s.viewsAbsent(t, p, birth)

	case phasePending:
		if live, ok := viewBeforeDeadline(s, t, s.lease); ok {
			live.s.lease = live.s.lease.clampedToStartOf(t)
			if live.col = colPending; s.doubted {
				live.col = colDoubted
			}
			out = append(out, live)
		}

		over, ok := viewAfterDeadline(s, t, s.lease)
		if !ok {
			break
		}
		over.s.lease = over.s.lease.clampedToEndOf(t)
		if over.col = colUncertain; p.RerunLease && !s.effect.hasRedriveWindow() {
			over.col = colLapsed
			out = append(out, s.viewsAfterRemoval(over.t, timeRange{s.earliestClaimRemoval(), forever}, false, p, birth)...)
		}
		out = append(out, over)

	case phaseSettled:
		if live, ok := viewBeforeDeadline(s, t, s.expires); ok {
			live.s.expires = live.s.expires.clampedToStartOf(t)
			live.col = colSettled
			out = append(out, live)
		}

		over, ok := viewAfterDeadline(s, t, s.expires)
		if !ok {
			break
		}
		over.s.expires = over.s.expires.clampedToEndOf(t)
		if over.col = colExpired; p.RerunExpired {
			over.col = colExpiredRerun
		}
		out = append(out, over)
		if !s.responseDropped {
			swept := over
			swept.s.responseDropped = true
			swept.s.version++
			out = append(out, swept)
		}
		out = append(out, s.viewsAfterRemoval(over.t, s.retained, !p.RerunExpired, p, birth)...)

	case phaseReleased:
		out = append(out, keyView{colReleased, t, s})
		out = append(out, s.viewsAfterRemoval(t, s.retained, false, p, birth)...)

	case phaseCancelled:
		col := colCancelled
		if s.claimed {
			col = colCancelledAfterRelease
		}
		out = append(out, keyView{col, t, s})
		out = append(out, s.viewsAfterRemoval(t, s.retained, !p.RerunExpired, p, birth)...)
	}
	return out
}

func (s keyState) viewsAbsent(t timeRange, p *Policy, birth int64) (out []keyView) {
	if !s.gone {
		out = append(out, keyView{colAbsent, t, s})
	}
	// The horizon is that of the whole namespace. The removal of another key may
	// have raised it above the creation time of this one.
	if s.gone || birth != 0 && !p.RerunExpired && t.hi-birth >= minRecordLifetimeMs {
		s.gone = true
		out = append(out, keyView{colBeforeHorizon, t, s})
	}
	return out
}

// beforeResponseDropped returns s as it was before a sweep removed the response.
func (s keyState) beforeResponseDropped() keyState {
	if s.responseDropped {
		s.responseDropped = false
		s.version--
	}
	return s
}

// statesOnLaggingNodes returns the versions of s that a node that is behind may remember.
func (s keyState) statesOnLaggingNodes() []keyState {
	out := []keyState{s.beforeResponseDropped()}
	if x := s.past; x.version != 0 {
		out = append(out, keyState{
			phase: phaseSettled, request: x.request, outcome: x.outcome, attempt: x.attempt, version: x.version,
			expires: x.expires, retained: x.retained,
		})
	}
	return out
}

// minRecordLifetimeMs is the lowest sum of ttl and retention in a workload.
const minRecordLifetimeMs = 500

// viewsAfterRemoval returns the state after a sweep at or after due, if t reaches that.
func (s keyState) viewsAfterRemoval(t, due timeRange, horizon bool, p *Policy, birth int64) []keyView {
	v, ok := viewAfterDeadline(s, t, due)
	if !ok {
		return nil
	}
	n := keyState{gone: s.gone || horizon && birth != 0, now: s.now, maxToken: s.maxToken, past: s.past}
	if s.phase == phaseSettled {
		n.past = removedOutcome{s.request, s.outcome, s.attempt, s.beforeResponseDropped().version, s.expires, s.retained}
	}
	return n.viewsAbsent(v.t, p, birth)
}

// viewBeforeDeadline returns s at a time in t before the deadline, if there is one.
func viewBeforeDeadline(s keyState, t, deadline timeRange) (keyView, bool) {
	t = t.clampedToEndOf(deadline)
	return keyView{s: s, t: t}, !t.empty()
}

// viewAfterDeadline returns s at a time in t at or after the deadline, if there is one.
func viewAfterDeadline(s keyState, t, deadline timeRange) (keyView, bool) {
	t = t.clampedToStartOf(deadline)
	return keyView{s: s, t: t}, !t.empty()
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

const lastingNS = "lasting"

// The namespaces of the workloads.
var policies = []*Policy{
	// For orders: nothing runs twice, and everything is kept.
	{Name: "orders", TTL: 24 * 3600_000, Retention: 7 * 24 * 3600_000, Lease: 30_000, MaxLease: 3600_000},
	// For the callScript, in a workload whose keys do not expire.
	{Name: lastingNS, TTL: 1800_000, Retention: 24 * 3600_000, Lease: 500, MaxLease: 5000},
	// For trades, with fingerprints.
	{Name: tradesNS, TTL: 1800_000, Retention: 1800_000, Lease: 500, MaxLease: 5000, Window: fingerprintWindowMs},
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
		window = `,"fingerprintWindow":"` + formatMillis(p.Window) + `"`
	}
	return `{"ttl":"` + formatMillis(p.TTL) + `","retention":"` + formatMillis(p.Retention) +
		`","lease":"` + formatMillis(p.Lease) +
		`","maxLease":"` + formatMillis(p.MaxLease) + `","onLeaseExpiry":"` + rule(p.RerunLease, "rerun", "uncertain") +
		`","onExpired":"` + rule(p.RerunExpired, "rerun", "reject") +
		`","onDuplicate":"` + rule(p.RejectRepeats, "reject", "replay") + `","redact":false` + window + `}`
}
