package gateway_test

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/gateway"
)

// B53: the same key with another method, path, query, content type or body is a
// conflict, and shows nothing of the first request. B54: JSON that is only written
// differently is the same.
func TestB53_B54_OtherRequestConflictsButEqualJSONReplays(t *testing.T) {
	t.Parallel()
	upstream, runs := startStatusEchoUpstream(t)
	gw := startProxy(t, upstream, gateway.Rule{})
	gw.assertStatusAndCode(gw.post("/a?status=200&x=1", "order-0001", `{"a":1,"b":[1,2]}`), 200, "")

	for name, resp := range map[string]testResponse{
		"method":       gw.send("PUT", "/a?status=200&x=1", "order-0001", `{"a":1,"b":[1,2]}`),
		"path":         gw.post("/b?status=200&x=1", "order-0001", `{"a":1,"b":[1,2]}`),
		"query":        gw.post("/a?status=200&x=2", "order-0001", `{"a":1,"b":[1,2]}`),
		"query order":  gw.post("/a?x=1&status=200", "order-0001", `{"a":1,"b":[1,2]}`),
		"content type": gw.post("/a?status=200&x=1", "order-0001", `{"a":1,"b":[1,2]}`, "Content-Type", "application/json; charset=utf-8"),
		"body":         gw.post("/a?status=200&x=1", "order-0001", `{"a":1,"b":[2,1]}`),
		"no body":      gw.post("/a?status=200&x=1", "order-0001", ""),
		"big number":   gw.post("/a?status=200&x=1", "order-0001", `{"a":9007199254740993,"b":[1,2]}`),
	} {
		if resp.status != 422 || resp.code != "idempotency_key_conflict" || strings.Contains(string(resp.body), "run") {
			t.Errorf("same key, other request (%s): %d %s, want 422 idempotency_key_conflict without the first response",
				name, resp.status, resp.body)
		}
	}

	for _, body := range []string{`{"b":[1,2],"a":1}`, ` { "a" : 1.0, "b":[1,2] } `} {
		resp := gw.assertStatusAndCode(gw.post("/a?status=200&x=1", "order-0001", body), 200, "")
		if resp.header.Get("Idempotent-Replayed") != "true" {
			t.Errorf("a retry with the equivalent JSON %s was not replayed", body)
		}
	}

	// Other bodies are compared byte for byte.
	gw.assertStatusAndCode(gw.post("/a?status=200", "order-0002", "a=1&b=2", "Content-Type", "application/x-www-form-urlencoded"), 200, "")
	gw.assertStatusAndCode(gw.post("/a?status=200", "order-0002", "b=2&a=1",
		"Content-Type", "application/x-www-form-urlencoded"), 422, "idempotency_key_conflict")
	if n := runs.Load(); n != 2 {
		t.Errorf("the service ran %d times for two keys, want 2", n)
	}
	if rec := gw.getRecord(t, "order-0001"); rec.Operation != "POST /a" {
		t.Errorf("recorded operation = %q, want POST /a", rec.Operation)
	}

	long := "/" + strings.Repeat("x", 200)
	gw.assertStatusAndCode(gw.post(long+"?status=200", "order-0003", ""), 200, "")
	gw.assertStatusAndCode(gw.post(long+"y?status=200", "order-0003", ""), 422, "idempotency_key_conflict")
}

// A request for another account is a different request. So is one for another
// host, if the service sees the host.
func TestSameKeyForAnotherAccountOrHostConflicts(t *testing.T) {
	t.Parallel()
	b, at := startBankService(t)
	gw := b.startProxy(t, at, nil, gateway.Rule{})
	gw.assertStatusAndCode(gw.post("/pay", "order-0001", "{}", "X-User-Id", "alice", "Stripe-Account", "acct_1"), 200, "")
	gw.assertStatusAndCode(gw.post("/pay", "order-0001", "{}", "X-User-Id", "alice", "Stripe-Account", "acct_2"),
		422, "idempotency_key_conflict")
	gw.assertStatusAndCode(gw.post("/pay", "order-0001", "{}", "X-User-Id", "alice"), 422, "idempotency_key_conflict")

	w := startMiddleware(t, b.ServeHTTP, gateway.Rule{})
	to := func(host string) testResponse {
		req, _ := http.NewRequest("POST", w.server.URL+"/pay", nil)
		req.Host = host
		req.Header.Set("Idempotency-Key", "order-0002")
		req.Header.Set("X-User-Id", "alice")
		return w.doRequest(req)
	}
	w.assertStatusAndCode(to("shop-a.example"), 200, "")
	w.assertStatusAndCode(to("Shop-A.example"), 200, "")
	w.assertStatusAndCode(to("shop-b.example"), 422, "idempotency_key_conflict")
}

// Clients use a new multipart boundary for each try.
func TestMultipartRetryWithANewBoundaryIsReplayed(t *testing.T) {
	t.Parallel()
	upstream := startQuietServer(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"receipt":1}`) })
	gw := new(bankService).startProxy(t, upstream, nil, gateway.Rule{})
	send := func(boundary, file string) testResponse {
		body := fmt.Sprintf("--%[1]s\r\nContent-Disposition: form-data; name=f; filename=f\r\n\r\n%[2]s\r\n--%[1]s--\r\n", boundary, file)
		return gw.post("/pay", "order-0001", body, "Content-Type", "multipart/form-data; boundary="+boundary)
	}
	first := gw.assertStatusAndCode(send("one", "a file"), 200, "")
	gw.assertReplayed(first, send("another", "a file"))
	gw.assertRefusedWithoutLeak(send("one", "b file"), 422, "idempotency_key_conflict")
	gw.assertRefusedWithoutLeak(send("one", "one"), 422, "idempotency_key_conflict")
}

func TestOperation_EquivalentPathSpellingsAreReplayed(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		gw, _ := guard(startCluster(t), shop.serveReceipt, gateway.Rule{})
		long := "/" + strings.Repeat("x", 200)

		for i, c := range []struct {
			first, again string
			same         bool
		}{
			{"/pay", "/pay/", true},
			{"/p%61y/", "/pa%79", true},
			{"/a%2fb", "/a%2Fb", true},
			{long + "a", long + "%61/", true},
			{"/a%2Fb", "/a/b", false},
			{"/a%2Fb", "/a%252Fb", false},
			{"/pay", "/Pay", false},
			{"/pay", "/pay/?x", false},
			{long + "/b", long + "%2Fb", false},
		} {
			key := fmt.Sprint("order-000", i)
			first, again := gw.post(c.first, key, ""), gw.post(c.again, key, "")
			if c.same {
				gw.assertReplayed(first, again)
			} else {
				gw.assertStatusAndCode(again, 422, "idempotency_key_conflict")
			}
			gw.assertStatusAndCode(gw.send("PUT", c.first, key, ""), 422, "idempotency_key_conflict")
			shop.assertRuns(t, int64(i+1))
		}
	})
}

func parseIgnorePatterns(t *testing.T, list ...string) (out []gateway.Pattern) {
	t.Helper()
	for _, s := range list {
		var p gateway.Pattern
		if err := p.UnmarshalText([]byte(s)); err != nil {
			t.Fatal(err)
		}
		out = append(out, p)
	}
	return out
}

// A retry may differ in what the rule ignores. Any other difference makes a different
// request.
func TestIgnore_RetryMayDifferOnlyInIgnoredFields(t *testing.T) {
	t.Parallel()
	upstream, runs := startStatusEchoUpstream(t)
	gw := startProxy(t, upstream,
		gateway.Rule{Ignore: parseIgnorePatterns(t, "/sentAt", "/trace/*", "/lines/*/seen", "/a~1b", "/tags/0")})
	const first = `{"amount":1,"sentAt":"12:00","trace":{"span":1},` +
		`"lines":[{"sku":"x","seen":1},{"sku":"y","seen":2}],"a/b":1,"tags":["t","u"],"deep":{"sentAt":1}}`
	gw.assertStatusAndCode(gw.post("/x?status=201", "order-0001", first), 201, "")

	for _, same := range []string{
		`{"amount":1,"trace":{},"lines":[{"sku":"x"},{"sku":"y"}],"tags":["v","u"],"deep":{"sentAt":1}}`,
		`{"sentAt":{"at":[1,2]},"amount":1.0,"trace":{"x":1,"y":{"z":2}},` +
			`"lines":[{"seen":null,"sku":"x"},{"sku":"y"}],"a/b":[],"tags":[1,"u"],"deep":{"sentAt":1}}`,
	} {
		if resp := gw.assertStatusAndCode(gw.post("/x?status=201", "order-0001", same), 201, ""); resp.header.Get("Idempotent-Replayed") != "true" {
			t.Errorf("a retry that differs only in ignored fields was not replayed: %s", same)
		}
	}

	for _, other := range []string{
		strings.Replace(first, `"amount":1`, `"amount":2`, 1),
		strings.Replace(first, `"sku":"y"`, `"sku":"z"`, 1),
		strings.Replace(first, `"deep":{"sentAt":1}`, `"deep":{"sentAt":2}`, 1),
		strings.Replace(first, `["t","u"]`, `["t","w"]`, 1),
		strings.Replace(first, `"trace":{"span":1}`, `"trace":1`, 1),
	} {
		gw.assertStatusAndCode(gw.post("/x?status=201", "order-0001", other), 422, "idempotency_key_conflict")
	}
	if runs.Load() != 1 {
		t.Errorf("the service ran %d times, want once", runs.Load())
	}

	var p gateway.Pattern
	if err := p.UnmarshalText([]byte("sentAt")); err == nil {
		t.Error("a JSON pointer without its leading slash is accepted")
	}
}

// requestVariant is a request as a list of choices.
type requestVariant [6]int

func (v requestVariant) send(gw *testGateway, key string, status int) testResponse {
	part := func(i int) string { return requestPartChoices[i][v[i]] }
	headers := []string{"Content-Type", part(3), "Status", strconv.Itoa(status)}
	if part(4) != "" {
		headers = append(headers, "X-Tenant", part(4))
	}
	return gw.send(part(0), part(1)+part(2), key, part(5), headers...)
}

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

// Two different requests with one key: the second gets 422. The first one's retry is always recognised.
func TestKeyReuseForAnotherRequestConflicts(t *testing.T) {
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
			log.assertTimesLogged(t, 0, "an operation covers")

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
				gw.assertStatusAndCode(first.send(gw, key, status), status, "")
				if status == 500 {
					waitUntil(t, "the doubt is recorded", func() bool {
						return gw.getRecord(t, key).Status == "uncertain"
					})
				}

				gw.withLock(func() { gw.clockOffset += time.Second })
				gw.assertStatusAndCode(second.send(gw, key, 200), 422, "idempotency_key_conflict")
				shop.assertRuns(t, 1)
				gw.assertStatusAndCode(first.send(gw, key, 200), 200, "")
				shop.assertRuns(t, int64(min(2, 1+i%3)))
			}
		}
	})
}
