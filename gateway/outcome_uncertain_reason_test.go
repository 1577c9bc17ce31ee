package gateway_test

import (
	"io"
	"io/fs"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// waitForDoubtReason returns the record of a key once its holder's doubt is in it.
func (gw *testGateway) waitForDoubtReason(key string) (rec *idem.Record) {
	gw.t.Helper()
	waitUntil(gw.t, key+" has a doubt reason in its record", func() bool {
		rec = gw.getRecord(gw.t, key)
		return rec != nil && rec.DoubtReason != ""
	})
	return rec
}

func (gw *testGateway) assertDoubtReason(key, words string) {
	gw.t.Helper()
	if reason := gw.waitForDoubtReason(key).DoubtReason; !strings.Contains(reason, words) || strings.Contains(reason, "4242") {
		gw.t.Errorf("the record's doubt reason = %q, want %q in it, and not the card number 4242", reason, words)
	}
}

func TestDoubt_ReasonNamesWhatCameBack(t *testing.T) {
	t.Parallel()
	service := func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/panic":
			panic(&fs.PathError{Path: "card 4242", Err: fs.ErrClosed})
		case "/cut":
			panic(http.ErrAbortHandler)
		case "/slow":
			io.Copy(io.Discard, r.Body)
			<-r.Context().Done()
		default:
			http.Error(w, "card 4242", http.StatusInsufficientStorage)
		}
	}
	gw, _ := middlewareStarter(t)(startCluster(t), service, gateway.Rule{})
	gw.post("/pay", "order-0001", "{}")
	gw.assertDoubtReason("order-0001", "status 507")
	gw.post("/panic", "order-0002", "{}")
	gw.assertDoubtReason("order-0002", "panicked with *fs.PathError")

	gw, _ = proxyStarter(t)(startCluster(t), service, gateway.Rule{})
	gw.post("/pay", "order-0001", "{}")
	gw.assertDoubtReason("order-0001", "status 507")
	gw.post("/cut", "order-0002", "{}")
	gw.assertDoubtReason("order-0002", "no complete response: the service closed the connection")

	gw, _ = proxyStarter(t)(startCluster(t), service, gateway.Rule{Timeout: 200 * time.Millisecond})
	gw.postUntilSent("/slow", "order-0001", "{}")
	gw.assertDoubtReason("order-0001", "timeout")
}

func TestDoubt_OrdinaryConflictNamesTheSetting(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		gw, log := guard(startCluster(t), shop.serveRequestedStatus, gateway.Rule{})
		gw.assertStatus(gw.post("/pay", "order-0001", "{}", "Status", "500"), 500, "")
		log.assertCount(t, 0, "409=fail")
		gw.assertStatus(gw.post("/pay", "order-0002", "{}", "Status", "409"), 409, "")
		log.assertCount(t, 1, `without effect, and never to a repeat of a request that has run or is running, set status = [\"409=fail\"]`)

		gw, log = guard(startCluster(t), shop.serveRequestedStatus, gateway.Rule{Statuses: []gateway.StatusRule{{Status: 409, Action: gateway.Uncertain}}})
		gw.assertStatus(gw.post("/pay", "order-0002", "{}", "Status", "409"), 409, "")
		log.assertCount(t, 1, "a key is uncertain")
		log.assertCount(t, 0, "409=fail")
	})
}

func TestCorrelation_FromTheRequestID(t *testing.T) {
	const request, correlation = "X-Request-Id", "X-Correlation-Id"
	keyIn := func(header string) gateway.Rule {
		return gateway.Rule{Keys: []gateway.KeySource{{Kind: "header", Name: header}}}
	}

	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		for name, c := range map[string]struct {
			rule        gateway.Rule
			caller      string // the namespace's rule
			headers     []string
			stored      string
			want, shown string // the id, or "" for a new one; what the service sees, if not the id
		}{
			"request id":   {headers: []string{request, "nginx-1"}, want: "nginx-1"},
			"both":         {headers: []string{request, "nginx-1", correlation, "mine-1"}, want: "mine-1"},
			"one is bad":   {headers: []string{request, "nginx-1", correlation, "é"}, want: "nginx-1"},
			"too long":     {headers: []string{request, strings.Repeat("nginx", 60)}},
			"the key":      {rule: keyIn("x-request-id"), headers: []string{request, "order-0001"}},
			"also the key": {rule: keyIn(correlation), headers: []string{request, "nginx-1", correlation, "order-0001"}, want: "nginx-1", shown: "order-0001"},
			"the caller": {
				rule: gateway.Rule{TrustedProxies: loopbackNetworks}, caller: "header:x-request-id",
				headers: []string{request, "nginx-alice"}, stored: idem.StoredKey("order-0001", "nginx-alice"),
			},
		} {
			seen := make(chan string, 1)
			tc := startCluster(t)
			tc.setPolicy(t, "default", `{"caller":"`+c.caller+`"}`)
			gw, _ := guard(tc, func(_ http.ResponseWriter, r *http.Request) { seen <- r.Header.Get(correlation) }, c.rule)

			id := gw.assertStatus(gw.post("/pay", "order-0001", "{}", c.headers...), 200, "").header.Get(correlation)
			if c.want != "" && id != c.want || c.want == "" && (id == "" || strings.Contains(id, "nginx") || id == "order-0001") {
				t.Errorf("%s: correlation id = %q, want %q (empty means a new one)", name, id, c.want)
			}

			if c.stored == "" {
				c.stored = "order-0001"
			}
			if c.shown == "" {
				c.shown = id
			}
			if shown, rec := nodetest.Receive(t, seen), gw.getRecord(t, c.stored); shown != c.shown || rec.CorrelationID != id {
				t.Errorf("%s: correlation ids: caller %q, service %q, record %q; want service %q and record %q",
					name, id, shown, rec.CorrelationID, c.shown, id)
			}
		}
	})
}

// A new correlation id must not stand in for a missing key, or each retry would run.
func TestCorrelation_IsNeverTheKey(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		gw, _ := guard(startCluster(t), shop.serveReceipt, gateway.Rule{Keys: []gateway.KeySource{{Kind: "header", Name: "X-Correlation-Id"}}})
		gw.assertStatus(gw.post("/pay", "", "{}"), 400, "idempotency_key_missing")
		shop.assertRuns(t, 0)
	})
}
