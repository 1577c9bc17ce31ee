package gateway_test

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
)

// serveBareStatus responds with the status in the header Status, and with the header line in Sign.
func (s *countingService) serveBareStatus(w http.ResponseWriter, r *http.Request) {
	for line := range strings.SplitSeq(r.Header.Get("Sign"), ";") {
		if name, value, ok := strings.Cut(line, ":"); ok {
			w.Header()[name] = []string{value}
		}
	}
	status, _ := strconv.Atoi(r.Header.Get("Status"))
	w.WriteHeader(status)
	s.serveReceipt(w, r)
}

func bearerJWT(payload string) string {
	return "Bearer e30." + base64.RawURLEncoding.EncodeToString([]byte(payload)) + ".c2ln"
}

func TestRefusal_ReleasesOnlyWithASign(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		gw, _ := guard(startCluster(t), shop.serveBareStatus, gateway.Rule{})
		expired := bearerJWT(`{"exp":1700000000}`)
		for i, c := range []struct {
			status              int
			sign, authorization string
			want                string
		}{
			{401, "", "", "uncertain"},
			{403, "", "", "uncertain"},
			{407, "", "", "uncertain"},
			{425, "", "", "uncertain"},
			{429, "", "", "uncertain"},
			{401, "Www-Authenticate:Bearer", "", "released"},
			{403, "WWW-Authenticate:Bearer", "", "released"},
			{407, "Proxy-Authenticate:Basic", "", "released"},
			{425, "Retry-After:0", "", "released"},
			{429, "retry-after:1", "", "released"},
			{401, "Www-Authenticate: ", "", "uncertain"},
			{401, "Retry-After:1", "", "uncertain"},
			{407, "Www-Authenticate:Bearer", "", "uncertain"},
			{429, "Www-Authenticate:Bearer", "", "uncertain"},
			{429, "Retry-After:1;Idempotent-Replayed:true", "", "uncertain"},
			{503, "Retry-After:1", "", "uncertain"},
			{402, "Retry-After:1", expired, "failed"},
			{401, "", expired, "released"},
			{401, "", "bearer" + strings.TrimPrefix(expired, "Bearer"), "released"},
			{401, "", bearerJWT(`{"exp":1700000000.5,"sub":"~~~???"}`), "released"},
			{403, "", expired, "uncertain"},
			{429, "", expired, "uncertain"},
			{401, "", "Basic" + strings.TrimPrefix(expired, "Bearer"), "uncertain"},
			{401, "", expired + ".more", "uncertain"},
			{401, "", "Bearer opaque", "uncertain"},
			{401, "", "Bearer a.b.c", "uncertain"},
			{401, "", strings.Replace(bearerJWT(`{"exp":1234}`), ".c2ln", "!.c2ln", 1), "uncertain"},
			{401, "", bearerJWT(fmt.Sprintf(`{"exp":%d}`, time.Now().Unix()+3600)), "uncertain"},
			{401, "", bearerJWT(`{"exp":"1700000000"}`), "uncertain"},
			{401, "", bearerJWT(`{"exp":null}`), "uncertain"},
			{401, "", bearerJWT(`{"exp":1,"exp":9999999999}`), "uncertain"},
			{401, "", bearerJWT(`{"iat":1700000000}`), "uncertain"},
		} {
			key := fmt.Sprintf("order-%04d", i)
			resp := gw.post("/pay", key, "{}", "Status", strconv.Itoa(c.status), "Sign", c.sign, "Authorization", c.authorization)
			gw.assertStatusAndCode(resp, c.status, "")
			rec := gw.getRecord(t, key)
			unbound := c.status == 401 || c.status == 403 || c.status == 407
			if rec.Status != c.want || rec.Unbound != unbound {
				t.Errorf("after %+v the key is %s, with unbound %t; want unbound %t", c, rec.Status, rec.Unbound, unbound)
			}
		}

		twice, _ := http.NewRequest("POST", gw.server.URL+"/pay", nil)
		twice.Header = http.Header{"Idempotency-Key": {"order-twice"}, "Status": {"401"}, "Authorization": {expired, "Bearer valid"}}
		gw.doRequest(twice)
		gw.assertKeyStatus(t, "order-twice", "uncertain")
	})
}

// The service may have accepted the token, charged, and passed it on to an API that came too late.
func TestRefusal_ATokenThatExpiresDuringTheRequestIsNoSign(t *testing.T) {
	t.Parallel()
	for margin := range nodetest.GrowingTimeouts(50 * time.Millisecond) {
		var expiry time.Time
		var accepted atomic.Bool
		gw := startMiddleware(t, func(w http.ResponseWriter, _ *http.Request) {
			accepted.Store(time.Now().Before(expiry))
			<-time.After(time.Until(expiry) + 2*time.Millisecond)
			w.WriteHeader(401)
		}, gateway.Rule{})
		expiry = time.Now().Add(margin).Truncate(time.Millisecond)
		gw.post("/pay", "order-0001", "", "Authorization", bearerJWT(fmt.Sprintf(`{"exp":%.3f}`, float64(expiry.UnixMilli())/1000)))
		if accepted.Load() {
			gw.assertKeyStatus(t, "order-0001", "uncertain")
			return
		}
	}
}

func TestRefusal_TheHeaderOfAnOuterHandlerIsNoSign(t *testing.T) {
	t.Parallel()
	for _, mode := range []gateway.Mode{gateway.Enforce, gateway.Observe} {
		var shop countingService
		gw := newTestGateway(t, gateway.Rule{Mode: mode})
		guarded := gw.guard.Middleware(http.HandlerFunc(shop.serveBareStatus))
		gw.startServerAndClient(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Retry-After", "60")
			guarded.ServeHTTP(w, r)
		}))
		gw.assertStatusAndCode(gw.post("/pay", "order-0001", "", "Status", "429"), 429, "")
		if ev := nodetest.Receive(t, gw.events); ev.Outcome != "uncertain" && ev.Would != "uncertain" {
			t.Errorf("in mode %v the event is %+v, want the key uncertain", mode, ev)
		}
	}
}

func TestRefusal_ObservesTheChallengeOfA407(t *testing.T) {
	t.Parallel()
	var shop countingService
	gw, _ := proxyStarter(t)(startCluster(t), shop.serveBareStatus, gateway.Rule{Mode: gateway.Observe})
	gw.post("/pay", "order-0001", "", "Status", "407", "Sign", "Proxy-Authenticate:Basic")
	if ev := nodetest.Receive(t, gw.events); ev.Would != "released" {
		t.Errorf("event = %+v, want the key released", ev)
	}
}

func TestBareRefusal_NamesTheHeaderTheLineAndItsPrice(t *testing.T) {
	t.Parallel()
	var shop countingService
	gw, log := proxyStarter(t)(startCluster(t), shop.serveBareStatus, gateway.Rule{Statuses: []gateway.StatusRule{
		{Status: 401, Action: gateway.Release},
		{Status: 425, Action: gateway.Uncertain},
	}})
	gw.post("/pay", "order-replayed", "{}", "Status", "407", "Sign", "Idempotent-Replayed:true")
	log.assertTimesLogged(t, 1, "no header counts with Idempotent-Replayed")
	for i, status := range []int{403, 403, 429, 401, 425, 500} {
		gw.assertStatusAndCode(gw.post("/pay", fmt.Sprint("order-000", i), "{}", "Status", strconv.Itoa(status)), status, "")
	}
	const want = `the service responded with 403 without WWW-Authenticate. To release such keys, send that header, or set status = ["403=release"]. ` +
		"That line runs the work twice if a 403 can follow an effect"
	if got := gw.getRecord(t, "order-0000").DoubtReason; got != want {
		t.Errorf("reason = %q, want %q", got, want)
	}
	gw.assertKeyStatus(t, "order-0003", "released")
	log.assertTimesLogged(t, 3, "That line runs the work twice")
	log.assertTimesLogged(t, 1, "429 without Retry-After")
	log.assertTimesLogged(t, 6, "will not run again until the key is resolved")
}

func TestBareRefusal_GetsNoRetryAfterOnARouteThatRedrives(t *testing.T) {
	t.Parallel()
	var shop countingService
	gw, _ := proxyStarter(t)(startCluster(t), shop.serveBareStatus, gateway.Rule{RedriveFor: time.Hour})
	if resp := gw.post("/pay", "order-0001", "{}", "Status", "429"); resp.status != 429 || resp.header["Retry-After"] != nil {
		t.Errorf("response = %d %v, want the service's 429 as it was", resp.status, resp.header)
	}
	gw.assertKeyStatus(t, "order-0001", "uncertain")
}

// startShopThatRefusesStrangers responds with a bare 401 to requests without credentials, and knows no order.
func startShopThatRefusesStrangers(t *testing.T, tc *testCluster) (gw *testGateway, rule gateway.Rule, questions *atomic.Int64) {
	rule, questions = newRuleWithProbe("/orders/by-key/{key}"), new(atomic.Int64)
	rule.Upstream = parseURLOrFail(t, startQuietServer(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodGet:
			questions.Add(1)
			fmt.Fprint(w, `{"verdict":"not_applied","final":true}`)
		case r.Header.Get("Authorization") == "":
			w.WriteHeader(401)
		default:
			w.WriteHeader(201)
		}
	}))
	gw, _ = tc.upgradeAndNewGatewayWithLog(t, rule)
	gw.startServerAndClient(gw.guard.Proxy())
	gw.startProber()
	return gw, rule, questions
}

func TestBareRefusal_IsNotProbedWhileItsLeaseRuns(t *testing.T) {
	t.Parallel()
	tc := startCluster(t)
	gw, rule, questions := startShopThatRefusesStrangers(t, tc)
	gw.assertStatusAndCode(gw.post("/pay", "order-0001", `{"amount":1}`), 401, "") // a wait for the probe would outlast the lease
	defer gw.guard.ExpectTimeout(gateway.SetRealVerdictTimeout)()

	other := gw.newGatewayOnSameCluster(rule)
	other.startServerAndClient(other.guard.Proxy())
	other.startProber()
	if err := other.guard.ScanForUncertainKeys(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, body := range []string{`{"amount":1}`, `{"amount":7}`} {
		resp := gw.assertStatusAndCode(gw.post("/pay", "order-0001", body, "Authorization", "Bearer owner"), 409, "idempotency_uncertain")
		if seconds, _ := strconv.Atoi(resp.header.Get("Retry-After")); seconds <= 3 {
			t.Errorf("the owner's %s gets Retry-After %q, want the rest of the lease", body, resp.header.Get("Retry-After"))
		}
	}
	if n := questions.Load(); n != 0 {
		t.Errorf("the service got %d questions, want none", n)
	}

	// Another request is told to wait only for a key that not_applied would unbind.
	c := tc.newClient(t)
	res, err := c.Reserve(t.Context(), client.ReserveRequest{Key: "order-0002", Operation: "other", Request: 1})
	if err == nil {
		_, err = c.Doubt(t.Context(), client.DoubtRequest{Key: "order-0002", Token: res.Claim.Token})
	}
	if err != nil {
		t.Fatal(err)
	}
	gw.assertStatusAndCode(gw.post("/pay", "order-0002", "{}"), 422, "idempotency_key_conflict")
}

func TestBareRefusal_AKeyThatIsFreedRightAfterTheConflictRunsForItsOwner(t *testing.T) {
	t.Parallel()
	tc := startCluster(t)
	gw, rule, _ := startShopThatRefusesStrangers(t, tc)
	gw.assertStatusAndCode(gw.post("/pay", "order-0001", `{"amount":1}`), 401, "")

	operator, token := tc.newClient(t), gw.getRecord(t, "order-0001").Token
	resolvesBeforeReads := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/records/order-0001") {
			_, _ = operator.Resolve(r.Context(), client.ResolveRequest{ // a later read finds the key settled
				Key: "order-0001", Token: token, Verdict: "not_applied", Sure: true, Reason: "no trace", Actor: "test",
			})
		}
		tc.server.Config.Handler.ServeHTTP(w, r)
	}))
	t.Cleanup(resolvesBeforeReads.Close)
	other, _ := (&testCluster{Node: tc.Node, server: resolvesBeforeReads}).upgradeAndNewGatewayWithLog(t, rule)
	other.startServerAndClient(other.guard.Proxy())
	other.assertStatusAndCode(other.post("/pay", "order-0001", `{"amount":7}`, "Authorization", "Bearer owner"), 201, "")
}

func TestBareRefusal_AProbeFreesTheKeyForItsOwner(t *testing.T) {
	t.Parallel()
	tc := startCluster(t)
	tc.withLock(func() { tc.clockOffset = -time.Hour })
	gw, _, _ := startShopThatRefusesStrangers(t, tc)
	gw.assertStatusAndCode(gw.post("/pay", "order-0001", `{"amount":1}`), 401, "")
	tc.withLock(func() { tc.clockOffset = 0 }) // the lease has ended
	gw.assertStatusAndCode(gw.post("/pay", "order-0001", `{"amount":7}`, "Authorization", "Bearer owner"), 201, "")
}
