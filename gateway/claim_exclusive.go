package gateway

import (
	"time"

	"github.com/onced/onced/gateway/internal/settle"
	"github.com/onced/onced/idem"
)

// Some settings rely on an uncertain key to block retries until an operator has settled it. Their routes run
// a request only under an exclusive claim, which no retry can take over.

// settingThatNeedsExclusiveClaim returns the name of such a setting of the rule, or "".
func (r *Rule) settingThatNeedsExclusiveClaim() string {
	switch {
	case r.ActionHeader:
		return "action-header"
	case len(r.Success) > 0:
		return "success"
	}
	return ""
}

func (r *Rule) whyClaimMustBeExclusive() string {
	return "a route with " + r.settingThatNeedsExclusiveClaim() +
		" runs nothing while a retry could take over an uncertain key, as under onLeaseExpiry: rerun"
}

// commandToEndReruns returns the command after which the claims in a namespace are exclusive.
func commandToEndReruns(namespace string) string {
	return "onced ns set " + namespace + " --on-lease-expiry uncertain"
}

// refuseClaimThatIsNotExclusive logs why a request was not run, and returns the error for its caller.
func (run *guardedRequestRun) refuseClaimThatIsNotExclusive(d settle.Decision) *idem.Error {
	why := run.rule.whyClaimMustBeExclusive()
	run.g.warnOnce(run.rule, "refused: "+why, "namespace", run.ns.Namespace(),
		"next", commandToEndReruns(run.ns.Namespace()))
	if d.OtherAttempt {
		return &idem.Error{
			Code:   idem.CodeUncertain,
			Detail: "an earlier attempt may have had its effect, and " + why,
		}
	}
	return &idem.Error{Code: idem.CodeUnavailable, Detail: why, RetryAfter: time.Second}
}
