package gatewayserver

import (
	"cmp"
	"strings"

	"github.com/onced/onced/gateway"
)

// guardsAnyMethod reports whether a rule guards any method. A nil list means the default methods,
// and an empty one none.
func guardsAnyMethod(r gateway.Rule) bool { return r.Methods == nil || len(r.Methods) > 0 }

// warnIfNamespaceUnset warns of the routes that guard requests and name no namespace. A reload repeats the
// warning only for other routes.
func (g *gatewayProcess) warnIfNamespaceUnset(rules []gateway.Rule) {
	var paths []string
	for _, r := range rules {
		if r.Namespace == "" && guardsAnyMethod(r) {
			paths = append(paths, cmp.Or(r.Path, "/*"))
		}
	}
	routes := strings.Join(paths, " ")
	if routes != "" && routes != g.warnedNamespaceRoutes {
		g.logger.Warn("no namespace is set, so the keys are in default: if another service uses it too, "+
			"a request with the same key can get that service's response and never reach this one", "routes", routes,
			"next", "for a new gateway, run onced ns set NAME and add --namespace NAME. "+
				"Moving a gateway that has served runs its retries again: "+
				"there, --namespace default keeps its keys and ends this warning")
	}
	g.warnedNamespaceRoutes = routes
}
