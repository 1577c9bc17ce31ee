package gatewayserver

import (
	"cmp"
	"strings"

	"github.com/onced/onced/gateway"
)

// routesWithoutPreserveHost returns the paths of the rules for which preserve-host is neither true nor
// false. Webhooks are left out, because their senders follow no links and post no forms.
func (f *gatewayFile) routesWithoutPreserveHost(rules []gateway.Rule) (paths []string) {
	const key = "preserve-host"
	for i, r := range rules {
		isSet := f.top[key] != nil || i < len(f.routes) && f.routes[i][key] != nil
		if !isSet && r.Webhook == nil {
			paths = append(paths, cmp.Or(r.Path, "/*"))
		}
	}
	return paths
}

// warnIfPreserveHostUnset warns of the routes that replace Host although nobody chose that. A
// reload repeats the warning only for other routes.
func (g *gatewayProcess) warnIfPreserveHostUnset(paths []string) {
	routes := strings.Join(paths, " ")
	if routes != "" && routes != g.warnedHostRoutes {
		g.logger.Warn("preserve-host is not set, so the service gets its own address as Host: it may refuse forms, "+
			"and its links may lead past the gateway, where a retry runs again", "routes", routes,
			"next", "add --preserve-host. "+
				"On a gateway that has served, a retry of an earlier request then gets 422 and does not run. "+
				"If the service needs its own name, --preserve-host=false ends this warning")
	}
	g.warnedHostRoutes = routes
}
