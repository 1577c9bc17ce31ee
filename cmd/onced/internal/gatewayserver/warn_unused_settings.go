package gatewayserver

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/onced/onced/gateway"
)

// settingsOfGuardedRoutes say which requests are the same, and what their responses mean.
var settingsOfGuardedRoutes = []string{"preset", "key", "operation", "status", "success", "action-header", "soft-fail"}

// describeUnusedSettings returns a warning for each route that guards nothing, but has such settings of its own.
// In TOML, settings that were pasted below a route belong to it, so the routes that need them would get the defaults.
func (f *gatewayFile) describeUnusedSettings(rules []gateway.Rule, lines []int) (warnings []string) {
	for i, route := range f.routes {
		if methods := rules[i].Methods; methods == nil || len(methods) > 0 {
			continue
		}

		var unused []string
		for _, key := range settingsOfGuardedRoutes {
			if route[key] != nil {
				unused = append(unused, key)
			}
		}
		if len(unused) > 0 {
			warnings = append(warnings, fmt.Sprintf("the route %s in line %d guards no method, but sets %s: "+
				"a setting below a route applies only to that route. Settings for all routes belong above the first [[routes]]",
				cmp.Or(rules[i].Path, "/*"), lines[i], strings.Join(unused, ", ")))
		}
	}
	return warnings
}
