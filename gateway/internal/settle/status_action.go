package settle

import (
	"fmt"
	"net/http"
	"slices"
)

// defaultActionForStatus returns the action for a status without a rule. 408 and 409 are
// uncertain: a timeout may come after the effect, and a conflict may be with the same
// request sent earlier. So is a refusal, which may be that of another API after the effect.
func defaultActionForStatus(status int) Action {
	switch {
	case status == http.StatusRequestTimeout, status == http.StatusConflict, signHeaderForStatus(status) != "":
		return Uncertain
	case status >= 200 && status < 400:
		return Commit
	case status >= 400 && status < 500:
		return Fail
	}
	return Uncertain
}

// isAuthFailureStatus reports whether a status refuses the caller and not the request. The
// key is then released unbound: the next request with it may come from its real owner
// and be a different one.
func isAuthFailureStatus(status int) bool {
	return status == http.StatusUnauthorized || status == http.StatusForbidden || status == http.StatusProxyAuthRequired
}

// actionForStatus returns the action for a status: that of a rule for the status, then of a
// rule for its class, or else usual.
func actionForStatus(rules []StatusRule, status int, usual Action) Action {
	for _, want := range []int{status, status / 100} {
		for _, r := range rules {
			if r.Status == want {
				return r.Action
			}
		}
	}
	return usual
}

// defaultActionForWebhookStatus returns the action for a status without a rule. Nothing fails by itself:
// nobody reads the response, so the event would be lost unnoticed.
func defaultActionForWebhookStatus(status int) Action {
	if status/100 == 2 {
		return Commit
	}
	return Uncertain
}

// HasStatusRule reports whether the policy says what a status does, alone or with its class.
func (p *Policy) HasStatusRule(status int) bool {
	return slices.ContainsFunc(p.Statuses, func(s StatusRule) bool { return s.Status == status || s.Status == status/100 })
}

// FormatStatusRuleHint returns the setting that gives a status an action, as this kind of guard spells it.
func FormatStatusRuleHint(status int, a Action, middleware bool) string {
	setting := fmt.Sprintf(`status = ["%d=%s"]`, status, a)
	if middleware {
		return setting + " (Rule.Statuses)"
	}
	return setting
}
