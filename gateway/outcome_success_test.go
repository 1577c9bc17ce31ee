package gateway_test

import (
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/gateway"
)

const (
	paidBody     = `{"type":"order"}`
	declinedBody = `{"type":"cart","declined":true}`
	unknownBody  = `{"type":"cart","error":"card 4242 timed out"}`
)

func newRuleWithSuccessAndSoftFail() gateway.Rule {
	return gateway.Rule{
		Success:  []gateway.Match{{Pointer: "/paid", Value: "true"}, {Pointer: "/type", Value: `"order"`}},
		SoftFail: []gateway.Match{{Pointer: "/declined", Value: "true"}},
	}
}

// fixedResponseService is a service that always responds in one way, and counts its runs.
type fixedResponseService struct {
	status int
	body   string
	header http.Header
	runs   atomic.Int64
}

func (s *fixedResponseService) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	s.runs.Add(1)
	for name, lines := range s.header {
		w.Header()[name] = lines
	}
	w.WriteHeader(s.status)
	_, _ = io.WriteString(w, s.body)
}

func (s *fixedResponseService) assertRuns(t *testing.T, want int64) {
	t.Helper()
	if got := s.runs.Load(); got != want {
		t.Errorf("the service ran %d times, want %d", got, want)
	}
}

func TestSuccess_BodyMatchDecidesTheOutcome(t *testing.T) {
	var compressed strings.Builder
	zip := gzip.NewWriter(&compressed)
	_, _ = io.WriteString(zip, paidBody)
	zip.Close()
	padded := func(size int) string { return `{"pad":"` + strings.Repeat("x", size) + `","type":"order"}` }
	grpc := func(status string) http.Header {
		return http.Header{"Content-Type": {"application/grpc-web"}, "Grpc-Status": {status}}
	}
	withStatus := func(status int, a gateway.Action) func(*gateway.Rule) {
		return func(r *gateway.Rule) { r.Statuses = []gateway.StatusRule{{Status: status, Action: a}} }
	}
	withoutSoftFail := func(r *gateway.Rule) { r.SoftFail = nil }

	cases := map[string]struct {
		status       int
		body         string
		header       http.Header
		change       func(*gateway.Rule)
		want, reason string
	}{
		"success":                 {status: 200, body: paidBody, want: "committed"},
		"another entry":           {status: 201, body: `{ "paid": true }`, want: "committed"},
		"compressed":              {status: 200, body: compressed.String(), header: http.Header{"Content-Encoding": {"gzip"}}, want: "committed"},
		"too large to record":     {status: 200, body: padded(300 << 10), change: withoutSoftFail, want: "committed"},
		"success with a rule":     {status: 202, body: paidBody, change: withStatus(202, gateway.Uncertain), want: "uncertain"},
		"soft failure":            {status: 200, body: declinedBody, want: "released"},
		"soft failure that fails": {status: 200, body: declinedBody, change: func(r *gateway.Rule) { r.SoftFailAction = gateway.Fail }, want: "failed"},
		"both":                    {status: 200, body: `{"type":"order","declined":true}`, want: "uncertain", reason: "matched both"},
		"neither":                 {status: 200, body: unknownBody, want: "uncertain", reason: "matched neither"},
		"neither, no soft-fail":   {status: 200, body: declinedBody, change: withoutSoftFail, want: "uncertain", reason: "matched neither"},
		"neither, 2xx=commit":     {status: 200, body: unknownBody, change: withStatus(2, gateway.Commit), want: "uncertain", reason: "matched neither"},
		"a page":                  {status: 200, body: "<p>Thank you</p>", want: "uncertain", reason: "not JSON"},
		"no body":                 {status: 204, want: "uncertain", reason: "not JSON"},
		"text after the JSON":     {status: 200, body: paidBody + "Fatal error", want: "uncertain", reason: "not JSON"},
		"a member twice":          {status: 200, body: `{"declined":true,"declined":false}`, want: "uncertain", reason: "not JSON"},
		"too large to match":      {status: 200, body: padded(1 << 20), want: "uncertain", reason: "over 1 MiB"},
		"an unknown encoding": {
			status: 200, body: paidBody, header: http.Header{"Content-Encoding": {"br"}},
			want: "uncertain", reason: "cannot be decompressed",
		},
		"an unknown encoding, and nothing to match": {
			status: 200, body: paidBody, header: http.Header{"Content-Encoding": {"br"}},
			change: func(r *gateway.Rule) { r.Success, r.SoftFail = nil, nil }, want: "committed",
		},
		"a redirect":               {status: 303, body: paidBody, want: "uncertain", reason: "redirect"},
		"a redirect with a rule":   {status: 303, change: withStatus(303, gateway.Commit), want: "committed"},
		"a redirect for the slash": {status: 308, header: http.Header{"Location": {"/pay/"}}, want: "released"},
		"a gRPC success":           {status: 200, header: grpc("0"), want: "uncertain", reason: "gRPC"},
		"a gRPC refusal":           {status: 200, header: grpc("16"), want: "uncertain", reason: "401 without a sign"},
		"a 4xx":                    {status: 422, body: paidBody, want: "failed"},
		"a 4xx that is declined":   {status: 422, body: declinedBody, want: "failed"},
		"a 4xx with a rule":        {status: 422, change: withStatus(422, gateway.Release), want: "released"},
	}
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		for name, c := range cases {
			t.Run(name, func(t *testing.T) {
				shop, rule := &fixedResponseService{status: c.status, body: c.body, header: c.header}, newRuleWithSuccessAndSoftFail()
				if c.change != nil {
					c.change(&rule)
				}
				gw, _ := guard(startCluster(t), shop.ServeHTTP, rule)

				if first := gw.assertStatusAndCode(gw.post("/pay", "order-0001", "{}"), c.status, ""); string(first.body) != c.body {
					t.Errorf("the caller got %.100q, want the shop's response", first.body)
				}
				gw.assertKeyStatus(t, "order-0001", c.want)
				if c.reason != "" {
					gw.assertDoubtReason("order-0001", c.reason)
				}

				gw.post("/pay", "order-0001", "{}")
				if c.want == "released" {
					shop.assertRuns(t, 2)
				} else {
					shop.assertRuns(t, 1)
				}
			})
		}
	})
}

func TestSuccess_BodyMatchIsOverriddenBySetAction(t *testing.T) {
	t.Parallel()
	for action, want := range map[gateway.Action]string{gateway.Commit: "committed", gateway.Release: "released"} {
		gw := startMiddleware(t, func(w http.ResponseWriter, r *http.Request) {
			gateway.SetAction(r.Context(), action)
			fmt.Fprint(w, unknownBody)
		}, newRuleWithSuccessAndSoftFail())
		gw.assertStatusAndCode(gw.post("/pay", "order-0001", "{}"), 200, "")
		gw.assertKeyStatus(t, "order-0001", want)
	}
}

func TestSuccess_IsRefusedWithSettingsThatReleaseAKey(t *testing.T) {
	t.Parallel()
	gw := newTestGateway(t)
	for _, c := range []struct {
		setting string
		rule    gateway.Rule
	}{
		{"probe", gateway.Rule{Probe: &gateway.Probe{URL: "http://" + unusedAddress(t) + "/orders/{key}"}}},
		{"redrive-for", gateway.Rule{Path: "/pay", RedriveFor: time.Hour}},
		{"a status rule", gateway.Rule{Statuses: []gateway.StatusRule{{Status: 202, Action: gateway.Release}}}},
		{"a status rule", gateway.Rule{Statuses: []gateway.StatusRule{{Status: 2, Action: gateway.Release}}}},
	} {
		if err := gw.guard.SetRules([]gateway.Rule{c.rule}); err != nil {
			t.Errorf("%s alone is refused: %v", c.setting, err)
		}
		c.rule.Success = newRuleWithSuccessAndSoftFail().Success
		if err := gw.guard.SetRules([]gateway.Rule{c.rule}); !strings.Contains(fmt.Sprint(err), "success: "+c.setting) {
			t.Errorf("success beside %s: error = %v, want one that names both", c.setting, err)
		}
	}
}

func TestSuccess_RouteRefusesRequestsIfOnLeaseExpiryIsRerun(t *testing.T) {
	const remedy = "onced ns set default --on-lease-expiry uncertain"
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		shop := &fixedResponseService{status: 200, body: unknownBody}
		gw, log := guard(startCluster(t), shop.ServeHTTP, newRuleWithSuccessAndSoftFail())
		gw.assertStatusAndCode(gw.post("/pay", "order-0001", "{}"), 200, "") // the guard caches the policy

		gw.setPolicy(t, "default", `{"onLeaseExpiry":"rerun"}`)
		gw.withLock(func() { gw.clockOffset = time.Hour })
		gw.assertStatusAndCode(gw.post("/pay", "order-0001", "{}"), 409, "idempotency_uncertain")
		refused := gw.assertStatusAndCode(gw.post("/pay", "order-0002", "{}"), 503, "idempotency_unavailable")
		if !strings.Contains(string(refused.body), "onLeaseExpiry: rerun") {
			t.Errorf("the refusal does not name the policy: %s", refused.body)
		}
		log.assertTimesLogged(t, 1, remedy)
		gw.assertStatusAndCode(gw.post("/pay", "order-0002", "{}"), 503, "idempotency_unavailable") // a released key is no takeover
		shop.assertRuns(t, 1)

		err := gw.guard.Check(contextWithTimeout(t))
		if unfit, ok := errors.AsType[*gateway.PolicyError](err); !ok || unfit.Command != remedy {
			t.Errorf("Check = %v, want a PolicyError with %s", err, remedy)
		}

		gw.setPolicy(t, "default", `{"onLeaseExpiry":"uncertain"}`)
		gw.assertStatusAndCode(gw.post("/pay", "order-0002", `{"amount":2}`), 200, "")
		shop.assertRuns(t, 2)
	})
}

func TestSuccess_RouteLeavesATakenOverKeyUncertain(t *testing.T) {
	t.Parallel()
	shop, tc := &fixedResponseService{status: 500}, startCluster(t)
	tc.setPolicy(t, "default", `{"onLeaseExpiry":"rerun"}`)
	before, _ := middlewareStarter(t)(tc, shop.ServeHTTP, gateway.Rule{})
	after, _ := middlewareStarter(t)(tc, shop.ServeHTTP, newRuleWithSuccessAndSoftFail())
	before.assertStatusAndCode(before.post("/pay", "order-0001", "{}"), 500, "")

	tc.withLock(func() { tc.clockOffset = time.Hour })
	after.assertStatusAndCode(after.post("/pay", "order-0001", "{}"), 409, "idempotency_uncertain")
	after.assertDoubtReason("order-0001", "an earlier one may have taken effect")

	tc.setPolicy(t, "default", `{"onLeaseExpiry":"uncertain"}`)
	after.assertStatusAndCode(after.post("/pay", "order-0001", "{}"), 409, "idempotency_uncertain")
	shop.assertRuns(t, 1)
}

func TestSuccess_IsEvaluatedInObserveMode(t *testing.T) {
	t.Parallel()
	echo := func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if r.Header.Get("Accept-Encoding") == "br" {
			w.Header().Set("Content-Encoding", "br")
		}
		_, _ = w.Write(body)
	}
	rule := newRuleWithSuccessAndSoftFail()
	rule.Mode, rule.Upstream = gateway.Observe, parseURLOrFail(t, startQuietServer(t, echo))
	gw, log := newTestGateway(t), &capturedLog{}
	var err error
	gw.guard, err = gateway.New(gateway.Config{
		Client: gw.newClient(t), Rules: []gateway.Rule{rule}, Observe: func(e gateway.Event) { gw.events <- e },
		Logger: slog.New(slog.NewTextHandler(log, nil)),
	})
	if err != nil {
		t.Fatal("the rule is refused:", err)
	}
	gw.startServerAndClient(gw.guard.Proxy())

	for body, want := range map[string]string{paidBody: "committed", declinedBody: "released", unknownBody: "uncertain"} {
		gw.assertStatusAndCode(gw.post("/pay", "order-"+want, body, "Accept-Encoding", "br"), 200, "")
		if got := gw.nextObserveModeOutcome(t); got != want {
			t.Errorf("%s would be %s, want %s", body, got, want)
		}
	}
	if err := gw.guard.Wait(contextWithTimeout(t)); err != nil {
		t.Fatal("the observations do not end:", err)
	}
	log.assertTimesLogged(t, 1, "matched neither")
}
