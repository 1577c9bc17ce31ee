package gateway_test

import (
	"strings"
	"testing"

	"github.com/onced/onced/gateway"
)

func TestRetryMatchesARecordOfFormerRouteSettings(t *testing.T) {
	type ignore = []gateway.Pattern
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		for name, c := range map[string]struct {
			before, now gateway.Rule
			same        bool
		}{
			"a new ignore": {gateway.Rule{}, gateway.Rule{Ignore: ignore{"/sentAt"}}, true},
			"two more":     {gateway.Rule{Ignore: ignore{"/trace"}}, gateway.Rule{Ignore: ignore{"/sentAt", "/trace", "/note"}}, true},
			"another ignore": {
				gateway.Rule{Ignore: ignore{"/trace", "/note"}},
				gateway.Rule{Ignore: ignore{"/sentAt", "/note"}, FormerIgnore: ignore{"/trace"}},
				true,
			},
			"one fewer": {
				gateway.Rule{Ignore: ignore{"/trace", "/note"}},
				gateway.Rule{Ignore: ignore{"/note"}, FormerIgnore: ignore{"/trace"}},
				true,
			},
			"one fewer, unnamed": {gateway.Rule{Ignore: ignore{"/trace"}}, gateway.Rule{}, false},
			"a first operation":  {gateway.Rule{}, gateway.Rule{Operation: "pay"}, true},
			"renamed, and ignore": {
				gateway.Rule{Operation: "charge"},
				gateway.Rule{Operation: "pay", FormerOperations: []string{"charge"}, Ignore: ignore{"/note"}},
				true,
			},
			"renamed, but unnamed": {gateway.Rule{Operation: "charge"}, gateway.Rule{Operation: "pay"}, false},
		} {
			const body = `{"amount":10,"sentAt":1,"trace":2,"note":3}`
			var shop countingService
			before, _ := guard(startCluster(t), shop.echoBody, c.before)
			first := before.assertStatusAndCode(before.post("/pay", "order-0001", body), 202, "")
			before.assertStatusAndCode(before.post("/pay", "order-0002", body, "Status", "429"), 429, "")

			gw, _ := guard(before.testCluster, shop.echoBody, c.now)
			for _, key := range []string{"order-0001", "order-0002"} {
				gw.assertStatusAndCode(gw.post("/pay", key, strings.Replace(body, "10", "11", 1)), 422, "idempotency_key_conflict")
			}

			again, released := gw.post("/pay", "order-0001", body), gw.post("/pay", "order-0002", body)
			if (again.status == 202) != c.same || released.status != again.status {
				t.Errorf("%s: retries of a committed and a released key get %d and %d, want equal statuses (202: %t)",
					name, again.status, released.status, c.same)
			} else if c.same {
				gw.assertReplayed(first, again)
				gw.assertReplayed(released, gw.post("/pay", "order-0002", body))
			}
		}
	})
}
