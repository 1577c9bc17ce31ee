package gateway

// ending is how the call of a service or handler ended.
type ending int

const (
	responded  ending = iota // the whole response is known
	panicked                 // the handler panicked
	notSent                  // no byte of the request reached the upstream
	noResponse               // the request was sent, and no whole response came back
	cutShort                 // the response ended before its Content-Length
	blocked                  // a second guard met this guard's claim, and ran nothing
)

// facts is everything that decides what becomes of a claimed key.
type facts struct {
	end    ending
	status int // for gRPC, the HTTP status that stands for its own

	chosen        Action // by the handler, with SetAction; 0: none
	slashRedirect bool   // the response only adds or drops the path's final slash
	softFailed    bool   // a 2xx matches a soft-fail rule
	unreadable    bool   // a 2xx could not be searched for a soft failure
	inconclusive  bool   // the gRPC status is missing, or may have come after the effect

	redrive  bool // an earlier attempt had the same effect id
	replayed bool // the receiver sent the response from its own record

	// reported is what client.Do made of the call, once it has returned with an error: it
	// knows the marks on a panic's value, and whether a release came too late. 0: nothing.
	reported Action
}

// decision is what becomes of a key.
type decision struct {
	action       Action
	unbound      bool // with Release: the next request with the key may be a different one
	allAttempts  bool // with Fail: it holds for the earlier attempts too
	otherAttempt bool // with Uncertain: this attempt is accounted for, but another is not
}

// decide returns what becomes of a key. It is pure, and the first row that fits applies.
func (r *Rule) decide(f facts) decision {
	own := r.decideAttempt(f)
	switch {
	case f.end == panicked && (f.reported == Release || f.reported == Fail):
		return decision{action: f.reported}
	case own == Uncertain:
		return decision{action: Uncertain}
	case own == Release && f.reported == Uncertain: // a redrive took over before the release
		return decision{action: Uncertain, otherAttempt: true}
	case !f.redrive:
		return decision{action: own, unbound: own == Release && (f.end == blocked || refusesCaller(f.status) || f.slashRedirect)}
	case own == Commit && f.status/100 == 2 && !f.softFailed:
		return decision{action: Commit}
	case own == Fail && f.status/100 == 4 && f.replayed:
		return decision{action: Fail, allAttempts: true}
	}
	return decision{action: Uncertain, otherAttempt: true} // the "no" of a redrive says nothing about earlier attempts
}

// decideAttempt returns the action for one attempt, as if there were no other.
func (r *Rule) decideAttempt(f facts) Action {
	byStatus := actionFor(r.Statuses, f.status, r.usualAction(f))
	switch {
	case f.end == notSent, f.end == blocked:
		return Release
	case f.end != responded:
		return Uncertain
	case f.chosen != 0:
		return f.chosen
	case f.inconclusive:
		return Uncertain
	case byStatus == Release:
		return Release
	case f.softFailed:
		return r.SoftFailAction
	case f.unreadable:
		return Uncertain
	}
	return byStatus
}

// usualAction returns the action for a status that has no StatusRule.
func (r *Rule) usualAction(f facts) Action {
	switch {
	case r.sender != nil:
		return deliveryAction(f.status)
	case f.slashRedirect:
		return Release
	}
	return defaultActions(f.status)
}
