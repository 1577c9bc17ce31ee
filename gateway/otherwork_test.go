package gateway_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"testing"
	"time"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
)

// requestVariant is a request as a list of choices.
type requestVariant [6]int

var requestPartChoices = [len(requestVariant{})][]string{
	{"POST", "PUT", "DELETE"},
	{"/orders/1/capture", "/orders/2/capture", "/orders/1/refund"},
	{"", "?dry=1", "?dry=0"},
	{"application/json", "text/plain", "application/merge-patch+json"},
	{"", "north", "south"},
	{
		``, `{}`, `{"cents":1}`, `{"cents":"1"}`, `{"cents":1,"why":null}`, `{"cents":1,"why":""}`,
		`[{"cents":1}]`, `{"cents":9007199254740993}`, `{"cents":9007199254740992}`,
	},
}

func (v requestVariant) send(gw *testGateway, key string, status int) testResponse {
	part := func(i int) string { return requestPartChoices[i][v[i]] }
	headers := []string{"Content-Type", part(3), "Status", strconv.Itoa(status)}
	if part(4) != "" {
		headers = append(headers, "X-Tenant", part(4))
	}
	return gw.send(part(0), part(1)+part(2), key, part(5), headers...)
}

// serveRequestedStatus responds with the status in the header Status.
func (s *countingService) serveRequestedStatus(w http.ResponseWriter, r *http.Request) {
	status, _ := strconv.Atoi(cmp.Or(r.Header.Get("Status"), "200"))
	w.WriteHeader(status)
	s.serveReceipt(w, r)
}

// Two different requests with one key: the second gets 422, unless the guard has warned that it
// does not compare what differs. The first one's retry is always recognised.
func TestOtherWorkNeverPassesInSilence(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		r := rand.New(rand.NewPCG(67, 2))
		for _, rule := range []gateway.Rule{
			{},
			{Ignore: []gateway.Pattern{"/sentAt"}, FormerIgnore: []gateway.Pattern{"/trace"}, FormerOperations: []string{"old"}},
			{Operation: "orders"},
		} {
			var shop countingService
			rule.Path, rule.RedriveFor = "/orders/*", time.Hour
			gw, log := guard(startCluster(t), shop.serveRequestedStatus, rule)
			log.assertCount(t, min(1, len(rule.Operation)), "an operation covers several paths")

			for i := range 54 {
				var first requestVariant
				for part := range first {
					first[part] = r.IntN(len(requestPartChoices[part]))
				}
				second, part := first, i/3%len(first)
				choices := len(requestPartChoices[part])
				second[part] = (first[part] + 1 + r.IntN(choices-1)) % choices

				key, status := fmt.Sprintf("pair-%04d", i), []int{200, 429, 500}[i%3] // committed, released, redrivable
				shop.runs.Store(0)
				gw.assertStatus(first.send(gw, key, status), status, "")
				if status == 500 {
					waitUntil(t, "the doubt is recorded", func() bool { return gw.getRecord(t, key).Status == "uncertain" })
				}

				gw.withLock(func() { gw.clockOffset += time.Second })
				if warned := rule.Operation != "" && part < 2; !warned {
					gw.assertStatus(second.send(gw, key, 200), 422, "idempotency_key_conflict")
					shop.assertRuns(t, 1)
				}
				gw.assertStatus(first.send(gw, key, 200), 200, "")
				shop.assertRuns(t, int64(min(2, 1+i%3)))
			}
		}
	})
}

func TestOperation_WarnsOfWhatItHides(t *testing.T) {
	t.Parallel()
	post := []string{"POST"}
	pay := gateway.Rule{Path: "/pay", Methods: post, Operation: "pay"}
	for _, c := range []struct {
		covers string
		rules  []gateway.Rule
	}{
		{"several paths", []gateway.Rule{{Path: "/orders/{id}/capture", Methods: post, Operation: "pay"}}},
		{"several paths", []gateway.Rule{{Methods: post, Operation: "pay"}}},
		{"several methods", []gateway.Rule{{Path: "/pay", Operation: "pay"}}},
		{"several methods", []gateway.Rule{{Path: "/pay", Methods: []string{"*"}, Operation: "pay"}}},
		{"the paths of several routes", []gateway.Rule{pay, {Path: "/refund", Methods: post, Operation: "pay"}}},
		{"", []gateway.Rule{pay, {Path: "/refund", Methods: post, Operation: "pay", Namespace: "refunds"}}},
		{"", []gateway.Rule{pay, {Methods: []string{}, Operation: "pay"}}},
		{"", []gateway.Rule{{Path: "/hook", Operation: "hook", Webhook: &gateway.Webhook{Preset: "webhook"}}}},
	} {
		gw, log := startCluster(t).newGatewayWithLog(t, c.rules...)
		if err := gw.guard.SetRules(c.rules); err != nil {
			t.Fatal(err)
		}
		log.assertCount(t, min(1, len(c.covers))*len(c.rules), "an operation covers "+c.covers)
	}
}

// The warning's remedy keeps the earlier records, and compares the path of new ones.
func TestOperation_CanBeRemoved(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		before, _ := guard(startCluster(t), shop.serveReceipt, gateway.Rule{Operation: "capture"})
		first := before.assertStatus(before.post("/orders/1", "cart-0001", "{}"), 200, "")
		gw, log := guard(before.testCluster, shop.serveReceipt, gateway.Rule{FormerOperations: []string{"capture"}})
		gw.assertReplayed(first, gw.post("/orders/1", "cart-0001", "{}"))
		gw.assertStatus(gw.post("/orders/1", "cart-0002", "{}"), 200, "")
		gw.assertStatus(gw.post("/orders/2", "cart-0002", "{}"), 422, "idempotency_key_conflict")
		shop.assertRuns(t, 2)
		log.assertCount(t, 0, "level=")
	})
}

func TestIgnore_SaysThatItNeedsJSON(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		rule := gateway.Rule{Keys: []gateway.KeySource{{Kind: "body", Name: "/id"}}, Ignore: []gateway.Pattern{"/at"}}
		form := []string{"Content-Type", "application/x-www-form-urlencoded"}
		gw, log := guard(startCluster(t), shop.serveReceipt, rule)
		gw.assertStatus(gw.post("/pay", "", `{"id":1,"cents":1}`), 200, "")
		gw.assertStatus(gw.post("/pay", "", `{"id":1,"cents":2}`), 422, "idempotency_key_conflict")
		gw.assertStatus(gw.post("/pay", "", "id=2&at=1", form...), 200, "")
		log.assertCount(t, 0, "ignore")
		for range 2 {
			gw.assertStatus(gw.post("/pay", "", "id=2&at=2", form...), 422, "idempotency_key_conflict")
		}
		log.assertCount(t, 1, "ignore applies only")

		rule.Webhook, rule.Ignore = &gateway.Webhook{Preset: "webhook"}, nil
		gw, log = guard(startCluster(t), shop.serveReceipt, rule)
		gw.assertStatus(gw.post("/hook", "", "id=2&at=1", form...), 200, "")
		gw.assertStatus(gw.post("/hook", "", "id=2&at=2", form...), 503, codeNotAcknowledged)
		log.assertCount(t, 1, "let the sender post JSON")
		log.assertCount(t, 0, "list those fields in ignore")
	})
}

func TestAnyWebhook_PendingEventGets503(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var gw *testGateway
		during := make(chan testResponse, 1)
		gw, _ = guard(startCluster(t), func(w http.ResponseWriter, _ *http.Request) {
			during <- gw.send("POST", "/hook", "", adyenCopy)
		}, adyenRule())
		gw.assertStatus(gw.post("/hook", "", adyenGenuine), 200, "")
		if resp := gw.assertStatus(nodetest.Receive(t, during), 503, "idempotency_in_flight"); resp.header.Get("Retry-After") == "" {
			t.Error("the 503 for an event in flight has no Retry-After")
		}
	})
}

func TestBareStatus_WarnsOnce(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		gw, log := guard(startCluster(t), shop.serveRequestedStatus, gateway.Rule{Statuses: []gateway.StatusRule{
			{Status: 403, Action: gateway.Release},
			{Status: 401, Action: gateway.Uncertain},
		}})
		for i, status := range []int{429, 429, 403, 401} {
			gw.assertStatus(gw.post("/pay", fmt.Sprintf("order-%04d", i), "{}", "Status", strconv.Itoa(status)), status, "")
		}
		log.assertCount(t, 1, "so the key is released")
		log.assertCount(t, 1, "429=uncertain")
		waitUntil(t, "the 401 makes its key uncertain", func() bool {
			return gw.getRecord(t, "order-0003").Status == "uncertain"
		})
	})
}

func TestBareStatus_NoWarningAfterSetAction(t *testing.T) {
	t.Parallel()
	gw, log := middlewareStarter(t)(startCluster(t), func(w http.ResponseWriter, r *http.Request) {
		gateway.SetAction(r.Context(), gateway.Release)
		w.WriteHeader(429)
	}, gateway.Rule{})
	gw.assertStatus(gw.post("/pay", "order-0001", "{}"), 429, "")
	log.assertCount(t, 0, "level=")
}

func TestForwardedScheme_WarnsOnce(t *testing.T) {
	t.Parallel()
	var shop countingService
	gw, log := proxyStarter(t)(startCluster(t), shop.serveReceipt, gateway.Rule{})
	gw.assertStatus(gw.post("/pay", "order-0001", "{}", "X-Forwarded-Proto", "http", "X-Forwarded-For", "192.0.2.1"), 200, "")
	log.assertCount(t, 0, "level=")
	gw.assertStatus(gw.send("GET", "/", "", "", "X-Forwarded-Proto", "https"), 200, "")
	gw.assertStatus(gw.post("/pay", "order-0002", "{}", "X-Forwarded-Proto", "https"), 200, "")
	log.assertCount(t, 1, "header=X-Forwarded-Proto from=127.0.0.1")
	log.assertCount(t, 1, "add it to trusted-proxies")

	gw, log = proxyStarter(t)(startCluster(t), shop.serveReceipt, gateway.Rule{TrustedProxies: loopbackNetworks})
	gw.assertStatus(gw.post("/pay", "order-0001", "{}", "X-Forwarded-Proto", "https"), 200, "")
	log.assertCount(t, 0, "level=")
}
