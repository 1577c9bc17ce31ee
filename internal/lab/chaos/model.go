package chaos

import (
	"fmt"
	"sort"
)

// step returns the possible states after o was answered as it was. It returns none
// if the contract does not allow the answer.
func (s state) step(o *Op, p *Policy, birth int64) (out []state) {
	a := o.Answer
	if a.Time < s.now {
		return nil // log time went back
	}
	for _, d := range s.decide(o, at(a.Time), p, birth) {
		if n, ok := d.matches(o); ok {
			out = append(out, n)
		}
	}
	return out
}

// remembered reports whether a node may have answered o from memory. That needs an
// outcome that can never change, at the time by the node's own estimate, which may
// be behind (docs/reference/semantics.md, section 7).
func (s state) remembered(o *Op, p *Policy, birth int64) bool {
	for _, m := range s.memories() {
		for _, d := range m.decide(o, at(o.Answer.Time), p, birth) {
			if d.col != colS {
				continue
			}
			if _, ok := d.matches(o); ok {
				return true
			}
		}
	}
	return false
}

// matches reports whether d is the answer to o, and returns the state with
// everything that the answer shows.
func (d decided) matches(o *Op) (state, bool) {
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
	if !d.shows || a.Record == nil {
		return n, d.shows == (a.Record != nil)
	}
	ok := n.learn(a.Record, d.status()) && (n.phase != pending || n.effect.learn(o))
	return n, ok
}

func (d decided) status() string {
	switch d.s.phase {
	case pending:
		if d.says == "doubted" {
			return "uncertain"
		}
		if d.col == colU || d.col == colL || d.col == colD {
			if d.grant || d.says == "extended" {
				return "pending" // renewed or claimed
			}
			return "uncertain"
		}
		return "pending"
	case settled:
		if d.col == colE || d.col == colX {
			return "expired"
		}
		return d.s.verdict()
	case released:
		return "released"
	case cancelled:
		return "cancelled"
	}
	return ""
}

func (s *state) verdict() string {
	for i := range s.outcome {
		if s.outcome[i] == '\x1f' {
			return s.outcome[:i]
		}
	}
	return s.outcome
}

// learnToken sets the token of the latest claim. The token of a new claim must be
// higher than all others seen on the key.
func (s *state) learnToken(token string, fresh bool) bool {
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

// learn compares a record with s, and returns false if they contradict each other.
// Otherwise it makes s more exact.
func (s *state) learn(r *Seen, status string) bool {
	if r.Status != status || r.Attempt != s.attempt || r.Version != s.version {
		return false
	}
	if r.Token != "" && (!s.claimed || !s.learnToken(r.Token, false)) {
		return false
	}
	if r.AttemptID != "" && r.AttemptID != s.attemptID {
		return false
	}

	pin := func(known *span, shown int64) bool {
		if shown == 0 {
			return true
		}
		if !known.has(shown) {
			return false
		}
		*known = at(shown)
		return true
	}

	if s.phase == pending {
		return pin(&s.shown, r.Lease)
	}
	if !pin(&s.expires, r.Expires) || !pin(&s.retained, r.Retained) {
		return false
	}
	// Only the problem already_settled has the outcome.
	if r.settled() && (r.Response != "" || r.ErrorCode != "" || r.Settled != 0) {
		return r.outcome() == s.outcome
	}
	return true
}

// String describes s in the picture of a failed history.
func (s state) String() string {
	switch s.phase {
	case absent:
		if s.gone {
			return "gone"
		}
		return "absent"
	case pending:
		return fmt.Sprintf("pending a%d v%d %s lease=%v doubted=%v token=%s",
			s.attempt, s.version, tail(s.attemptID), s.shown, s.doubted, s.token)
	case settled:
		return fmt.Sprintf("%s a%d v%d expires=%v token=%s", s.outcome, s.attempt, s.version, s.expires, s.token)
	case released:
		return fmt.Sprintf("released a%d v%d %s until %v", s.attempt, s.version, tail(s.attemptID), s.expires)
	}
	return fmt.Sprintf("cancelled v%d claimed=%v", s.version, s.claimed)
}

// partition splits a history by namespace and key, in a fixed order.
func partition(ops []*Op) [][]*Op {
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

// decided is one possible result of a call by the contract: the state after it, and
// the answer.
type decided struct {
	s    state
	t    span
	says string
	col  column // the state that the call found
	// shows means that the answer has the record.
	shows bool
	// grant means that the answer grants a claim, a new one or a resumed one.
	grant, resumed bool
	// wrote means that the call itself changed the record.
	wrote bool
}

// decide returns every possible result of o at a time within t. It is the matrix of
// docs/reference/semantics.md, section 11.
func (s state) decide(o *Op, t span, p *Policy, birth int64) (out []decided) {
	for _, v := range s.views(t, p, birth) {
		v.s.now = max(v.s.now, v.t.earliest())
		from := len(out)
		switch o.Kind {
		case Reserve:
			out = append(out, v.reserve(o, p)...)
		case Cancel:
			out = append(out, v.cancel(p))
		case Get:
			out = append(out, v.get())
		default:
			out = append(out, v.withToken(o, p)...)
		}
		for i := from; i < len(out); i++ { // every change raises the version
			out[i].wrote = out[i].s.version != v.s.version
		}
	}
	return out
}

func (v view) says(says string) decided {
	return decided{s: v.s, t: v.t, says: says, col: v.col, shows: v.s.phase != absent}
}

func (v view) reserve(o *Op, p *Policy) []decided {
	same := v.s.claimed && v.s.attemptID == o.AttemptID
	switch v.col {
	case colA:
		return []decided{v.claim(o, p, "")}
	case colH, colE:
		return []decided{v.says("expired")}
	case colC, colK:
		return []decided{v.says("cancelled")}
	case colX:
		return v.claims(o, p, "expired")
	}

	if v.s.request != o.Request && !v.s.unbound {
		d := v.says("conflict")
		d.shows = false
		return []decided{d}
	}

	switch {
	case v.col == colS && p.RejectRepeats:
		return []decided{v.says("duplicate")}
	case v.col == colS:
		return []decided{v.says("replayed")}
	case v.col == colR && same:
		return []decided{v.says("attempt_spent")}
	case v.col == colR && v.s.notApplied:
		return v.claims(o, p, "not_applied")
	case v.col == colR:
		return v.claimsAfterRelease(o, p)
	case same && v.s.doubted:
		return []decided{v.says("uncertain")}
	case same:
		return v.whileOpen(v.renewed(o, p, func(d *decided) { d.says, d.grant, d.resumed = "reserved", true, true })...)
	case v.col != colP && (v.s.effect.declared() || o.RedriveFor != 0):
		return v.redrive(o, p)
	case v.col == colP, v.col == colD && p.RerunLease:
		return []decided{v.says("in_flight"), v.says("attempt_spent")}
	case v.col == colL:
		return v.claims(o, p, "lapsed")
	}
	return []decided{v.says("uncertain")}
}

// claims returns a claim, and also the refusal for an attempt that held the key
// before. checkSpent decides which of the two is right.
func (v view) claims(o *Op, p *Policy, ended string) []decided {
	return []decided{v.claim(o, p, ended), v.says("attempt_spent")}
}

func (v view) claim(o *Op, p *Policy, ended string) decided {
	if ended == "released" && v.s.ended == "lapsed" {
		ended = "lapsed" // the release says nothing about the lapsed attempt before it
	}
	n := state{
		phase: pending, claimed: true, request: o.Request, attemptID: o.AttemptID,
		attempt: v.s.attempt + 1, version: v.s.version + 1, ended: ended,
		ttl: p.TTL, retention: p.Retention, lease: leaseOver(v.t), shown: v.t.add(leaseOf(o, p)),
		now: v.s.now, maxToken: v.s.maxToken, gone: v.s.gone, past: v.s.past,
	}
	if o.TTL != 0 {
		n.ttl = o.TTL
	}
	if n.effect = v.s.effect.ended(); o.RedriveFor != 0 {
		n.effect.credential, n.effect.from, n.effect.window = o.Credential, v.t, o.RedriveFor
	}
	return decided{s: n, t: v.t, says: "reserved", col: v.col, shows: true, grant: true}
}

func leaseOf(o *Op, p *Policy) int64 {
	if o.Lease == 0 {
		return min(p.Lease, p.MaxLease)
	}
	return min(o.Lease, p.MaxLease)
}

// renewed restarts the lease now, and never shortens it. Only lease time can tell
// which end is later, so it returns both.
func (v view) renewed(o *Op, p *Policy, say func(*decided)) []decided {
	end := v.s.effect.cut(v.t.add(leaseOf(o, p)))
	later, kept := v.says(""), v.says("")
	later.s.version++
	later.s.lease = leaseOver(v.t)
	later.s.shown = span{max(end.lo, v.s.shown.lo), max(end.hi, v.s.shown.hi)}
	say(&later)
	if v.col == colU || v.col == colL { // the lease has ended, so every new end is later
		return []decided{later}
	}
	say(&kept)
	return []decided{later, kept}
}

func (v view) withToken(o *Op, p *Policy) []decided {
	if v.s.phase == absent {
		return []decided{v.says("not_found")}
	}
	if !v.s.claimed || v.s.token != o.Token {
		return []decided{v.says("stale_token")}
	}
	switch o.Kind {
	case Commit, Fail:
		return []decided{v.settle(o)}
	case Release:
		return []decided{v.release(o)}
	case Extend:
		return v.extend(o, p)
	case Doubt:
		return []decided{v.doubt(o)}
	}
	return []decided{v.resolve(o)}
}

func (v view) stale(o *Op) bool { return o.ExpectedVersion != 0 && o.ExpectedVersion != v.s.version }

func (v view) settle(o *Op) decided {
	done := map[string]string{Commit: "committed", Fail: "failed"}[o.Kind]
	switch v.col {
	case colS, colE, colX:
		if v.s.outcome == o.outcome() {
			return v.says(done)
		}
		return v.says("already_settled")
	}
	if v.stale(o) {
		return v.says("stale_version")
	}
	if v.s.effect.refuses(o) {
		return v.says("uncertain")
	}
	return v.settled(o, done)
}

func (v view) settled(o *Op, says string) decided {
	d := v.says(says)
	d.s.phase = settled
	d.s.dropped, d.s.notApplied, d.s.unbound, d.s.doubted = false, false, false, false
	d.s.version++
	d.s.outcome = o.outcome()
	d.s.expires = v.t.add(v.s.ttl)
	d.s.retained = d.s.expires.add(v.s.retention)
	d.s.lease, d.s.shown = span{}, span{}
	return d
}

func (v view) release(o *Op) decided {
	switch v.col {
	case colS, colE, colX:
		return v.says("already_settled")
	case colR:
		return v.says("released")
	case colC, colK:
		return v.says("stale_token")
	}
	if v.stale(o) {
		return v.says("stale_version")
	}
	if v.s.effect.refuses(o) {
		return v.says("uncertain")
	}
	return v.free("released", o)
}

func (v view) free(says string, o *Op) decided {
	d := v.says(says)
	d.s.phase = released
	d.s.notApplied, d.s.unbound, d.s.doubted = o.Kind == Resolve, o.Unbound, false
	d.s.version++
	d.s.expires = v.t.add(v.s.ttl)
	d.s.retained = d.s.expires
	if until := d.s.effect.until(); d.s.keepsEffect() {
		d.s.retained = span{max(d.s.expires.lo, until.lo), max(d.s.expires.hi, until.hi)}
	}
	d.s.lease, d.s.shown = span{}, span{}
	return d
}

func (v view) extend(o *Op, p *Policy) []decided {
	switch v.col {
	case colS, colE, colX:
		return []decided{v.says("already_settled")}
	case colR, colC, colK:
		return []decided{v.says("stale_token")}
	}
	if v.s.doubted {
		return []decided{v.says("uncertain")}
	}
	if v.stale(o) {
		return v.whileOpen(v.says("stale_version"))
	}
	return v.whileOpen(v.renewed(o, p, func(d *decided) { d.says = "extended" })...)
}

func (v view) doubt(o *Op) decided {
	switch v.col {
	case colS, colE, colX:
		return v.says("already_settled")
	case colR, colC, colK:
		return v.says("stale_token")
	}
	if v.s.doubted {
		return v.says("doubted")
	}
	if v.stale(o) {
		return v.says("stale_version")
	}
	d := v.says("doubted")
	d.s.doubted = true
	d.s.version++
	return d
}

func (v view) resolve(o *Op) decided {
	notApplied := o.Verdict == "not_applied"
	switch v.col {
	case colS, colE, colX:
		// A verdict alone agrees with any outcome of its kind.
		alone := o.ErrorCode == "" && o.Response == "" && v.s.verdict() == o.Verdict
		if !notApplied && (alone || v.s.outcome == o.outcome()) {
			return v.says("resolved")
		}
		return v.says("already_settled")
	case colP:
		return v.says("in_flight")
	case colD:
		if notApplied && !o.Sure {
			return v.says("in_flight")
		}
	case colR:
		if notApplied && o.AllAttempts && v.s.keepsEffect() {
			return v.dropEffect(o)
		}
		if notApplied {
			return v.says("resolved")
		}
	case colK:
		if notApplied {
			return v.says("stale_token")
		}
	}

	if v.stale(o) {
		return v.says("stale_version")
	}
	if v.s.effect.refuses(o) {
		return v.says("uncertain")
	}
	if notApplied {
		return v.free("resolved", o)
	}
	return v.settled(o, "resolved")
}

func (v view) cancel(p *Policy) decided {
	switch v.col {
	case colH, colE:
		return v.says("expired")
	case colP:
		return v.says("in_flight")
	case colU, colL, colD:
		return v.says("uncertain")
	case colS:
		return v.says("already_settled")
	case colC, colK:
		return v.says("cancelled")
	}
	d := v.says("cancelled")
	d.shows = true
	if v.col != colR { // a new record
		d.s = state{
			version: v.s.version, now: v.s.now, maxToken: v.s.maxToken, past: v.s.past,
			retention: p.Retention, ttl: p.TTL,
		}
	}
	d.s.phase = cancelled
	d.s.notApplied = false
	d.s.version++
	d.s.expires = v.t.add(p.TTL)
	d.s.retained = d.s.expires.add(p.Retention)
	return d
}

func (v view) get() decided {
	if v.s.phase == absent {
		return v.says("not_found")
	}
	return v.says("ok")
}
