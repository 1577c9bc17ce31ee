package settle

import (
	"cmp"
	"net/http"

	"github.com/onced/onced/gateway/internal/recording"
)

// Ending is how the call of a service or handler ended.
type Ending int

// The endings.
const (
	Responded           Ending = iota // the whole response is known
	Panicked                          // the handler panicked
	NotSent                           // no byte of the request reached the upstream
	NoResponse                        // the request was sent, and no whole response came back
	Truncated                         // the response ended before its Content-Length
	BlockedByInnerGuard               // a second guard met this guard's claim, and ran nothing
	NotExclusive                      // nothing was called, because the rule needs an exclusive claim
)

// Facts is everything that decides what becomes of a claimed key.
type Facts struct {
	End    Ending
	Status int // for gRPC, the HTTP status that stands for its own

	rpcStatus  bool // status stands for that of gRPC
	ownRefusal bool // there is a sign that the service itself has refused the request

	Chosen        Action // by the handler, with SetAction; 0: none
	SlashRedirect bool   // the response only adds or drops the path's final slash
	SoftFailed    bool   // a 2xx matches a soft-fail rule
	Unreadable    bool   // a 2xx could not be searched for a soft failure
	Inconclusive  bool   // the gRPC status is missing, or may have come after the effect
	Unrecognised  string // why a 2xx is neither a clear success nor a clear soft failure

	named        namedAction // by the service, in its header Onced-Action, which is not read after SetAction
	whyNoneNamed string      // with Policy.ActionHeader: why that header names no action

	TookOver bool // with NotExclusive: an earlier attempt has ended without an outcome
	Redrive  bool // an earlier attempt had the same effect id
	replayed bool // the receiver sent the response from its own record

	// Reported is the action that the error of client.Do stands for, once Do has returned. Only Do knows
	// whether a panic's value is marked as NotStarted or Failed, and whether a release came too late. 0:
	// none.
	Reported Action
}

// Decision is what becomes of a key.
type Decision struct {
	Action       Action
	Unbound      bool // once the key is released, the next request with it may be a different one
	BareRefusal  bool // with Uncertain: a sign or a StatusRule would have released the key
	AllAttempts  bool // with Fail: it holds for the earlier attempts too
	OtherAttempt bool // with Uncertain: this attempt is accounted for, but another is not
}

// Decide returns what becomes of a key. It is pure, and the first row that fits applies.
func (p *Policy) Decide(f Facts) Decision {
	own := p.actionForAttempt(f)
	switch {
	case f.End == NotExclusive && f.TookOver:
		return Decision{Action: Uncertain, OtherAttempt: true}
	case f.End == NotExclusive:
		return Decision{Action: Release, Unbound: true}
	case f.End == Panicked && (f.Reported == Release || f.Reported == Fail):
		return Decision{Action: f.Reported}
	case own == Uncertain && p.isBareRefusal(f) && f.Redrive:
		return Decision{Action: Uncertain, OtherAttempt: true}
	case own == Uncertain && p.isBareRefusal(f):
		return Decision{Action: Uncertain, Unbound: isAuthFailureStatus(f.Status), BareRefusal: !p.HasStatusRule(f.Status)}
	case own == Uncertain:
		return Decision{Action: Uncertain}
	case own == Release && f.Reported == Uncertain: // a redrive took over before the release
		return Decision{Action: Uncertain, OtherAttempt: true}
	case !f.Redrive:
		return Decision{Action: own, Unbound: own == Release && f.allowsDifferentRequest()}
	case own == Commit && f.Status/100 == 2 && !f.SoftFailed:
		return Decision{Action: Commit}
	case own == Fail && f.Status/100 == 4 && f.replayed:
		return Decision{Action: Fail, AllAttempts: true}
	}
	// A redrive that did not succeed says nothing about earlier attempts.
	return Decision{Action: Uncertain, OtherAttempt: true}
}

// isBareRefusal reports whether nothing but its status says that the service has refused the request.
func (p *Policy) isBareRefusal(f Facts) bool {
	return f.End == Responded && signHeaderForStatus(f.Status) != "" && !f.ownRefusal &&
		f.Chosen == 0 && !p.ActionHeader && !f.Inconclusive
}

// allowsDifferentRequest reports whether a key that is released may next be used by a different request.
func (f Facts) allowsDifferentRequest() bool {
	return f.End == BlockedByInnerGuard || isAuthFailureStatus(f.Status) || f.SlashRedirect || f.named.unbound
}

// actionForAttempt returns the action for one attempt, as if there were no other.
func (p *Policy) actionForAttempt(f Facts) Action {
	byStatus := actionForStatus(p.Statuses, f.Status, p.actionWithoutStatusRule(f))
	switch {
	case f.End == NotSent, f.End == BlockedByInnerGuard:
		return Release
	case f.End != Responded:
		return Uncertain
	case f.Chosen != 0:
		return f.Chosen
	case p.ActionHeader:
		return cmp.Or(f.named.action, Uncertain)
	case f.Inconclusive, f.Unrecognised != "":
		return Uncertain
	case byStatus == Release:
		return Release
	case f.SoftFailed:
		return p.SoftFailAction
	case f.Unreadable:
		return Uncertain
	}
	return byStatus
}

// actionWithoutStatusRule returns the action for a status that has no StatusRule.
func (p *Policy) actionWithoutStatusRule(f Facts) Action {
	switch {
	// The preset webhook asks the service to refuse a bad signature with 401.
	case f.ownRefusal, f.Status == http.StatusUnauthorized && p.UnverifiedWebhook:
		return Release
	case p.Webhook:
		return defaultActionForWebhookStatus(f.Status)
	// Clients follow a 301 with GET, so a handler may send it after its effect.
	case f.SlashRedirect && f.Status != http.StatusMovedPermanently:
		return Release
	case f.Status/100 == 3 && len(p.Success) > 0:
		return Uncertain
	}
	return defaultActionForStatus(f.Status)
}

// WhyOutcomeIsUnclear says what keeps a complete response from naming an outcome, or "".
func (f Facts) WhyOutcomeIsUnclear() string {
	if f.named.action == Uncertain {
		return "its header " + recording.ActionHeader + " is uncertain"
	}
	return cmp.Or(f.whyNoneNamed, f.Unrecognised)
}
