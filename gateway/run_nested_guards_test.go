package gateway_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/onced/onced/gateway"
)

func TestNestedGuardsInOneNamespaceReleaseTheKey(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		tc := startCluster(t)
		tc.setPolicy(t, "inner", `{}`)
		inner, _ := tc.upgradeAndNewGatewayWithLog(t,
			gateway.Rule{Path: "/same", OnDuplicate: gateway.Wait, Wait: time.Hour},
			gateway.Rule{Path: "/apart", Namespace: "inner"})
		gw, log := guard(tc, inner.guard.Middleware(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch r.URL.Path {
			case "/relay":
				w.Header().Set("Content-Type", "application/problem+json")
				w.WriteHeader(409)
				fmt.Fprint(w, `{"code":"idempotency_in_flight"}`)
			case "/mirror":
				w.Header().Set("Onced-Guard", r.Header.Get("Onced-Guard"))
			default:
				if shop.serveReceipt(w, r); r.Header.Get("Onced-Guard") != "" {
					t.Error("the internal header Onced-Guard reached the handler")
				}
			}
		})).ServeHTTP, gateway.Rule{})

		for path, status := range map[string]string{"same": "released", "apart": "committed", "relay": "uncertain", "mirror": "committed"} {
			if resp := gw.post("/"+path, "order-"+path, ""); resp.header.Get("Onced-Guard") != "" {
				t.Errorf("%s: the internal header Onced-Guard reached the caller", path)
			}
			gw.assertKeyStatus(t, "order-"+path, status)
		}
		shop.assertRuns(t, 1)
		log.assertTimesLogged(t, 1, "two namespaces")
	})
}
