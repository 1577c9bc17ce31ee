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

func newRuleWithSuccess() gateway.Rule {
	return gateway.Rule{
		Success:  []gateway.Match{{Pointer: "/paid", Value: "true"}, {Pointer: "/type", Value: `"order"`}},
		SoftFail: []gateway.Match{{Pointer: "/declined", Value: "true"}},
	}
}

// fixedResponse is a service that always responds in one way, and counts its runs.
type fixedResponse struct {
	status int
	body   string
	header http.Header
	runs   atomic.Int64
}

func (s *fixedResponse) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	s.runs.Add(1)
	for name, lines := range s.header {
		w.Header()[name] = lines
	}
	w.WriteHeader(s.status)
	_, _ = io.WriteString(w, s.body)
}

func (s *fixedResponse) wantRuns(t *testing.T, want int64) {
	t.Helper()
	if got := s.runs.Load(); got != want {
		t.Errorf("the service ran %d times, want %d", got, want)
	}
}

func TestSuccess_DecidesTheKey(t *testing.T) {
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
		"a redirect":               {status: 303, body: paidBody, want: "uncertain", reason: "redirect"},
		"a redirect with a rule":   {status: 303, change: withStatus(303, gateway.Commit), want: "committed"},
		"a redirect for the slash": {status: 308, header: http.Header{"Location": {"/pay/"}}, want: "released"},
		"a gRPC success":           {status: 200, header: grpc("0"), want: "uncertain", reason: "gRPC"},
		"a gRPC refusal":           {status: 200, header: grpc("16"), want: "released"},
		"a 4xx":                    {status: 422, body: paidBody, want: "failed"},
	}
	bothGuards(t, func(t *testing.T, guard guarding) {
		for name, c := range cases {
			t.Run(name, func(t *testing.T) {
				shop, rule := &fixedResponse{status: c.status, body: c.body, header: c.header}, newRuleWithSuccess()
				if c.change != nil {
					c.change(&rule)
				}
				f, _ := guard(newCluster(t), shop.ServeHTTP, rule)

				if first := f.is(f.post("/pay", "order-0001", "{}"), c.status, ""); string(first.body) != c.body {
					t.Errorf("the caller got %.100q, want the shop's response", first.body)
				}
				f.want(t, "order-0001", c.want)
				if c.reason != "" {
					f.reasonHas("order-0001", c.reason)
				}

				f.post("/pay", "order-0001", "{}")
				if c.want == "released" {
					shop.wantRuns(t, 2)
				} else {
					shop.wantRuns(t, 1)
				}
			})
		}
	})
}

func TestSuccess_YieldsToSetAction(t *testing.T) {
	t.Parallel()
	for action, want := range map[gateway.Action]string{gateway.Commit: "committed", gateway.Release: "released"} {
		f := newWrapped(t, func(w http.ResponseWriter, r *http.Request) {
			gateway.SetAction(r.Context(), action)
			fmt.Fprint(w, unknownBody)
		}, newRuleWithSuccess())
		f.is(f.post("/pay", "order-0001", "{}"), 200, "")
		f.want(t, "order-0001", want)
	}
}

func TestSuccess_ExcludesSettingsThatFreeAKey(t *testing.T) {
	t.Parallel()
	f := frontOf(t)
	for _, c := range []struct {
		setting string
		rule    gateway.Rule
	}{
		{"probe", gateway.Rule{Probe: &gateway.Probe{URL: "http://" + unusedAddress(t) + "/orders/{key}"}}},
		{"redrive-for", gateway.Rule{Path: "/pay", RedriveFor: time.Hour}},
		{"a status rule", gateway.Rule{Statuses: []gateway.StatusRule{{Status: 202, Action: gateway.Release}}}},
		{"a status rule", gateway.Rule{Statuses: []gateway.StatusRule{{Status: 2, Action: gateway.Release}}}},
	} {
		if err := f.guard.SetRules([]gateway.Rule{c.rule}); err != nil {
			t.Errorf("%s alone is refused: %v", c.setting, err)
		}
		c.rule.Success = newRuleWithSuccess().Success
		if err := f.guard.SetRules([]gateway.Rule{c.rule}); !strings.Contains(fmt.Sprint(err), "success: "+c.setting) {
			t.Errorf("success beside %s: error = %v, want one that names both", c.setting, err)
		}
	}
}

func TestSuccess_RunsNothingWhileTheNamespaceReruns(t *testing.T) {
	const remedy = "onced ns set default --on-lease-expiry uncertain"
	bothGuards(t, func(t *testing.T, guard guarding) {
		shop := &fixedResponse{status: 200, body: unknownBody}
		f, log := guard(newCluster(t), shop.ServeHTTP, newRuleWithSuccess())
		f.is(f.post("/pay", "order-0001", "{}"), 200, "") // the guard caches the policy

		f.policy(t, "default", `{"onLeaseExpiry":"rerun"}`)
		f.set(func() { f.ahead = time.Hour })
		f.is(f.post("/pay", "order-0001", "{}"), 409, "idempotency_uncertain")
		refused := f.is(f.post("/pay", "order-0002", "{}"), 503, "idempotency_unavailable")
		if !strings.Contains(string(refused.body), "onLeaseExpiry: rerun") {
			t.Errorf("the refusal does not name the policy: %s", refused.body)
		}
		log.has(t, 1, remedy)
		shop.wantRuns(t, 1)

		err := f.guard.Check(within(t))
		if unfit, ok := errors.AsType[*gateway.PolicyError](err); !ok || unfit.Command != remedy {
			t.Errorf("Check = %v, want a PolicyError with %s", err, remedy)
		}

		f.policy(t, "default", `{"onLeaseExpiry":"uncertain"}`)
		f.is(f.post("/pay", "order-0002", `{"amount":2}`), 200, "")
		shop.wantRuns(t, 2)
	})
}

func TestSuccess_DoesNotFreeAKeyThatItHasTakenOver(t *testing.T) {
	t.Parallel()
	shop, n := &fixedResponse{status: 500}, newCluster(t)
	n.policy(t, "default", `{"onLeaseExpiry":"rerun"}`)
	before, _ := asMiddleware(t)(n, shop.ServeHTTP, gateway.Rule{})
	after, _ := asMiddleware(t)(n, shop.ServeHTTP, newRuleWithSuccess())
	before.is(before.post("/pay", "order-0001", "{}"), 500, "")

	n.set(func() { n.ahead = time.Hour })
	after.is(after.post("/pay", "order-0001", "{}"), 409, "idempotency_uncertain")
	after.reasonHas("order-0001", "an earlier one may have taken effect")

	n.policy(t, "default", `{"onLeaseExpiry":"uncertain"}`)
	after.is(after.post("/pay", "order-0001", "{}"), 409, "idempotency_uncertain")
	shop.wantRuns(t, 1)
}

func TestSuccess_IsObserved(t *testing.T) {
	t.Parallel()
	echo := func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if r.Header.Get("Accept-Encoding") == "br" {
			w.Header().Set("Content-Encoding", "br")
		}
		_, _ = w.Write(body)
	}
	rule := newRuleWithSuccess()
	rule.Mode, rule.Upstream = gateway.Observe, parseURL(t, newQuietServer(t, echo))
	f, log := frontOf(t), &logged{}
	var err error
	f.guard, err = gateway.New(gateway.Config{
		Client: f.client(t), Rules: []gateway.Rule{rule}, Observe: func(e gateway.Event) { f.events <- e },
		Logger: slog.New(slog.NewTextHandler(log, nil)),
	})
	if err != nil {
		t.Fatal("the rule is refused:", err)
	}
	f.serve(f.guard.Proxy())

	for body, want := range map[string]string{paidBody: "committed", declinedBody: "released", unknownBody: "uncertain"} {
		f.is(f.post("/pay", "order-"+want, body, "Accept-Encoding", "br"), 200, "")
		if got := f.would(t); got != want {
			t.Errorf("%s would be %s, want %s", body, got, want)
		}
	}
	if err := f.guard.Wait(within(t)); err != nil {
		t.Fatal("the observations do not end:", err)
	}
	log.has(t, 1, "matched neither")
}

func TestSoftFail_MisspeltEntryIsLoggedAndReleasesNothing(t *testing.T) {
	t.Parallel()
	var misspelt gateway.Match
	if err := misspelt.UnmarshalText([]byte("/declined = true")); err != nil {
		t.Fatal("the entry is refused:", err)
	}
	shop := &fixedResponse{status: 200, body: declinedBody}
	f, log := asMiddleware(t)(newCluster(t), shop.ServeHTTP, gateway.Rule{SoftFail: []gateway.Match{misspelt}})
	log.has(t, 1, "write /declined=true")

	f.same(f.post("/pay", "order-0001", "{}"), f.post("/pay", "order-0001", "{}"))
	shop.wantRuns(t, 1)
}
