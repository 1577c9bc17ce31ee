package gateway_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// probedService is a service that knows what happened to its orders. Its responses can be cut off.
type probedService struct {
	mu             sync.Mutex // guards all below
	orders         map[string]int
	probeURLs      []string      // the URLs of the probes
	orderArrived   atomic.Bool   // an order has arrived
	unblocked      chan struct{} // orders that were started take effect when it is closed
	unblockOrders  func()        // closes it
	respondToProbe func(w http.ResponseWriter, times int)
}

func startProbedService(t testing.TB) (*probedService, string) {
	s := &probedService{orders: map[string]int{}, unblocked: make(chan struct{}), respondToProbe: writeProbeVerdict}
	s.unblockOrders = sync.OnceFunc(func() { close(s.unblocked) })
	url := startQuietServer(t, s.serveProbeOrAbortedOrder)
	t.Cleanup(s.unblockOrders)
	return s, url
}

func writeProbeVerdict(w http.ResponseWriter, times int) {
	if times == 0 {
		fmt.Fprint(w, `{"verdict":"unknown"}`)
		return
	}
	fmt.Fprintf(w, `{"verdict":"committed","response":{"status":201,"headers":{"Location":"/orders/7"},`+
		`"body":{"id":7,"token":"tok_1","times":%d}}}`, times)
}

func writeVerdictOr404(w http.ResponseWriter, times int) {
	if times == 0 {
		w.WriteHeader(http.StatusNotFound)
	}
	writeProbeVerdict(w, times)
}

func (s *probedService) serveProbeOrAbortedOrder(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodGet {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.probeURLs = append(s.probeURLs, r.URL.RequestURI())
		s.respondToProbe(w, s.orders[r.PathValue("key")+strings.TrimPrefix(r.URL.Path, "/orders/by-key/")])
		return
	}
	s.orderArrived.Store(true)
	<-s.unblocked
	s.mu.Lock()
	s.orders[r.Header.Get("Idempotency-Key")]++
	s.mu.Unlock()
	panic(http.ErrAbortHandler)
}

// assertTimesOrderPlaced checks how often an order was placed.
func (s *probedService) assertTimesOrderPlaced(t testing.TB, key string, times int) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.orders[key] != times {
		t.Errorf("%s was placed %d times, want %d", key, s.orders[key], times)
	}
}

func (s *probedService) probeCount() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.probeURLs)
}

// startProber runs Guard.Probe until the test ends or the returned function is called.
func (gw *testGateway) startProber() context.CancelFunc {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		gw.guard.Probe(ctx)
	}()
	stop := func() { cancel(); nodetest.Receive(gw.t, done) }
	gw.t.Cleanup(stop)
	waitUntil(gw.t, "the prober has begun", gw.guard.IsProbing)
	return stop
}

func newRuleWithProbe(url string) gateway.Rule {
	return gateway.Rule{Probe: &gateway.Probe{URL: url}}
}

// The response is cut off, but the service knows the outcome. The sender of the request
// and everybody who repeats it get the outcome that the service returns, and the order
// is placed once.
func TestProbe_RecoversTheOutcomeOfATruncatedResponse(t *testing.T) {
	t.Parallel()
	s, url := startProbedService(t)
	s.unblockOrders()
	gw := startProxy(t, url, newRuleWithProbe("/orders/by-key/{key}"))
	gw.startProber()
	for range 2 {
		resp := gw.assertStatusAndCode(gw.post("/orders", "order-0001", "{}"), 201, "")
		if string(resp.body) != `{"id":7,"token":"tok_1","times":1}` || resp.header.Get("Location") != "/orders/7" {
			t.Errorf("response after the probe = %v %s, want the body and Location that the service reported",
				resp.header, resp.body)
		}
	}
	s.assertTimesOrderPlaced(t, "order-0001", 1)
	rec := gw.getRecord(t, "order-0001")
	if r := rec.Resolution; r == nil || r.Actor != "gateway, probe of /*" || r.Reason != "the service answered 200 OK" || r.UncertainSince == "" {
		t.Errorf("resolution = %+v, want the probe as actor, its status as reason, and UncertainSince", r)
	}
}

// A service is asked about a key while the request has not taken effect yet, so it does
// not know the key. Releasing the key then would place the order twice.
func TestProbe_DoesNotReleaseARequestThatStillRuns(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	rule := newRuleWithProbe("/orders/by-key/{key}")
	rule.Probe.Statuses = []client.StatusVerdict{{Status: 404, Verdict: "not_applied"}}
	rule.Probe.FinalAfter = 10 * time.Minute

	var s *probedService
	var gw *testGateway
	var url string
	var done func()
	for rule.Timeout = range nodetest.GrowingTimeouts(50 * time.Millisecond) {
		s, url = startProbedService(t)
		s.respondToProbe = writeVerdictOr404
		gw = startProxy(t, url, rule)
		gw.startProber()
		done = gw.guard.ExpectTimeout(gateway.SetRealVerdictTimeout)
		if resp := gw.post("/orders", "order-0001", "{}"); s.orderArrived.Load() {
			gw.assertStatusAndCode(resp, 504, "idempotency_uncertain")
			break
		}
	}

	gw.withLock(func() { gw.clockOffset = 24 * time.Hour }) // the lease ended long ago, but the clocks of the nodes do not decide how long ago
	before := s.probeCount()
	resp := gw.assertStatusAndCode(gw.post("/orders", "order-0001", "{}"), 409, "idempotency_uncertain")
	if resp.header.Get("Retry-After") == "" || resp.header.Get("Stripe-Should-Retry") != "true" {
		t.Errorf("a retry of a key that is being probed gets the headers %v, want Retry-After and Stripe-Should-Retry: true",
			resp.header)
	}
	waitUntil(t, "the service is probed again", func() bool { return s.probeCount() > before })

	done()
	s.unblockOrders()
	gw.assertStatusAndCode(gw.post("/orders", "order-0001", "{}"), 201, "")
	s.assertTimesOrderPlaced(t, "order-0001", 1)
}

// While the service is being asked, the key is released and another customer's request
// runs with it. The first customer does not get that outcome.
func TestProbe_NeverReturnsAnotherCallersOutcome(t *testing.T) {
	t.Parallel()
	s, url := startProbedService(t)
	s.unblockOrders()
	gw := startProxy(t, url, newRuleWithProbe("/orders/by-key/{key}"))
	c := gw.newClient(t)
	s.respondToProbe = func(w http.ResponseWriter, _ int) {
		rec := gw.getRecord(t, "order-0001")
		if _, err := c.Release(t.Context(), client.ReleaseRequest{Key: rec.Key, Token: rec.Token, Unbound: true}); err != nil {
			t.Error(err)
		}
		out, err := client.Do(t.Context(), c, client.Call{Key: rec.Key, CredentialHash: "bob"},
			func(context.Context, client.Attempt) (string, error) { return "of bob", nil })
		if err != nil || out.Replayed {
			t.Errorf("bob's call on the released key = %+v, %v; want a new run", out, err)
		}
		writeProbeVerdict(w, 0)
	}
	gw.startProber()
	if resp := gw.post("/orders", "order-0001", "{}", "Authorization", "Bearer alice"); resp.status != 502 || strings.Contains(string(resp.body), "bob") {
		t.Errorf("alice's response = %d %s, want 502 and nothing of bob's outcome", resp.status, resp.body)
	}
}

// If the key would change the path of the probe, the service cannot be asked. The
// caller does not have to wait, and gets no Retry-After.
func TestProbe_IsSkippedForAKeyThatWouldChangeItsPath(t *testing.T) {
	t.Parallel()
	s, url := startProbedService(t)
	s.unblockOrders()
	gw := startProxy(t, url, newRuleWithProbe("/orders/by-key/{key}"))
	gw.startProber()
	gw.assertStatusAndCode(gw.post("/orders", `"../admin"`, "{}"), 502, "idempotency_uncertain")
	if resp := gw.assertStatusAndCode(gw.post("/orders", `"../admin"`, "{}"), 409, "idempotency_uncertain"); resp.header.Get("Retry-After") != "" {
		t.Errorf("a retry of a key that cannot be probed gets the headers %v, want no Retry-After", resp.header)
	}
}

// The service is down, and the proxy in front of it responds 404 to everything,
// including probes of orders that were placed. To believe that would place them
// twice.
func TestProbe_Distrusts404WhileTheServiceIsDown(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	s, url := startProbedService(t)
	s.unblockOrders()
	rule := newRuleWithProbe("/orders/by-key/{key}")
	rule.Probe.Statuses = []client.StatusVerdict{{Status: 404, Verdict: "not_applied"}}
	rule.Probe.FinalAfter = 50 * time.Millisecond
	gw := startProxy(t, url, rule)
	gw.startProber()
	gw.assertStatusAndCode(gw.post("/orders", "order-0000", "{}"), 201, "") // the service is known to know this order

	say := func(say func(http.ResponseWriter, int)) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.respondToProbe = say
	}
	say(func(w http.ResponseWriter, _ int) { http.Error(w, "404 page not found", http.StatusNotFound) })
	done := gw.guard.ExpectTimeout(gateway.SetRealVerdictTimeout)
	gw.assertStatusAndCode(gw.post("/orders", "order-0001", "{}"), 502, "idempotency_uncertain")
	done()
	gw.withLock(func() { gw.clockOffset = time.Minute }) // its lease has ended
	before := s.probeCount()
	waitUntil(t, "the service is probed again", func() bool {
		return s.probeCount() > before+1 || gw.getRecord(t, "order-0001").Status != "uncertain"
	})

	say(writeProbeVerdict)
	gw.assertStatusAndCode(gw.post("/orders", "order-0001", "{}"), 201, "")
	s.assertTimesOrderPlaced(t, "order-0001", 1)
}

// The service responds to probes with a search: it returns 200 if it finds nothing, or
// ignores the key. So an order that was never placed would count as placed.
func TestProbe_DistrustsAServiceThatConfirmsAnyKey(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	s, url := startProbedService(t)
	s.unblockOrders()
	rule := newRuleWithProbe("/orders?key={key}&of={caller}")
	rule.Probe.Statuses = []client.StatusVerdict{{Status: 200, Verdict: "committed"}}
	rule.Caller, rule.TrustedProxies = parseCallerRule(t, "header:X-User-Id"), loopbackNetworks
	s.respondToProbe = func(w http.ResponseWriter, _ int) { fmt.Fprint(w, `{"orders":[]}`) }
	gw := startProxy(t, url, rule)
	gw.startProber()
	gw.guard.ExpectTimeout(gateway.SetRealVerdictTimeout)
	gw.assertStatusAndCode(gw.post("/orders", "order-0001", "{}", "X-User-Id", "alice&bob"), 502, "idempotency_uncertain")
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, q := range s.probeURLs {
		if !strings.HasSuffix(q, "&of=alice%26bob") {
			t.Errorf("probe URL = %s, want the escaped caller alice&bob at its end", q)
		}
	}
}

// The service finds orders, and the route guards refunds, too. So the service not
// knowing a refund proves nothing. Nor does the response of another service at the same
// address.
func TestProbe_Trusts404OnlyForOperationsFoundBefore(t *testing.T) {
	t.Parallel()
	s, url := startProbedService(t)
	s.unblockOrders()
	s.respondToProbe = writeVerdictOr404
	rule := newRuleWithProbe("/orders/by-key/{key}")
	rule.Probe.Statuses = []client.StatusVerdict{{Status: 404, Verdict: "not_applied"}}
	rule.Probe.FinalAfter = 10 * time.Millisecond
	gw := startProxy(t, url, rule)
	gw.startProber()
	gw.assertStatusAndCode(gw.post("/orders/7/lines", "order-0000", "{}"), 201, "")

	gw.withLock(func() { gw.clockOffset = time.Minute })
	c := gw.newClient(t)
	for key, operation := range map[string]string{"refund-0001": "POST /orders/8/refund", "line-0001": "POST /orders/9/lines"} {
		res, err := c.Reserve(t.Context(), client.ReserveRequest{
			Key: key, Operation: operation, Lease: time.Millisecond, Probe: url + "/orders/by-key/" + key,
		})
		if err == nil {
			_, err = c.Doubt(t.Context(), client.DoubtRequest{Key: key, Token: res.Claim.Token})
		}
		if err != nil {
			t.Fatal(err)
		}
	}

	waitUntil(t, "the probe releases the order line that never arrived", func() bool {
		return gw.getRecord(t, "line-0001").Status == "released"
	})
	waitUntil(t, "the refund is probed twice", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return strings.Count(strings.Join(s.probeURLs, " "), "refund-0001") > 1
	})
	gw.assertKeyStatus(t, "refund-0001", "uncertain")
}

// Once no request can be in progress any more, a key that the service does not know is
// released.
func TestProbe_ReleasesARequestThatNeverArrived(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	s, url := startProbedService(t)
	s.respondToProbe = writeVerdictOr404
	rule := newRuleWithProbe("/orders/by-key/{key}")
	rule.Probe.Statuses = []client.StatusVerdict{{Status: 404, Verdict: "not_applied"}}
	rule.Probe.FinalAfter = 50 * time.Millisecond
	rule.Timeout = 50 * time.Millisecond
	gw := startProxy(t, url, rule)
	gw.startProber()
	s.orders["order-0000"] = 1
	gw.assertStatusAndCode(gw.postUntilSent("/orders", "order-0000", "{}"), 201, "") // the service is known to know this order
	gw.guard.ExpectTimeout(gateway.SetRealVerdictTimeout)
	gw.assertStatusAndCode(gw.postUntilSent("/orders", "order-0001", "{}"), 504, "idempotency_uncertain")
	gw.withLock(func() { gw.clockOffset = time.Minute }) // its lease has ended
	waitUntil(t, "the probe releases the key", func() bool { return gw.getRecord(t, "order-0001").Status == "released" })
}

// A gateway was killed and could not report a doubt. Others find its key when the lease
// has ended. Then it does not count that the service does not know the key, however
// long ago the request was. It does count if the service will refuse the key from now
// on.
func TestProbe_ResolvesTheKeysOfAKilledGateway(t *testing.T) {
	t.Parallel()
	s, url := startProbedService(t)
	rule := newRuleWithProbe("/orders/by-key/{key}")
	rule.Probe.Statuses = []client.StatusVerdict{{Status: 404, Verdict: "not_applied"}}
	rule.Probe.FinalAfter = time.Second
	s.respondToProbe = writeVerdictOr404
	gw := startProxy(t, url, rule)

	for key, at := range map[string]string{
		"order-0001": url + "/orders/by-key/order-0001", "order-0002": url + "/orders/by-key/order-0002",
		"order-0003": "", "order-0004": "http://127.0.0.1:1/orders/by-key/order-0004", "order-0005": url + "/admin/refund?all=order-0005",
	} {
		if _, err := gw.newClient(t).Reserve(t.Context(), client.ReserveRequest{Key: key, Probe: at}); err != nil {
			t.Fatal(err)
		}
	}
	s.orders["order-0001"] = 1
	gw.withLock(func() { gw.clockOffset = 24 * time.Hour })

	stop := gw.startProber()
	waitUntil(t, "the key of the killed gateway is settled", func() bool {
		return gw.getRecord(t, "order-0001").Status == "committed"
	})
	waitUntil(t, "the key that the service does not know is probed", func() bool { return s.probeCount() > 4 })
	gw.assertKeyStatus(t, "order-0002", "uncertain")

	stop() // this gateway is killed as well
	s.mu.Lock()
	s.respondToProbe = func(w http.ResponseWriter, _ int) { fmt.Fprint(w, `{"verdict":"not_applied","final":true}`) }
	s.mu.Unlock()
	rule.Upstream = parseURLOrFail(t, url)
	gw.newGatewayOnSameCluster(rule).startProber()
	waitUntil(t, "the key that the service refuses is released", func() bool {
		return gw.getRecord(t, "order-0002").Status == "released"
	})

	for _, key := range []string{"order-0003", "order-0004", "order-0005"} {
		gw.assertKeyStatus(t, key, "uncertain")
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	for _, q := range s.probeURLs {
		if !strings.HasPrefix(q, "/orders/by-key/") {
			t.Errorf("the gateway probed %s, a URL from a record that does not match the route's probe", q)
		}
	}
}

// Nothing that callers send has a special meaning in the probe's URL, or can change
// where it goes.
func TestProbe_URLEscapesKeyAndCaller(t *testing.T) {
	t.Parallel()
	s, url := startProbedService(t)
	s.unblockOrders()
	for _, c := range []struct{ probe, key, caller, want string }{
		{"/orders/{key}", "order-0001", "", "/orders/order-0001"},
		{"/orders/{key}?of={caller}", "order-0001", "a&b=c", "/orders/order-0001?of=a%26b%3Dc"},
		{"/orders?key={key}&of={caller}", "a/../b c+{caller}", "ü", "/orders?key=a%2F..%2Fb%20c%2B%7Bcaller%7D&of=%C3%BC"},
		{"/orders/{key}", "../admin", "", ""},
		{"/orders/{key}/state", "..", "", ""},
		{"/orders/{key}", strings.Repeat("&", 255), "", "/orders/" + strings.Repeat("%26", 255)},
	} {
		rule := newRuleWithProbe(c.probe)
		headers := []string{}
		if c.caller != "" {
			rule.Caller, rule.TrustedProxies = parseCallerRule(t, "header:X-User-Id"), loopbackNetworks
			headers = []string{"X-User-Id", c.caller}
		}
		gw := startProxy(t, url, rule)
		gw.assertStatusAndCode(gw.post("/orders", `"`+c.key+`"`, "{}", headers...), 502, "idempotency_uncertain")

		if c.want != "" {
			c.want = url + c.want
		}
		list, err := gw.newClient(t).List(t.Context(), client.ListRequest{})
		if err != nil || len(list.Records) != 1 {
			t.Fatalf("List = %v, %v; want one record", list, err)
		}
		if rec := gw.getRecord(t, list.Records[0].Key); rec.Probe != c.want {
			t.Errorf("probe %s with the key %q of the caller %q: recorded URL = %q, want %q",
				c.probe, c.key, c.caller, rec.Probe, c.want)
		}
	}
}

// One service takes long to respond to each probe. The keys of another service do not
// wait for it.
func TestProbe_HangingServiceDelaysNoOtherService(t *testing.T) {
	t.Parallel()
	s, url := startProbedService(t)
	s.unblockOrders()
	gone, asked := make(chan struct{}), make(chan struct{}, 1000)
	var gaveUp atomic.Bool
	silent := startQuietServer(t, func(_ http.ResponseWriter, r *http.Request) {
		asked <- struct{}{}
		select {
		case <-gone:
		case <-r.Context().Done():
			gaveUp.Store(true)
		}
	})
	t.Cleanup(func() { close(gone) })

	slow, quick := newRuleWithProbe("/by-key/{key}"), newRuleWithProbe("/orders/by-key/{key}")
	slow.Path, slow.Upstream = "/slow", parseURLOrFail(t, silent)
	quick.Path, quick.Upstream = "/orders", parseURLOrFail(t, url)
	gw := newTestGateway(t, slow, quick)
	gw.startServerAndClient(gw.guard.Proxy())

	for i := range 100 {
		key := fmt.Sprintf("slow-%04d", i)
		if _, err := gw.newClient(t).Reserve(t.Context(), client.ReserveRequest{Key: key, Probe: silent + "/by-key/" + key}); err != nil {
			t.Fatal(err)
		}
	}
	gw.withLock(func() { gw.clockOffset = time.Hour })

	gw.startProber()
	for range 8 {
		nodetest.Receive(t, asked)
	}

	gw.assertStatusAndCode(gw.post("/orders", "order-0001", "{}"), 201, "")
	if gaveUp.Load() {
		t.Error("the order waited until a probe of the silent service had timed out")
	}
}

// A route misinterprets the responses of its service, and is corrected while the service
// is being asked. The response is then interpreted again.
func TestProbe_ResponseIsJudgedByTheLatestRules(t *testing.T) {
	t.Parallel()
	s, url := startProbedService(t)
	s.unblockOrders()
	rule := newRuleWithProbe("/orders/by-key/{key}")
	rule.Upstream = parseURLOrFail(t, url)
	fixed := rule
	rule.Probe = &gateway.Probe{URL: rule.Probe.URL, Statuses: []client.StatusVerdict{{Status: 200, Verdict: "committed"}}}
	gw := newTestGateway(t, rule)
	gw.startServerAndClient(gw.guard.Proxy())
	s.respondToProbe = func(w http.ResponseWriter, times int) {
		if times == 0 {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		if err := gw.guard.SetRules([]gateway.Rule{fixed}); err != nil {
			t.Error(err)
		}
		fmt.Fprint(w, `{"state":"under way"}`)
	}
	gw.startProber()
	gw.assertStatusAndCode(gw.post("/orders", "order-0001", "{}"), 502, "idempotency_uncertain")
	gw.assertKeyStatus(t, "order-0001", "uncertain")
}

// After a long outage there are more uncertain keys than can be asked about, and the
// oldest will never be settled. A new caller still gets its response.
func TestProbe_BacklogOfOldKeysStarvesNoNewCaller(t *testing.T) {
	if nodetest.ShortOrLong(true, false) { // the long run has 11,000 keys, and needs the cores for itself
		t.Parallel()
	}
	s, _ := startProbedService(t)
	s.unblockOrders()
	var asking atomic.Bool
	url := startQuietServer(t, func(w http.ResponseWriter, r *http.Request) {
		if !strings.Contains(r.URL.Path, "/old-") {
			s.serveProbeOrAbortedOrder(w, r)
			return
		}
		asking.Store(true)
		<-r.Context().Done() // a key that queued behind these would wait for half an hour
	})
	gw := startProxy(t, url, newRuleWithProbe("/orders/by-key/{key}"))

	c := gw.newClient(t)
	batches := nodetest.ShortOrLong(3, 11)
	for from := range batches {
		ops := make([]client.BatchOperation, client.MaxBatch)
		for i := range ops {
			key := fmt.Sprintf("old-%02d-%03d", from, i)
			ops[i] = client.ReserveRequest{Key: key, Probe: url + "/orders/by-key/" + key}
		}
		if _, err := c.Batch(contextWithTimeout(t), ops...); err != nil {
			t.Fatal(err)
		}
	}
	gw.withLock(func() { gw.clockOffset = time.Hour })

	gw.startProber()
	waitUntil(t, "old keys are probed", asking.Load)
	if err := gw.guard.ScanForUncertainKeys(contextWithTimeout(t)); err != nil { // finds all old keys
		t.Fatal(err)
	}

	waitUntil(t, "a new caller gets the outcome from its probe", func() bool {
		return gw.post("/orders", "order-0001", "{}").status == 201
	})
	s.assertTimesOrderPlaced(t, "order-0001", 1)
}

// Probes that cannot work are refused with the reason.
func TestProbe_InvalidSettingsAreRefused(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		probe gateway.Probe
		says  string
	}{
		{gateway.Probe{URL: "/orders"}, "{key}"},
		{gateway.Probe{URL: "/orders/{id}/{key}"}, "only {key} and {caller}"},
		{gateway.Probe{URL: "http://elsewhere/{key}"}, "a path of the upstream"},
		{gateway.Probe{URL: "@elsewhere/{key}"}, "a path of the upstream"},
		{gateway.Probe{URL: "/{key}", Statuses: []client.StatusVerdict{{Status: 404, Verdict: "not_applied"}}}, "probe-final-after"},
		{gateway.Probe{URL: "/{key}", Statuses: []client.StatusVerdict{{Status: 500, Verdict: "failed"}}}, "500"},
	} {
		tc := startCluster(t)
		_, err := gateway.New(gateway.Config{
			Client: tc.newClient(t),
			Rules:  []gateway.Rule{{Upstream: parseURLOrFail(t, "http://shop"), Probe: &c.probe}},
		})
		if err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("New with the probe %s = %v, want an error with %q", c.probe.URL, err, c.says)
		}
	}

	for says, rules := range map[string][]gateway.Rule{
		"key-mode": {{KeyMode: "/mode", Probe: &gateway.Probe{URL: "http://shop/{key}"}}},
		"/ or &":   {{Probe: &gateway.Probe{URL: "http://shop/{caller}-{key}"}}},
		"the same URL": {
			{Path: "/a", Probe: &gateway.Probe{URL: "http://shop/{key}", FinalAfter: time.Second}},
			{Path: "/b", Probe: &gateway.Probe{URL: "http://shop/of-{key}"}},
		},
		"": {
			{Path: "/a", Probe: &gateway.Probe{URL: "http://shop/a/{key}", FinalAfter: time.Second}},
			{Path: "/b", Probe: &gateway.Probe{URL: "http://shop/b/{key}"}},
		},
	} {
		_, err := gateway.New(gateway.Config{Client: startCluster(t).newClient(t), Rules: rules})
		if (err == nil) != (says == "") || err != nil && !strings.Contains(err.Error(), says) {
			t.Errorf("New with probing rules = %v, want an error with %q (empty means none)", err, says)
		}
	}

	for _, c := range []struct{ policy, probe, says string }{
		{`{"onExpired":"rerun"}`, "/{key}", "on-expired"},
		{`{"caller":"whoami:/me#/id"}`, "/{key}", "identifies callers"},
		{`{"caller":"header:X-Api-Key"}`, "/{key}?of={caller}", "X-Api-Key"},
		{`{"caller":"none"}`, "/{key}?of={caller}", "does not identify callers"},
		{`{"caller":"whoami:/me#/id"}`, "/{key}?of={caller}", ""},
	} {
		gw := startProxy(t, "http://127.0.0.1:1", newRuleWithProbe(c.probe))
		gw.setPolicy(t, "default", c.policy)
		err := gw.guard.Check(t.Context())
		if (err != nil || c.says != "") && (err == nil || c.says == "" || !strings.Contains(err.Error(), c.says)) {
			t.Errorf("Check of the policy %s with the probe %s = %v, want an error with %q (empty means none)",
				c.policy, c.probe, err, c.says)
		}
	}
}

func TestProbe_URLIsOmittedIfTheKeyMakesItTooLong(t *testing.T) {
	t.Parallel()
	s, url := startProbedService(t)
	s.unblockOrders()
	gw := startProxy(t, url, newRuleWithProbe("/orders/by-key/{key}?padding="+strings.Repeat("x", idem.MaxProbeLength-200)))
	for key, hasURL := range map[string]bool{"order-0001": true, strings.Repeat("k", 200): false} {
		gw.assertStatusAndCode(gw.post("/orders", key, "{}"), 502, "idempotency_uncertain")
		if rec := gw.getRecord(t, key); (rec.Probe != "") != hasURL {
			t.Errorf("a key of %d characters has a probe URL of %d, want one only for the short key", len(key), len(rec.Probe))
		}
		s.assertTimesOrderPlaced(t, key, 1)
	}
}
