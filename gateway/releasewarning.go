package gateway

import (
	"fmt"
	"net/http"
)

// warnRelease logs once for each route and status that a response has freed its key by default. A
// guard cannot tell a service's own refusal from the error of an SDK that escaped after the effect.
func (u *run) warnRelease(d decision) {
	f, r := u.facts, u.rule
	switch {
	case d.action != Release, f.end != responded, f.chosen != 0, defaultActions(f.status) != Release, r.namesStatus(f.status):
	case r.unverified() && f.status == http.StatusUnauthorized: // that is what the preset asks of the service
	default:
		u.g.warnOnce(r, fmt.Sprintf("the service responded with %d, so the key is released and a retry runs again", f.status), "next",
			fmt.Sprintf("if the service can pass on a %d from another service after its effect, as the default error handlers of Express, Fastify and Koa do, "+
				"map such errors to 502, or set %s; otherwise set %s to end this warning",
				f.status, u.statusSetting(f.status, Uncertain), u.statusSetting(f.status, Release)))
	}
}
