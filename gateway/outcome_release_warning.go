package gateway

import (
	"fmt"
	"net/http"
)

// warnOfKeyReleasedByStatus logs once for each route and status that a response has freed its key by default. A
// guard cannot tell a service's own refusal from the error of an SDK that escaped after the effect.
func (run *guardedRequestRun) warnOfKeyReleasedByStatus(d settleDecision) {
	f, r := run.facts, run.rule
	switch {
	case d.action != Release, f.end != responded, f.chosen != 0, r.ActionHeader,
		defaultActionForStatus(f.status) != Release, r.hasStatusRule(f.status):
	case r.isUnverifiedWebhook() && f.status == http.StatusUnauthorized: // that is what the preset asks of the service
	default:
		run.g.warnOnce(r,
			fmt.Sprintf("the service responded with %d, so the key is released and a retry runs again", f.status),
			"next",
			fmt.Sprintf("if the service can pass on a %d from another service after its effect, "+
				"as the default error handlers of Express, Fastify and Koa do, "+
				"map such errors to 502, or set %s; otherwise set %s to end this warning",
				f.status, run.formatStatusRuleHint(f.status, Uncertain), run.formatStatusRuleHint(f.status, Release)))
	}
}
