package gateway_test

import (
	"fmt"
	"maps"
	"net/http"
	"strconv"
	"testing"
	"time"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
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

func TestNestedGuards_MirroredMarkIsNoRefusal(t *testing.T) {
	t.Parallel()
	gw, _ := proxyStarter(t)(startCluster(t), func(w http.ResponseWriter, r *http.Request) {
		maps.Copy(w.Header(), r.Header)
		status, _ := strconv.Atoi(r.Header.Get("Status"))
		w.WriteHeader(status)
	}, gateway.Rule{})

	for status, media := range map[string]string{"409": "application/json", "500": "application/problem+json"} {
		gw.post("/pay", "order-"+status, "", "Status", status, "Content-Type", media)
		gw.assertKeyStatus(t, "order-"+status, "uncertain")
	}
}

// The handler has had its effect when it relays the refusal of a call with another key.
func TestNestedGuards_RefusalOfAnotherKeyReleasesNothing(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		running, relayed := make(chan struct{}), make(chan struct{})
		inner := startMiddleware(t, func(http.ResponseWriter, *http.Request) {
			close(running)
			nodetest.Receive(t, relayed)
		}, gateway.Rule{})
		gw, _ := guard(inner.testCluster, func(w http.ResponseWriter, r *http.Request) {
			r.Header.Set("Idempotency-Key", "invoice-0001")
			inner.server.Config.Handler.ServeHTTP(w, r)
		}, gateway.Rule{})

		defer close(relayed)
		go inner.post("/pay", "invoice-0001", "")
		nodetest.Receive(t, running)

		gw.assertStatusAndCode(gw.post("/pay", "order-0001", ""), 409, "idempotency_in_flight")
		gw.assertKeyStatus(t, "order-0001", "uncertain")
	})
}

// A mark that could be predicted would let a caller pass a relayed refusal off as an inner guard's.
func TestNestedGuards_EachAttemptHasItsOwnMark(t *testing.T) {
	t.Parallel()
	gw, _ := proxyStarter(t)(startCluster(t), func(w http.ResponseWriter, r *http.Request) {
		writeOwnStatus(w, 429)
		fmt.Fprint(w, r.Header.Get("Onced-Guard"))
	}, gateway.Rule{})

	first, second := gw.post("/pay", "order-0001", ""), gw.post("/pay", "order-0001", "")
	if string(first.body) == string(second.body) {
		t.Errorf("both attempts have the mark %q, want different ones", first.body)
	}
}
