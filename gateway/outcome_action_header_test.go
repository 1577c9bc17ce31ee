package gateway_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
)

func TestActionHeader_DecidesTheOutcomeWhateverTheStatus(t *testing.T) {
	named := func(lines ...string) http.Header { return http.Header{"Onced-Action": lines} }
	cases := map[string]struct {
		status       int
		header       http.Header
		want, reason string
		unbound      bool
	}{
		"commit":                    {status: 303, header: named("commit"), want: "committed"},
		"commit with an error":      {status: 500, header: named("commit"), want: "committed"},
		"fail":                      {status: 200, header: named("fail"), want: "failed"},
		"release":                   {status: 302, header: named("release"), want: "released"},
		"unbound":                   {status: 422, header: named("unbound"), want: "released", unbound: true},
		"uncertain":                 {status: 200, header: named("uncertain"), want: "uncertain", reason: "Onced-Action is uncertain"},
		"one value twice":           {status: 200, header: named("commit", "commit , commit"), want: "committed"},
		"a name in lower case":      {status: 200, header: http.Header{"onced-action": {"commit"}}, want: "committed"},
		"no header, 200":            {status: 200, want: "uncertain", reason: "no header Onced-Action"},
		"no header, 403":            {status: 403, want: "uncertain", reason: "no header Onced-Action"},
		"no header, 409":            {status: 409, want: "uncertain", reason: "no header Onced-Action"},
		"no header, 429":            {status: 429, want: "uncertain", reason: "no header Onced-Action"},
		"no header, a slash":        {status: 308, header: http.Header{"Location": {"/pay/"}}, want: "uncertain", reason: "no header"},
		"no header, a gRPC refusal": {status: 200, header: http.Header{"Content-Type": {"application/grpc-web"}, "Grpc-Status": {"16"}}, want: "uncertain", reason: "no header"},
		"no header, a second guard": {status: 200, header: http.Header{"Idempotent-Replayed": {"false"}}, want: "uncertain", reason: "a second guard"},
		"an unknown value":          {status: 200, header: named("released"), want: "uncertain", reason: `"released", and not commit`},
		"an empty value":            {status: 401, header: named(""), want: "uncertain", reason: `"", and not commit`},
		"two lines":                 {status: 200, header: named("unbound", "commit"), want: "uncertain", reason: "different values"},
		"two values in a line":      {status: 200, header: named("unbound, release"), want: "uncertain", reason: "different values"},
		"only a trailer":            {status: 200, header: http.Header{"Trailer:Onced-Action": {"unbound"}}, want: "uncertain", reason: "no header"},
		"another value in a trailer": {
			status: 200, header: http.Header{"Onced-Action": {"unbound"}, "Trailer:Onced-Action": {"commit"}},
			want: "uncertain", reason: "different values",
		},
	}
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		for name, c := range cases {
			t.Run(name, func(t *testing.T) {
				shop := &fixedResponseService{status: c.status, body: "page", header: c.header}
				gw, log := guard(startCluster(t), shop.ServeHTTP, gateway.Rule{ActionHeader: true})

				gw.assertStatusAndCode(gw.post("/pay", "order-0001", `{"card":1}`), c.status, "")
				gw.assertKeyStatus(t, "order-0001", c.want)
				if c.reason != "" {
					gw.assertDoubtReason("order-0001", c.reason)
					log.assertTimesLogged(t, 1, strings.ReplaceAll(c.reason, `"`, `\"`))
				}
				log.assertTimesLogged(t, 0, "status = [") // the route could not take that advice
				log.assertTimesLogged(t, 0, "this route ignores that header")

				wantRuns := int64(1)
				gw.post("/pay", "order-0001", `{"card":1}`)
				if c.want == "released" {
					wantRuns++
				}
				shop.assertRuns(t, wantRuns)

				gw.post("/pay", "order-0001", `{"card":2}`)
				if c.unbound {
					wantRuns++
				}
				shop.assertRuns(t, wantRuns)
			})
		}
	})
}

func TestActionHeader_ReleaseOfARateLimitCausesNoWarning(t *testing.T) {
	t.Parallel()
	shop := &fixedResponseService{status: 429, header: http.Header{"Onced-Action": {"release"}}}
	gw, log := proxyStarter(t)(startCluster(t), shop.ServeHTTP, gateway.Rule{ActionHeader: true})
	gw.post("/pay", "order-0001", "{}")
	gw.assertKeyStatus(t, "order-0001", "released")
	log.assertTimesLogged(t, 0, "That line runs the work twice")
}

func TestActionHeader_CookieWarningDoesNotAdviseToUnguardThePayment(t *testing.T) {
	t.Parallel()
	shop := &fixedResponseService{status: 303, header: http.Header{"Onced-Action": {"commit"}, "Set-Cookie": {"session=2"}}}
	gw, log := proxyStarter(t)(startCluster(t), shop.ServeHTTP, gateway.Rule{ActionHeader: true})
	gw.post("/pay", "order-0001", "{}")
	log.assertTimesLogged(t, 1, "Keep a cart on the server")
	log.assertTimesLogged(t, 0, "do not guard")
}

func TestActionHeader_IsIgnoredOnOtherRoutes(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		for status, want := range map[int]string{200: "committed", 422: "failed", 500: "uncertain"} {
			shop := &fixedResponseService{status: status, header: http.Header{"Onced-Action": {"unbound"}}}
			gw, log := guard(startCluster(t), shop.ServeHTTP, gateway.Rule{})
			gw.post("/pay", "order-0001", "{}")
			gw.post("/pay", "order-0002", "{}")
			gw.assertKeyStatus(t, "order-0001", want)
			log.assertTimesLogged(t, 1, "this route ignores that header")
		}
	})
}

func TestActionHeader_DoesNotCountAfterAnIncompleteResponse(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		for _, value := range []string{"commit", "unbound"} {
			shop := &fixedResponseService{status: 200, body: "cut", header: http.Header{"Onced-Action": {value}, "Content-Length": {"100"}}}
			gw, log := guard(startCluster(t), shop.ServeHTTP, gateway.Rule{ActionHeader: true})
			gw.post("/pay", "order-0001", "{}")
			gw.assertKeyStatus(t, "order-0001", "uncertain")
			log.assertTimesLogged(t, 0, "panicked")
		}
	})
}

func TestActionHeader_IsOverriddenBySetAction(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		action gateway.Action
		header []string
		want   string
	}{
		{gateway.Commit, []string{"unbound"}, "committed"},
		{gateway.Commit, nil, "committed"},
		{gateway.Uncertain, []string{"commit"}, "uncertain"},
		{gateway.Release, []string{"unbound"}, "released"},
	} {
		shop := &fixedResponseService{status: 200, header: http.Header{"Onced-Action": c.header}}
		gw := startMiddleware(t, func(w http.ResponseWriter, r *http.Request) {
			gateway.SetAction(r.Context(), c.action)
			shop.ServeHTTP(w, r)
		}, gateway.Rule{ActionHeader: true})

		gw.post("/pay", "order-0001", `{"card":1}`)
		gw.assertKeyStatus(t, "order-0001", c.want)
		gw.post("/pay", "order-0001", `{"card":2}`)
		shop.assertRuns(t, 1)
	}
}

func TestActionHeader_InARequestHasNoEffect(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		mirror := func(w http.ResponseWriter, r *http.Request) {
			for name, lines := range r.Header {
				if name = strings.ReplaceAll(name, "_", "-"); strings.EqualFold(name, "Onced-Action") { // as CGI reads it
					w.Header()["Onced-Action"] = lines
				}
			}
		}
		gw, _ := guard(startCluster(t), mirror, gateway.Rule{ActionHeader: true})
		for key, name := range map[string]string{"order-0001": "Onced-Action", "order-0002": "Onced_Action"} {
			gw.post("/pay", key, "{}", name, "unbound")
			gw.assertKeyStatus(t, key, "uncertain")
		}
	})
}

// sendActionHeaderEverywhere has the header in an early hint, in the head and in a trailer, or else in its response to
// an upgrade.
func sendActionHeaderEverywhere(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Upgrade") != "" {
		conn, _, _ := http.NewResponseController(w).Hijack()
		defer conn.Close()
		fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: chat\r\nOnced-Action: commit\r\n\r\npage")
		return
	}
	w.Header().Set("Onced-Action", "commit")
	w.WriteHeader(http.StatusEarlyHints)
	w.Header().Set("Trailer:Onced-Action", "commit")
	fmt.Fprint(w, "page")
}

// readRawResponse returns all bytes that a caller gets. The gateway closes the connection.
func (gw *testGateway) readRawResponse(method, moreHeaders string) string {
	gw.t.Helper()
	conn, err := net.Dial("tcp", gw.server.Listener.Addr().String())
	if err != nil {
		gw.t.Fatal("connecting to the gateway:", err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(nodetest.WaitLimit))

	fmt.Fprintf(conn, "%s /pay HTTP/1.1\r\nHost: shop\r\nIdempotency-Key: order-0001\r\nConnection: close\r\n%s\r\n", method, moreHeaders)
	raw, err := io.ReadAll(conn)
	if err != nil || !strings.Contains(string(raw), "page") {
		gw.t.Fatalf("%s: response = %q (error %v), want the service's page", method, raw, err)
	}
	return string(raw)
}

func TestActionHeader_IsNeitherPassedOnNorRecorded(t *testing.T) {
	t.Parallel()
	const upgrade = "Connection: Upgrade\r\nUpgrade: chat\r\n"
	for name, c := range map[string]struct {
		guard           func(*testing.T) guardStarter
		rule            gateway.Rule
		method, headers string
		isPassedOn      bool
	}{
		"gateway":                      {guard: proxyStarter, rule: gateway.Rule{ActionHeader: true}, method: "POST"},
		"gateway, another route":       {guard: proxyStarter, method: "POST"},
		"gateway, unguarded":           {guard: proxyStarter, method: "GET"},
		"gateway, observed":            {guard: proxyStarter, rule: gateway.Rule{Mode: gateway.Observe}, method: "POST"},
		"gateway, upgrade":             {guard: proxyStarter, rule: gateway.Rule{Upgrade: true}, method: "GET", headers: upgrade},
		"middleware":                   {guard: middlewareStarter, rule: gateway.Rule{ActionHeader: true}, method: "POST"},
		"middleware, another route":    {guard: middlewareStarter, method: "POST"},
		"middleware, unguarded":        {guard: middlewareStarter, method: "GET", isPassedOn: true},
		"middleware, observed":         {guard: middlewareStarter, rule: gateway.Rule{Mode: gateway.Observe}, method: "POST", isPassedOn: true},
		"middleware, key is not found": {guard: middlewareStarter, rule: gateway.Rule{KeyOptional: true, Keys: []gateway.KeySource{{Kind: gateway.FromBody, Name: "/id"}}}, method: "POST", isPassedOn: true},
	} {
		t.Run(name, func(t *testing.T) {
			gw, _ := c.guard(t)(startCluster(t), sendActionHeaderEverywhere, c.rule)
			for _, try := range []string{"first response", "retry"} {
				if raw := gw.readRawResponse(c.method, c.headers); strings.Contains(raw, "Onced-Action: commit") != c.isPassedOn {
					t.Errorf("%s = %q, want the header in it: %v", try, raw, c.isPassedOn)
				}
			}

			if c.method == "POST" && c.rule.Mode == gateway.Enforce && !c.isPassedOn {
				if record := string(gw.getRecord(t, "order-0001").Response); !strings.Contains(record, "page") || strings.Contains(record, "Onced-Action") {
					t.Errorf("recorded response = %s, want the page without the header", record)
				}
			}
		})
	}
}

func TestActionHeader_IsReadInObserveMode(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		nameAction := func(w http.ResponseWriter, r *http.Request) { w.Header()["Onced-Action"] = r.URL.Query()["action"] }
		gw, _ := guard(startCluster(t), nameAction, gateway.Rule{ActionHeader: true, Mode: gateway.Observe})
		for query, want := range map[string]string{"action=commit": "committed", "action=fail": "failed", "action=unbound": "released", "": "uncertain"} {
			gw.post("/pay?"+query, "order-"+want, "")
			if got := gw.nextObserveModeOutcome(t); got != want {
				t.Errorf("with %q the key would be %s, want %s", query, got, want)
			}
		}
	})
}

func TestActionHeader_RouteRefusesRequestsIfOnLeaseExpiryIsRerun(t *testing.T) {
	t.Parallel()
	shop := &fixedResponseService{status: 200}
	gw, log := proxyStarter(t)(startCluster(t), shop.ServeHTTP, gateway.Rule{ActionHeader: true})
	gw.post("/pay", "order-0001", "{}")

	gw.setPolicy(t, "default", `{"onLeaseExpiry":"rerun"}`)
	gw.withLock(func() { gw.clockOffset = time.Hour })
	gw.assertStatusAndCode(gw.post("/pay", "order-0001", "{}"), 409, "idempotency_uncertain")
	gw.assertStatusAndCode(gw.post("/pay", "order-0002", "{}"), 503, "idempotency_unavailable")
	shop.assertRuns(t, 1)
	log.assertTimesLogged(t, 1, "refused: a route with action-header")

	err := gw.guard.Check(contextWithTimeout(t))
	if _, ok := errors.AsType[*gateway.PolicyError](err); !ok || !strings.Contains(err.Error(), "action-header") {
		t.Errorf("Check = %v, want a PolicyError that names action-header", err)
	}
}

func TestActionHeader_IsRefusedOnAWebhook(t *testing.T) {
	t.Parallel()
	err := newTestGateway(t).guard.SetRules([]gateway.Rule{{ActionHeader: true, Webhook: &gateway.Webhook{Preset: "webhook"}}})
	if !strings.Contains(fmt.Sprint(err), "remove preset") {
		t.Errorf("SetRules = %v, want a refusal that names the preset", err)
	}
}
