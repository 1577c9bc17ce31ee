package gatewayserver

import "testing"

func TestOptions_EachHasAUniqueKeyAUsageAndOneScope(t *testing.T) {
	seen := map[string]bool{"routes": true}
	for _, o := range options {
		if seen[o.key] || o.usage == "" || (o.route == nil) == (o.process == nil) {
			t.Fatalf("%s needs a key of its own, a usage, and either route or process", o.key)
		}
		seen[o.key] = true
		if o.group != noFlag && o.route != nil {
			_, _ = o.route.fromFlag("x") // it panics if a flag cannot have the row's type
		}
	}
}
