package gateway

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/onced/onced/idem"
)

// A rule with Success commits only the responses that it names. The key of any other 2xx is
// uncertain, and nothing but an operator may free it.

// validateSuccess refuses entries that cannot match, and settings that could free such a key.
func (r *Rule) validateSuccess() error {
	if len(r.Success) == 0 {
		return nil
	}
	for _, m := range r.Success {
		if remedy := m.remedyIfMisspelt(); remedy != "" {
			return fmt.Errorf("success: the entry for %q can never match: %s", m.Pointer, remedy)
		}
	}

	const frees = "success: %s could free a key whose response is unknown, and only an operator may do that: " +
		"remove one of the two settings"
	releases2xx := func(s StatusRule) bool { return s.Action == Release && (s.Status == 2 || s.Status/100 == 2) }
	switch {
	case r.Probe != nil && r.Probe.URL != "":
		return fmt.Errorf(frees, "probe")
	case r.RedriveFor != 0:
		return fmt.Errorf(frees, "redrive-for")
	case slices.ContainsFunc(r.Statuses, releases2xx):
		return fmt.Errorf(frees, "a status rule that releases a 2xx")
	}
	return nil
}

// whyBodyIsUnrecognised returns how the body of a 2xx fails to be either a success or a soft failure, or "".
func (r *Rule) whyBodyIsUnrecognised(body jsontext.Value, f attemptFacts) string {
	switch {
	case f.unreadable:
		return "its body is over 1 MiB or cannot be decompressed, so success cannot be matched"
	case !body.IsValid(): // callers may read either of two members with one name
		return "its body is not JSON, or has a duplicate member or invalid Unicode, so success cannot be matched"
	}

	switch succeeded := matchesAny(r.Success, body); {
	case succeeded && f.softFailed:
		return "its body matched both success and soft-fail"
	case !succeeded && !f.softFailed:
		return "its body matched neither success nor soft-fail"
	}
	return ""
}

var errClaimNotExclusive = errors.New(
	"a route with success runs nothing while a retry could take over an uncertain key, " +
		"as under onLeaseExpiry: rerun")

// commandToEndReruns returns the command after which the claims in a namespace are exclusive.
func commandToEndReruns(namespace string) string {
	return "onced ns set " + namespace + " --on-lease-expiry uncertain"
}

// refuseClaimThatIsNotExclusive logs why a request was not run, and returns the error for its caller.
func (run *guardedRequestRun) refuseClaimThatIsNotExclusive(d settleDecision) *idem.Error {
	run.g.warnOnce(run.rule, "refused: "+errClaimNotExclusive.Error(), "namespace", run.ns.Namespace(),
		"next", commandToEndReruns(run.ns.Namespace())+"; the nodes must be 0.2.0 or later")
	if d.otherAttempt {
		return &idem.Error{
			Code:   idem.CodeUncertain,
			Detail: "an earlier attempt may have had its effect, and " + errClaimNotExclusive.Error(),
		}
	}
	return &idem.Error{Code: idem.CodeUnavailable, Detail: errClaimNotExclusive.Error(), RetryAfter: time.Second}
}
