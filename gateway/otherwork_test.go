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

// order is a request as a list of choices.
type order [6]int

var orderChoices = [len(order{})][]string{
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

func (o order) send(f *front, key string, status int) got {
	part := func(i int) string { return orderChoices[i][o[i]] }
	headers := []string{"Content-Type", part(3), "Status", strconv.Itoa(status)}
	if part(4) != "" {
		headers = append(headers, "X-Tenant", part(4))
	}
	return f.send(part(0), part(1)+part(2), key, part(5), headers...)
}

// asked responds with the status in the header Status.
func (c *till) asked(w http.ResponseWriter, r *http.Request) {
	status, _ := strconv.Atoi(cmp.Or(r.Header.Get("Status"), "200"))
	w.WriteHeader(status)
	c.ring(w, r)
}

// Two different requests with one key: the second gets 422, unless the guard has warned that it
// does not compare what differs. The first one's retry is always recognised.
func TestOtherWorkNeverPassesInSilence(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	bothGuards(t, func(t *testing.T, guard guarding) {
		r := rand.New(rand.NewPCG(67, 2))
		for _, rule := range []gateway.Rule{
			{},
			{Ignore: []gateway.Pattern{"/sentAt"}, FormerIgnore: []gateway.Pattern{"/trace"}, FormerOperations: []string{"old"}},
			{Operation: "orders"},
		} {
			var shop till
			rule.Path, rule.RedriveFor = "/orders/*", time.Hour
			f, log := guard(newCluster(t), shop.asked, rule)
			log.has(t, min(1, len(rule.Operation)), "an operation covers several paths")

			for i := range 54 {
				var first order
				for part := range first {
					first[part] = r.IntN(len(orderChoices[part]))
				}
				second, part := first, i/3%len(first)
				choices := len(orderChoices[part])
				second[part] = (first[part] + 1 + r.IntN(choices-1)) % choices

				key, status := fmt.Sprintf("pair-%04d", i), []int{200, 429, 500}[i%3] // committed, released, redrivable
				shop.runs.Store(0)
				f.is(first.send(f, key, status), status, "")
				if status == 500 {
					eventually(t, "the doubt is recorded", func() bool { return f.record(t, key).Status == "uncertain" })
				}

				f.set(func() { f.ahead += time.Second })
				if warned := rule.Operation != "" && part < 2; !warned {
					f.is(second.send(f, key, 200), 422, "idempotency_key_conflict")
					shop.ran(t, 1)
				}
				f.is(first.send(f, key, 200), 200, "")
				shop.ran(t, int64(min(2, 1+i%3)))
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
		f, log := newCluster(t).logging(t, c.rules...)
		if err := f.guard.SetRules(c.rules); err != nil {
			t.Fatal(err)
		}
		log.has(t, min(1, len(c.covers))*len(c.rules), "an operation covers "+c.covers)
	}
}

// The warning's remedy keeps the earlier records, and compares the path of new ones.
func TestOperation_CanBeRemoved(t *testing.T) {
	bothGuards(t, func(t *testing.T, guard guarding) {
		var shop till
		before, _ := guard(newCluster(t), shop.ring, gateway.Rule{Operation: "capture"})
		first := before.is(before.post("/orders/1", "cart-0001", "{}"), 200, "")
		f, log := guard(before.cluster, shop.ring, gateway.Rule{FormerOperations: []string{"capture"}})
		f.same(first, f.post("/orders/1", "cart-0001", "{}"))
		f.is(f.post("/orders/1", "cart-0002", "{}"), 200, "")
		f.is(f.post("/orders/2", "cart-0002", "{}"), 422, "idempotency_key_conflict")
		shop.ran(t, 2)
		log.has(t, 0, "level=")
	})
}

func TestIgnore_SaysThatItNeedsJSON(t *testing.T) {
	bothGuards(t, func(t *testing.T, guard guarding) {
		var shop till
		rule := gateway.Rule{Keys: []gateway.KeySource{{Kind: "body", Name: "/id"}}, Ignore: []gateway.Pattern{"/at"}}
		form := []string{"Content-Type", "application/x-www-form-urlencoded"}
		f, log := guard(newCluster(t), shop.ring, rule)
		f.is(f.post("/pay", "", `{"id":1,"cents":1}`), 200, "")
		f.is(f.post("/pay", "", `{"id":1,"cents":2}`), 422, "idempotency_key_conflict")
		f.is(f.post("/pay", "", "id=2&at=1", form...), 200, "")
		log.has(t, 0, "ignore")
		for range 2 {
			f.is(f.post("/pay", "", "id=2&at=2", form...), 422, "idempotency_key_conflict")
		}
		log.has(t, 1, "ignore applies only")

		rule.Webhook, rule.Ignore = &gateway.Webhook{Preset: "webhook"}, nil
		f, log = guard(newCluster(t), shop.ring, rule)
		f.is(f.post("/hook", "", "id=2&at=1", form...), 200, "")
		f.is(f.post("/hook", "", "id=2&at=2", form...), 503, notAcknowledged)
		log.has(t, 1, "let the sender post JSON")
		log.has(t, 0, "list those fields in ignore")
	})
}

func TestAnyWebhook_PendingEventGets503(t *testing.T) {
	bothGuards(t, func(t *testing.T, guard guarding) {
		var f *front
		during := make(chan got, 1)
		f, _ = guard(newCluster(t), func(w http.ResponseWriter, _ *http.Request) {
			during <- f.send("POST", "/hook", "", adyenCopy)
		}, adyenRule())
		f.is(f.post("/hook", "", adyenGenuine), 200, "")
		if g := f.is(nodetest.Receive(t, during), 503, "idempotency_in_flight"); g.header.Get("Retry-After") == "" {
			t.Error("the 503 for an event in flight has no Retry-After")
		}
	})
}

func TestBareStatus_WarnsOnce(t *testing.T) {
	bothGuards(t, func(t *testing.T, guard guarding) {
		var shop till
		f, log := guard(newCluster(t), shop.asked, gateway.Rule{Statuses: []gateway.StatusRule{
			{Status: 403, Action: gateway.Release},
			{Status: 401, Action: gateway.Uncertain},
		}})
		for i, status := range []int{429, 429, 403, 401} {
			f.is(f.post("/pay", fmt.Sprintf("order-%04d", i), "{}", "Status", strconv.Itoa(status)), status, "")
		}
		log.has(t, 1, "so the key is released")
		log.has(t, 1, "429=uncertain")
		eventually(t, "the 401 makes its key uncertain", func() bool {
			return f.record(t, "order-0003").Status == "uncertain"
		})
	})
}

func TestBareStatus_NoWarningAfterSetAction(t *testing.T) {
	t.Parallel()
	f, log := asMiddleware(t)(newCluster(t), func(w http.ResponseWriter, r *http.Request) {
		gateway.SetAction(r.Context(), gateway.Release)
		w.WriteHeader(429)
	}, gateway.Rule{})
	f.is(f.post("/pay", "order-0001", "{}"), 429, "")
	log.has(t, 0, "level=")
}

func TestForwardedScheme_WarnsOnce(t *testing.T) {
	t.Parallel()
	var shop till
	f, log := asProxy(t)(newCluster(t), shop.ring, gateway.Rule{})
	f.is(f.post("/pay", "order-0001", "{}", "X-Forwarded-Proto", "http", "X-Forwarded-For", "192.0.2.1"), 200, "")
	log.has(t, 0, "level=")
	f.is(f.send("GET", "/", "", "", "X-Forwarded-Proto", "https"), 200, "")
	f.is(f.post("/pay", "order-0002", "{}", "X-Forwarded-Proto", "https"), 200, "")
	log.has(t, 1, "header=X-Forwarded-Proto from=127.0.0.1")
	log.has(t, 1, "add it to trusted-proxies")

	f, log = asProxy(t)(newCluster(t), shop.ring, gateway.Rule{TrustedProxies: loopback})
	f.is(f.post("/pay", "order-0001", "{}", "X-Forwarded-Proto", "https"), 200, "")
	log.has(t, 0, "level=")
}
