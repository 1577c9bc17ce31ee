package gateway_test

import (
	"cmp"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/onced/onced/gateway"
)

// B57: what each status does to the key, as in the table of docs/gateway/start.md.
func TestB57_HTTPStatusDecidesTheOutcome(t *testing.T) {
	t.Parallel()
	upstream, runs := startStatusEchoUpstream(t)
	gw := startProxy(t, upstream, gateway.Rule{})

	for status, want := range map[int]string{
		200: "committed", 201: "committed", 202: "committed", 204: "committed", 299: "committed",
		301: "committed", 302: "committed", 303: "committed", 304: "committed", 307: "committed",
		400: "failed", 402: "failed", 404: "failed", 410: "failed", 422: "failed", 451: "failed",
		408: "uncertain", 409: "uncertain",
		401: "released", 403: "released", 407: "released", 425: "released", 429: "released",
		500: "uncertain", 501: "uncertain", 502: "uncertain", 503: "uncertain", 504: "uncertain", 599: "uncertain",
	} {
		key, path := fmt.Sprintf("status-%d", status), fmt.Sprintf("/x?status=%d", status)
		before := runs.Load()
		first := gw.assertStatusAndCode(gw.post(path, key, "{}"), status, "")
		gw.assertKeyStatus(t, key, want)

		again := gw.post(path, key, "{}")
		ran := runs.Load() - before
		switch want {
		case "committed", "failed":
			gw.assertReplayed(first, again)
			if ran != 1 {
				t.Errorf("status %d: request and retry ran %d times, want once", status, ran)
			}
			if rec := gw.getRecord(t, key); want == "failed" && rec.ErrorCode != fmt.Sprintf("http_%d", status) {
				t.Errorf("status %d: the record's errorCode = %q, want http_ and the status", status, rec.ErrorCode)
			}
		case "released":
			gw.assertStatusAndCode(again, status, "")
			if ran != 2 {
				t.Errorf("status %d: request and retry ran %d times, want twice, since the key is released",
					status, ran)
			}
		default:
			gw.assertStatusAndCode(again, 409, "idempotency_uncertain")
			if ran != 1 || again.header.Get("Retry-After") != "" {
				t.Errorf("status %d: %d runs, and the retry got the headers %v; want 1 run and no Retry-After",
					status, ran, again.header)
			}
		}
	}
}

// A rule's action for a status, or for its class, replaces the default.
func TestStatusRulesOverrideTheDefaultOutcome(t *testing.T) {
	t.Parallel()
	upstream, _ := startStatusEchoUpstream(t)
	rule := gateway.Rule{Statuses: make([]gateway.StatusRule, 4)}
	for i, s := range []string{"5xx=release", "503=uncertain", "404=release", "2xx=uncertain"} {
		if err := rule.Statuses[i].UnmarshalText([]byte(s)); err != nil {
			t.Fatal(err)
		}
	}
	gw := startProxy(t, upstream, rule)
	for status, want := range map[int]string{500: "released", 503: "uncertain", 404: "released", 402: "failed", 200: "uncertain"} {
		gw.assertStatusAndCode(gw.post(fmt.Sprintf("/x?status=%d", status), fmt.Sprintf("status-%d", status), "{}"), status, "")
		gw.assertKeyStatus(t, fmt.Sprintf("status-%d", status), want)
	}
}

func TestOnlyTrailingSlashRedirectsReleaseTheKey(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		router := func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/orders/" && r.Header.Get("Status") == "" {
				shop.serveReceipt(w, r)
				return
			}
			status, _ := strconv.Atoi(cmp.Or(r.Header.Get("Status"), "307"))
			w.Header().Set("Location", strings.Replace(cmp.Or(r.Header.Get("To"), "/orders/"), "HOST", r.Host, 1))
			writeOwnStatus(w, status)
		}

		gw, _ := guard(startCluster(t), router, gateway.Rule{})
		for i, c := range [][4]string{
			{"/orders", "307", "http://HOST/orders/", "released"},
			{"/orders/?a=%20", "308", "/orders?a=+", "released"},
			{"/orders", "308", "orders/", "released"},
			{"/orders", "303", "/orders/", "committed"},
			{"/orders", "307", "/orders/?done=1", "committed"},
			{"/orders", "307", "http://shop.example/orders/", "committed"},
			{"/orders", "307", "/orders", "committed"},
			{"/orders", "301", "/orders/", "committed"},
		} {
			gw.post(c[0], fmt.Sprint("order-000", i), "", "Status", c[1], "To", c[2])
			gw.assertKeyStatus(t, fmt.Sprint("order-000", i), c[3])
		}

		gw.assertReplayed(gw.post("/orders/", "order-0000", ""), gw.post("/orders", "order-0000", ""))
		// A released key keeps the spelling that has reached the handler.
		gw.assertStatusAndCode(gw.post("/orders/", "order-busy", "", "Status", "429"), 429, "")
		gw.assertStatusAndCode(gw.post("/orders", "order-busy", ""), 200, "")

		// A status setting wins, and a caller that follows the recorded redirect gets no replay of it.
		old, _ := guard(gw.testCluster, router,
			gateway.Rule{Statuses: []gateway.StatusRule{{Status: 3, Action: gateway.Commit}}})
		gw.assertReplayed(old.post("/orders", "order-kept", ""), gw.post("/orders", "order-kept", ""))
		gw.assertStatusAndCode(gw.post("/orders/", "order-kept", ""), 422, "idempotency_key_conflict")
		shop.assertRuns(t, 2)

		// A 301 that a status setting releases does not bind the key to the path without the slash.
		django, _ := guard(gw.testCluster, router,
			gateway.Rule{Statuses: []gateway.StatusRule{{Status: 301, Action: gateway.Release}}})
		gw.assertStatusAndCode(django.post("/orders", "order-moved", "", "Status", "301"), 301, "")
		gw.assertReplayed(gw.assertStatusAndCode(django.post("/orders/", "order-moved", ""), 200, ""), django.post("/orders", "order-moved", ""))
		shop.assertRuns(t, 3)
	})
}

func TestRPC_StatusIsFoundAfterMessagesThatAreTooLargeToRecord(t *testing.T) {
	t.Parallel()
	const media = "application/grpc-web"
	shop := &fixedResponseService{
		status: 200, header: http.Header{"Content-Type": {media}},
		body: "\x00\x00\x02\x00\x00" + strings.Repeat("x", 0x20000) + "\x80\x00\x00\x00\x0dgrpc-status:0",
	}
	gw := startMiddleware(t, shop.ServeHTTP, gateway.Rule{})

	gw.assertStatusAndCode(gw.post("/pay", "order-0001", "", "Content-Type", media), 200, "")
	gw.assertKeyStatus(t, "order-0001", "committed")
}
