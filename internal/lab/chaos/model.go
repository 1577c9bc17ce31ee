package chaos

import (
	"fmt"
	"sort"
)

// statesAfter returns the possible states after o was answered as it was. It returns none
// if the contract does not allow the answer.
func (s keyState) statesAfter(o *Op, p *Policy, birth int64) (out []keyState) {
	a := o.Answer
	if a.Time < s.now {
		return nil // log time went back
	}
	for _, d := range s.possibleDecisions(o, exactTime(a.Time), p, birth) {
		if n, ok := d.matchResponse(o); ok {
			out = append(out, n)
		}
	}
	return out
}

// allowsLocalReplay reports whether a node may have answered o from memory. That needs an
// outcome that can never change, at the time by the node's own estimate, which may
// be behind (docs/reference/semantics.md, section 7).
func (s keyState) allowsLocalReplay(o *Op, p *Policy, birth int64) bool {
	for _, m := range s.statesOnLaggingNodes() {
		for _, d := range m.possibleDecisions(o, exactTime(o.Answer.Time), p, birth) {
			if d.col != colSettled {
				continue
			}
			if _, ok := d.matchResponse(o); ok {
				return true
			}
		}
	}
	return false
}

// matchResponse reports whether d is the answer to o, and returns the state with
// everything that the answer shows.
func (d modelDecision) matchResponse(o *Op) (keyState, bool) {
	a := o.Answer
	n := d.s
	if a.Says != d.says || a.Resumed != d.resumed {
		return n, false
	}
	if d.grant {
		if a.AttemptID != o.AttemptID || a.Ended != n.ended {
			return n, false
		}
		if !n.learnToken(a.Token, !d.resumed) {
			return n, false
		}
	}
	if !d.showsRecord || a.Record == nil {
		return n, d.showsRecord == (a.Record != nil)
	}
	ok := n.narrowToRecord(a.Record, d.recordStatus()) && (n.phase != phasePending || n.effect.narrowToRecord(o))
	return n, ok
}

func (d modelDecision) recordStatus() string {
	switch d.s.phase {
	case phasePending:
		if d.says == "doubted" {
			return "uncertain"
		}
		if d.col == colUncertain || d.col == colLapsed || d.col == colDoubted {
			if d.grant || d.says == "extended" {
				return "pending" // renewed or claimed
			}
			return "uncertain"
		}
		return "pending"
	case phaseSettled:
		if d.col == colExpired || d.col == colExpiredRerun {
			return "expired"
		}
		return d.s.outcomeVerdict()
	case phaseReleased:
		return "released"
	case phaseCancelled:
		return "cancelled"
	}
	return ""
}

func (s *keyState) outcomeVerdict() string {
	for i := range s.outcome {
		if s.outcome[i] == '\x1f' {
			return s.outcome[:i]
		}
	}
	return s.outcome
}

// learnToken sets the token of the latest claim. The token of a new claim must be
// higher than all others seen on the key.
func (s *keyState) learnToken(token string, fresh bool) bool {
	if token == "" {
		return false
	}
	if s.token == "" {
		if fresh || s.maxToken != "" {
			if !tokenLess(s.maxToken, token) {
				return false
			}
		}
		s.token = token
		s.maxToken = token
		return true
	}
	return s.token == token
}

// narrowToRecord compares a record with s, and returns false if they contradict each other.
// Otherwise it makes s more exact.
func (s *keyState) narrowToRecord(r *SeenRecord, status string) bool {
	if r.Status != status || r.Attempt != s.attempt || r.Version != s.version {
		return false
	}
	if r.Token != "" && (!s.claimed || !s.learnToken(r.Token, false)) {
		return false
	}
	if r.AttemptID != "" && r.AttemptID != s.attemptID {
		return false
	}

	pin := func(known *timeRange, shown int64) bool {
		if shown == 0 {
			return true
		}
		if !known.containsTime(shown) {
			return false
		}
		*known = exactTime(shown)
		return true
	}

	if s.phase == phasePending {
		return pin(&s.shownLease, r.Lease)
	}
	if !pin(&s.expires, r.Expires) || !pin(&s.retained, r.Retained) {
		return false
	}
	// Only the problem already_settled has the outcome.
	if r.settled() && (r.Response != "" || r.ErrorCode != "" || r.Settled != 0) {
		return r.encodedOutcome() == s.outcome
	}
	return true
}

// String describes s in the picture of a failed history.
func (s keyState) String() string {
	switch s.phase {
	case phaseAbsent:
		if s.gone {
			return "gone"
		}
		return "absent"
	case phasePending:
		return fmt.Sprintf("pending a%d v%d %s lease=%v doubted=%v token=%s",
			s.attempt, s.version, shortID(s.attemptID), s.shownLease, s.doubted, s.token)
	case phaseSettled:
		return fmt.Sprintf("%s a%d v%d expires=%v token=%s", s.outcome, s.attempt, s.version, s.expires, s.token)
	case phaseReleased:
		return fmt.Sprintf("released a%d v%d %s until %v", s.attempt, s.version, shortID(s.attemptID), s.expires)
	}
	return fmt.Sprintf("cancelled v%d claimed=%v", s.version, s.claimed)
}

// groupOpsByKey splits a history by namespace and key, in a fixed order.
func groupOpsByKey(ops []*Op) [][]*Op {
	byKey := map[string][]*Op{}
	var keys []string
	for _, o := range ops {
		k := o.NS + "/" + o.Key
		if byKey[k] == nil {
			keys = append(keys, k)
		}
		byKey[k] = append(byKey[k], o)
	}
	sort.Strings(keys)
	out := make([][]*Op, len(keys))
	for i, k := range keys {
		out[i] = byKey[k]
	}
	return out
}

// modelDecision is one possible result of a call by the contract: the state after it, and
// the answer.
type modelDecision struct {
	s    keyState
	t    timeRange
	says string
	col  semanticsMatrixColumn // the state that the call found
	// showsRecord means that the answer has the record.
	showsRecord bool
	// grant means that the answer grants a claim, a new one or a resumed one.
	grant, resumed bool
	// wrote means that the call itself changed the record.
	wrote bool
}

// possibleDecisions returns every possible result of o at a time within t. It is the matrix of
// docs/reference/semantics.md, section 11.
func (s keyState) possibleDecisions(o *Op, t timeRange, p *Policy, birth int64) (out []modelDecision) {
	for _, v := range s.possibleViews(t, p, birth) {
		v.s.now = max(v.s.now, v.t.earliest())
		from := len(out)
		switch o.Kind {
		case Reserve:
			out = append(out, v.decideReserve(o, p)...)
		case Cancel:
			out = append(out, v.decideCancel(p))
		case Get:
			out = append(out, v.decideGet())
		default:
			out = append(out, v.decideTokenCall(o, p)...)
		}
		for i := from; i < len(out); i++ { // every change raises the version
			out[i].wrote = out[i].s.version != v.s.version
		}
	}
	return out
}

func (v keyView) respondUnchanged(says string) modelDecision {
	return modelDecision{s: v.s, t: v.t, says: says, col: v.col, showsRecord: v.s.phase != phaseAbsent}
}

func (v keyView) decideReserve(o *Op, p *Policy) []modelDecision {
	same := v.s.claimed && v.s.attemptID == o.AttemptID
	switch v.col {
	case colAbsent:
		return []modelDecision{v.grantClaim(o, p, "")}
	case colBeforeHorizon, colExpired:
		return []modelDecision{v.respondUnchanged("expired")}
	case colCancelled, colCancelledAfterRelease:
		return []modelDecision{v.respondUnchanged("cancelled")}
	case colExpiredRerun:
		return v.grantOrRefuseAsSpent(o, p, "expired")
	}

	if v.s.request != o.Request && !v.s.unbound {
		d := v.respondUnchanged("conflict")
		d.showsRecord = false
		return []modelDecision{d}
	}

	switch {
	case v.col == colSettled && p.RejectRepeats:
		return []modelDecision{v.respondUnchanged("duplicate")}
	case v.col == colSettled:
		return []modelDecision{v.respondUnchanged("replayed")}
	case v.col == colReleased && same:
		return []modelDecision{v.respondUnchanged("attempt_spent")}
	case v.col == colReleased && v.s.notApplied:
		return v.grantOrRefuseAsSpent(o, p, "not_applied")
	case v.col == colReleased:
		return v.decideReserveAfterRelease(o, p)
	case same && v.s.doubted:
		return []modelDecision{v.respondUnchanged("uncertain")}
	case same:
		return v.refuseIfPastRedriveWindow(v.renewLease(o, p,
			func(d *modelDecision) { d.says, d.grant, d.resumed = "reserved", true, true })...)
	case v.col != colPending && (v.s.effect.hasRedriveWindow() || o.RedriveFor != 0):
		return v.decideRedrive(o, p)
	case v.col == colPending, v.col == colDoubted && p.RerunLease:
		return []modelDecision{v.respondUnchanged("in_flight"), v.respondUnchanged("attempt_spent")}
	case v.col == colLapsed:
		return v.grantOrRefuseAsSpent(o, p, "lapsed")
	}
	return []modelDecision{v.respondUnchanged("uncertain")}
}

// grantOrRefuseAsSpent returns a claim, and also the refusal for an attempt that held the key
// before. checkSpentAttempts decides which of the two is right.
func (v keyView) grantOrRefuseAsSpent(o *Op, p *Policy, ended string) []modelDecision {
	return []modelDecision{v.grantClaim(o, p, ended), v.respondUnchanged("attempt_spent")}
}

func (v keyView) grantClaim(o *Op, p *Policy, ended string) modelDecision {
	if ended == "released" && v.s.ended == "lapsed" {
		ended = "lapsed" // the release says nothing about the lapsed attempt before it
	}
	n := keyState{
		phase: phasePending, claimed: true, request: o.Request, attemptID: o.AttemptID,
		attempt: v.s.attempt + 1, version: v.s.version + 1, ended: ended,
		ttl: p.TTL, retention: p.Retention, lease: possibleLeaseEnd(v.t), shownLease: v.t.shiftedBy(effectiveLeaseMs(o, p)),
		now: v.s.now, maxToken: v.s.maxToken, gone: v.s.gone, past: v.s.past,
	}
	if o.TTL != 0 {
		n.ttl = o.TTL
	}
	if n.effect = v.s.effect.withOnlyPreviousID(); o.RedriveFor != 0 {
		n.effect.credential, n.effect.from, n.effect.window = o.Credential, v.t, o.RedriveFor
	}
	return modelDecision{s: n, t: v.t, says: "reserved", col: v.col, showsRecord: true, grant: true}
}

func effectiveLeaseMs(o *Op, p *Policy) int64 {
	if o.Lease == 0 {
		return min(p.Lease, p.MaxLease)
	}
	return min(o.Lease, p.MaxLease)
}

// renewLease restarts the lease now, and never shortens it. Only lease time can tell
// which end is later, so it returns both.
func (v keyView) renewLease(o *Op, p *Policy, say func(*modelDecision)) []modelDecision {
	end := v.s.effect.leaseEndWithinRedriveWindow(v.t.shiftedBy(effectiveLeaseMs(o, p)))
	later, kept := v.respondUnchanged(""), v.respondUnchanged("")
	later.s.version++
	later.s.lease = possibleLeaseEnd(v.t)
	later.s.shownLease = timeRange{max(end.lo, v.s.shownLease.lo), max(end.hi, v.s.shownLease.hi)}
	say(&later)
	if v.col == colUncertain || v.col == colLapsed { // the lease has ended, so every new end is later
		return []modelDecision{later}
	}
	say(&kept)
	return []modelDecision{later, kept}
}

func (v keyView) decideTokenCall(o *Op, p *Policy) []modelDecision {
	if v.s.phase == phaseAbsent {
		return []modelDecision{v.respondUnchanged("not_found")}
	}
	if !v.s.claimed || v.s.token != o.Token {
		return []modelDecision{v.respondUnchanged("stale_token")}
	}
	switch o.Kind {
	case Commit, Fail:
		return []modelDecision{v.decideCommitOrFail(o)}
	case Release:
		return []modelDecision{v.decideRelease(o)}
	case Extend:
		return v.decideExtend(o, p)
	case Doubt:
		return []modelDecision{v.decideDoubt(o)}
	}
	return []modelDecision{v.decideResolve(o)}
}

func (v keyView) isStaleVersion(o *Op) bool {
	return o.ExpectedVersion != 0 && o.ExpectedVersion != v.s.version
}

func (v keyView) decideCommitOrFail(o *Op) modelDecision {
	done := map[string]string{Commit: "committed", Fail: "failed"}[o.Kind]
	switch v.col {
	case colSettled, colExpired, colExpiredRerun:
		if v.s.outcome == o.encodedOutcome() {
			return v.respondUnchanged(done)
		}
		return v.respondUnchanged("already_settled")
	}
	if v.isStaleVersion(o) {
		return v.respondUnchanged("stale_version")
	}
	if v.s.effect.refusesSingleAttemptVerdict(o) {
		return v.respondUnchanged("uncertain")
	}
	return v.markSettled(o, done)
}

func (v keyView) markSettled(o *Op, says string) modelDecision {
	d := v.respondUnchanged(says)
	d.s.phase = phaseSettled
	d.s.responseDropped, d.s.notApplied, d.s.unbound, d.s.doubted = false, false, false, false
	d.s.version++
	d.s.outcome = o.encodedOutcome()
	d.s.expires = v.t.shiftedBy(v.s.ttl)
	d.s.retained = d.s.expires.shiftedBy(v.s.retention)
	d.s.lease, d.s.shownLease = timeRange{}, timeRange{}
	return d
}

func (v keyView) decideRelease(o *Op) modelDecision {
	switch v.col {
	case colSettled, colExpired, colExpiredRerun:
		return v.respondUnchanged("already_settled")
	case colReleased:
		return v.respondUnchanged("released")
	case colCancelled, colCancelledAfterRelease:
		return v.respondUnchanged("stale_token")
	}
	if v.isStaleVersion(o) {
		return v.respondUnchanged("stale_version")
	}
	if v.s.effect.refusesSingleAttemptVerdict(o) {
		return v.respondUnchanged("uncertain")
	}
	return v.markReleased("released", o)
}

func (v keyView) markReleased(says string, o *Op) modelDecision {
	d := v.respondUnchanged(says)
	d.s.phase = phaseReleased
	d.s.notApplied, d.s.unbound, d.s.doubted = o.Kind == Resolve, o.Unbound, false
	d.s.version++
	d.s.expires = v.t.shiftedBy(v.s.ttl)
	d.s.retained = d.s.expires
	if until := d.s.effect.windowEnd(); d.s.isReleasedWithEffectID() {
		d.s.retained = timeRange{max(d.s.expires.lo, until.lo), max(d.s.expires.hi, until.hi)}
	}
	d.s.lease, d.s.shownLease = timeRange{}, timeRange{}
	return d
}

func (v keyView) decideExtend(o *Op, p *Policy) []modelDecision {
	switch v.col {
	case colSettled, colExpired, colExpiredRerun:
		return []modelDecision{v.respondUnchanged("already_settled")}
	case colReleased, colCancelled, colCancelledAfterRelease:
		return []modelDecision{v.respondUnchanged("stale_token")}
	}
	if v.s.doubted {
		return []modelDecision{v.respondUnchanged("uncertain")}
	}
	if v.isStaleVersion(o) {
		return v.refuseIfPastRedriveWindow(v.respondUnchanged("stale_version"))
	}
	return v.refuseIfPastRedriveWindow(v.renewLease(o, p, func(d *modelDecision) { d.says = "extended" })...)
}

func (v keyView) decideDoubt(o *Op) modelDecision {
	switch v.col {
	case colSettled, colExpired, colExpiredRerun:
		return v.respondUnchanged("already_settled")
	case colReleased, colCancelled, colCancelledAfterRelease:
		return v.respondUnchanged("stale_token")
	}
	if v.s.doubted {
		return v.respondUnchanged("doubted")
	}
	if v.isStaleVersion(o) {
		return v.respondUnchanged("stale_version")
	}
	d := v.respondUnchanged("doubted")
	d.s.doubted = true
	d.s.version++
	return d
}

func (v keyView) decideResolve(o *Op) modelDecision {
	notApplied := o.Verdict == "not_applied"
	switch v.col {
	case colSettled, colExpired, colExpiredRerun:
		// A verdict alone agrees with any outcome of its kind.
		alone := o.ErrorCode == "" && o.Response == "" && v.s.outcomeVerdict() == o.Verdict
		if !notApplied && (alone || v.s.outcome == o.encodedOutcome()) {
			return v.respondUnchanged("resolved")
		}
		return v.respondUnchanged("already_settled")
	case colPending:
		return v.respondUnchanged("in_flight")
	case colDoubted:
		if notApplied && !o.Sure {
			return v.respondUnchanged("in_flight")
		}
	case colReleased:
		if notApplied && o.AllAttempts && v.s.isReleasedWithEffectID() {
			return v.decideNotAppliedDroppingEffectID(o)
		}
		if notApplied {
			return v.respondUnchanged("resolved")
		}
	case colCancelledAfterRelease:
		if notApplied {
			return v.respondUnchanged("stale_token")
		}
	}

	if v.isStaleVersion(o) {
		return v.respondUnchanged("stale_version")
	}
	if v.s.effect.refusesSingleAttemptVerdict(o) {
		return v.respondUnchanged("uncertain")
	}
	if notApplied {
		return v.markReleased("resolved", o)
	}
	return v.markSettled(o, "resolved")
}

func (v keyView) decideCancel(p *Policy) modelDecision {
	switch v.col {
	case colBeforeHorizon, colExpired:
		return v.respondUnchanged("expired")
	case colPending:
		return v.respondUnchanged("in_flight")
	case colUncertain, colLapsed, colDoubted:
		return v.respondUnchanged("uncertain")
	case colSettled:
		return v.respondUnchanged("already_settled")
	case colCancelled, colCancelledAfterRelease:
		return v.respondUnchanged("cancelled")
	}
	d := v.respondUnchanged("cancelled")
	d.showsRecord = true
	if v.col != colReleased { // a new record
		d.s = keyState{
			version: v.s.version, now: v.s.now, maxToken: v.s.maxToken, past: v.s.past,
			retention: p.Retention, ttl: p.TTL,
		}
	}
	d.s.phase = phaseCancelled
	d.s.notApplied = false
	d.s.version++
	d.s.expires = v.t.shiftedBy(p.TTL)
	d.s.retained = d.s.expires.shiftedBy(p.Retention)
	return d
}

func (v keyView) decideGet() modelDecision {
	if v.s.phase == phaseAbsent {
		return v.respondUnchanged("not_found")
	}
	return v.respondUnchanged("ok")
}
