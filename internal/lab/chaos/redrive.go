package chaos

import (
	"cmp"
	"math/rand/v2"
)

// Redrive in the model and in the mixed workload. The numbers are those of the rules in
// docs/keys/redrive.md. Rule 7 is that of every token. Rule 8 needs a restore, which no
// fault makes.

const redriveNS = "redrive"

// redriveEffect is what the attempts of a claim with redriveFor share; zero for other claims.
type redriveEffect struct {
	id         string // "" until an answer shows it
	previousID string // the last id of the key's earlier effects that an answer has shown
	credential string
	from       timeRange // the first attempt's claim
	window     int64     // the shortest redriveFor so far
	redrives   uint32
}

func (e redriveEffect) hasRedriveWindow() bool { return e.window != 0 }
func (e redriveEffect) redriven() bool         { return e.redrives > 0 }
func (e redriveEffect) windowEnd() timeRange   { return e.from.shiftedBy(e.window) }

// decideRedrive decides a reserve of an uncertain key, if either attempt has redriveFor.
func (v keyView) decideRedrive(o *Op, p *Policy) []modelDecision {
	out := []modelDecision{v.respondUnchanged("attempt_spent")} // see grantOrRefuseAsSpent
	e := v.s.effect
	if !e.hasRedriveWindow() || o.RedriveFor == 0 || o.Credential != e.credential { // rules 1 and 2
		return append(out, v.respondUnchanged("uncertain"))
	}

	e.window = min(e.window, o.RedriveFor) // rule 3
	e.redrives++
	longest := effectiveLeaseMs(o, p)
	if v.col == colDoubted { // log time cannot say how much is left of the earlier lease
		longest = p.MaxLease + 1
	}
	if v.t.hi+longest >= e.windowEnd().lo { // rule 4
		out = append(out, v.respondUnchanged("uncertain"))
	}
	if v.t.lo+effectiveLeaseMs(o, p) > e.windowEnd().hi {
		return out
	}

	if v.s.doubted { // the pause is in lease time
		out = append(out, v.respondUnchanged("in_flight"))
	}
	d := v.grantClaim(o, p, "lapsed")
	d.s.effect = e // rule 5
	d.s.shownLease = timeRange{max(d.s.shownLease.lo, v.s.shownLease.lo), max(d.s.shownLease.hi, v.s.shownLease.hi)}
	return append(out, d)
}

// isReleasedWithEffectID reports whether the holder has released a claim with redriveFor (rule 5).
func (s keyState) isReleasedWithEffectID() bool {
	return s.phase == phaseReleased && !s.notApplied && s.effect.hasRedriveWindow()
}

// decideReserveAfterRelease is grantOrRefuseAsSpent for a key that its holder has released. The claim gets the
// same effect if its lease ends inside the window (rule 5).
func (v keyView) decideReserveAfterRelease(o *Op, p *Policy) []modelDecision {
	out := v.grantOrRefuseAsSpent(o, p, "released")
	if !v.s.isReleasedWithEffectID() || o.RedriveFor == 0 || o.Request != v.s.request {
		return out
	}
	e := v.s.effect
	e.credential, e.window = o.Credential, min(e.window, o.RedriveFor)
	same, end := out[0], v.t.shiftedBy(effectiveLeaseMs(o, p))
	same.s.effect = e
	switch {
	case end.hi < e.windowEnd().lo:
		out[0] = same
	case end.lo <= e.windowEnd().hi:
		out = append(out, same)
	}
	return out
}

// decideNotAppliedDroppingEffectID decides a not_applied of all attempts on a key that keeps its effect.
func (v keyView) decideNotAppliedDroppingEffectID(o *Op) modelDecision {
	if v.isStaleVersion(o) {
		return v.respondUnchanged("stale_version")
	}
	d := v.respondUnchanged("resolved")
	d.s.notApplied, d.s.effect = true, v.s.effect.withOnlyPreviousID()
	d.s.version++
	return d
}

// withOnlyPreviousID returns what is left of e when the key has no effect any more.
func (e redriveEffect) withOnlyPreviousID() redriveEffect {
	return redriveEffect{previousID: cmp.Or(e.id, e.previousID)}
}

// refuseIfPastRedriveWindow returns the results of a renewal, which a redrive gets only within its
// window (rule 4).
func (v keyView) refuseIfPastRedriveWindow(results ...modelDecision) []modelDecision {
	switch e := v.s.effect; {
	case !e.redriven() || v.t.hi < e.windowEnd().lo:
		return results
	case v.t.lo > e.windowEnd().hi:
		results = nil
	}
	return append(results, v.respondUnchanged("uncertain"))
}

// leaseEndWithinRedriveWindow limits the end of a renewed lease (rule 4).
func (e redriveEffect) leaseEndWithinRedriveWindow(end timeRange) timeRange {
	if !e.redriven() {
		return end
	}
	return timeRange{min(end.lo, e.windowEnd().lo), min(end.hi, e.windowEnd().hi)}
}

// refusesSingleAttemptVerdict reports whether o is a "no" that does not cover every attempt (rule 6).
func (e redriveEffect) refusesSingleAttemptVerdict(o *Op) bool {
	switch {
	case o.Kind == Release:
		return e.redriven()
	case o.AllAttempts:
		return false
	}
	return o.Verdict == "failed" && e.redriven() || o.Verdict == "not_applied" && e.hasRedriveWindow()
}

// narrowToRecord compares the pending record in the answer to o with e, like keyState.narrowToRecord.
func (e *redriveEffect) narrowToRecord(o *Op) bool {
	a, r := o.Answer, o.Answer.Record
	switch {
	case o.wasGranted() && (e.hasRedriveWindow() != (r.EffectID != "") || e.hasRedriveWindow() != (r.Until != 0)):
		return false
	case r.Until == 0: // a refusal shows only a part of the record
		return true
	case !e.windowEnd().containsTime(r.Until) || r.Redrives != e.redrives || r.EffectID != "" && r.EffectID == e.previousID:
		return false
	case e.redriven() && a.Left > 0 && o.Wait == 0 && a.Time+a.Left > r.Until+1: // rule 4
		return false
	}
	e.from = exactTime(r.Until - e.window)
	if e.id == "" {
		e.id = r.EffectID
	}
	return r.EffectID == "" || r.EffectID == e.id
}

// checkEffectIDsUnique finds ids that two records share (rule 5). The model compares those of one.
func (f *Findings) checkEffectIDsUnique(ops []*Op) {
	type origin struct {
		ns, key string
		created int64
	}
	origins := map[string]origin{}
	for _, o := range ops {
		if !o.wasGranted() || o.Answer.Record == nil || o.Answer.Record.EffectID == "" {
			continue
		}
		r := o.Answer.Record
		now := origin{o.NS, o.Key, r.Created}
		if was, seen := origins[r.EffectID]; seen && was != now {
			f.addViolation(&f.DoubleGrants, "%s/%s: call %d got the effect id %s, which is that of %s/%s",
				o.NS, o.Key, o.ID, r.EffectID, was.ns, was.key)
		}
		origins[r.EffectID] = now
	}
}

// randomizeRedriveFields adds the members of redrive to a random call. Now and then they break
// a rule.
func (o *Op) randomizeRedriveFields(rng *rand.Rand) {
	switch {
	case o.Kind == Reserve:
		o.TTL = 0
		o.RedriveFor = []int64{0, 1000, 1000, 2500, 2500, 60_000, 60_000, 60_000}[rng.IntN(8)]
		o.Credential = []string{"account-a", "account-b"}[rng.IntN(10)/9]
		if rng.IntN(2) == 0 {
			o.Lease = 50
		}
	case o.Verdict == "failed", o.Verdict == "not_applied":
		o.AllAttempts = rng.IntN(3) == 0
	}
}
