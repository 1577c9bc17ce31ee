package gateway_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
)

const notAcknowledged = "webhook_not_acknowledged"

func (f *front) deliverAt(target, id string, headers ...string) got {
	body := hookEvent(id, "")
	return f.post(target, "", body, append(signedBy("stripe", id, body, 0), headers...)...)
}

func TestWebhookQuery_AnotherEndpoint(t *testing.T) {
	bothGuards(t, func(t *testing.T, guard guarding) {
		for _, operation := range []string{"", strings.Repeat("o", 128)} {
			var shop till
			rule := hookRule("stripe")
			rule.IgnoreQuery, rule.Operation = []string{"token"}, operation
			f, log := guard(newCluster(t), shop.echo, rule)
			f.is(f.deliverAt("/hook?token=1", "evt_plain"), 202, "")
			f.is(f.deliverAt("/hook?v=new&a=b+c", "evt_query"), 202, "")
			if rec := f.record(t, "evt_plain"); operation == "" && rec.Operation != "POST /hook" {
				t.Errorf("recorded operation with only an ignored parameter = %q, want POST /hook", rec.Operation)
			}
			for _, acknowledged := range []int{202, 200} { // before and after the ttl
				f.is(f.deliverAt("/hook", "evt_plain"), acknowledged, "")
				f.is(f.deliverAt("/hook/?a=b%20c&token=2&v=new", "evt_query"), acknowledged, "")
				f.is(f.deliverAt("/hook?v=new", "evt_plain"), 503, notAcknowledged)
				f.is(f.deliverAt("/hook", "evt_query"), 503, notAcknowledged)
				f.is(f.deliverAt("/hook?v=old&a=b+c", "evt_query"), 503, notAcknowledged)
				f.set(func() { f.ahead += 48 * time.Hour })
			}
			shop.ran(t, 2)
			log.has(t, 6, "ignore-query")
		}
	})
}

func TestWebhookQuery_ReleasedKeyRunsForAnyQuery(t *testing.T) {
	bothGuards(t, func(t *testing.T, guard guarding) {
		var shop till
		rule := hookRule("stripe")
		rule.RedriveFor = time.Hour
		f, _ := guard(newCluster(t), shop.echo, rule)
		before, _ := guard(f.cluster, shop.echo, gateway.Rule{Keys: []gateway.KeySource{{Kind: "body", Name: "/id"}}})
		for id, c := range map[string]struct {
			by          *front
			first, then string
		}{"evt_00001": {f, "/hook", "/hook?v=2"}, "evt_00002": {f, "/hook?v=1", "/hook"}, "evt_00003": {before, "/hook?v=1", "/hook?v=2"}} {
			f.is(c.by.deliverAt(c.first, id, "Status", "429"), 429, "")
			first := f.is(f.deliverAt(c.then, id), 202, "")
			f.same(first, f.deliverAt(c.then, id))
			f.is(f.deliverAt(c.first, id), 503, notAcknowledged)
		}
		shop.ran(t, 6)

		const id = "evt_uncertain"
		f.is(f.deliverAt("/hook", id, "Status", "500"), 500, "")
		f.set(func() { f.ahead += time.Minute })
		f.is(f.deliverAt("/hook?v=2", id), 503, notAcknowledged) // no redrive
		shop.ran(t, 7)
		_, err := f.client(t).Resolve(t.Context(), client.ResolveRequest{
			Key: id, Token: f.record(t, id).Token,
			Verdict: "not_applied", AllAttempts: true, Actor: "ann", Reason: "looked",
		})
		if err != nil {
			t.Fatal(err)
		}
		f.is(f.deliverAt("/hook?v=2", id), 202, "")
		shop.ran(t, 8)
	})
}

// The log's remedy must also reach the events that were recorded before it was applied.
func TestWebhookQuery_IgnoredLater(t *testing.T) {
	bothGuards(t, func(t *testing.T, guard guarding) {
		var shop till
		rule := hookRule("stripe")
		rule.RedriveFor, rule.IgnoreQuery = time.Hour, []string{"try"}
		before, _ := guard(newCluster(t), shop.echo, rule)
		rule.IgnoreQuery = []string{"unused", "token", "try"}
		f, _ := guard(before.cluster, shop.echo, rule)
		const first, again = "/hook?v=1&token=a&try=1", "/hook/?v=1&token=a&try=2"
		f.is(before.deliverAt(first, "evt_committed"), 202, "")
		f.is(before.deliverAt(first, "evt_uncertain", "Status", "500"), 500, "")
		f.is(before.deliverAt(first, "evt_released", "Status", "429"), 429, "")
		f.set(func() { f.ahead += time.Minute })
		for _, id := range []string{"evt_committed", "evt_uncertain", "evt_released"} {
			effect := f.record(t, id).EffectID
			f.is(f.deliverAt(again, id), 202, "")
			f.is(f.deliverAt(again, id), 202, "")
			f.is(f.deliverAt("/hook?v=2&token=a", id), 503, notAcknowledged)
			if got := f.record(t, id).EffectID; got != effect || got == "" {
				t.Errorf("%s: the effect id was %q and is now %q, want it set and unchanged", id, effect, got)
			}
		}
		f.set(func() { f.ahead += 48 * time.Hour })
		f.is(f.deliverAt(again, "evt_committed"), 200, "")
		shop.ran(t, 5)
	})
}

func TestWebhookQuery_LogNamesTheWayOut(t *testing.T) {
	bothGuards(t, func(t *testing.T, guard guarding) {
		var shop till
		f, log := guard(newCluster(t), shop.echo, hookRule("stripe"))
		f.is(f.deliverAt("/hook", "evt_committed"), 202, "") // 0.1.0 stores any query like this
		f.is(f.deliverAt("/hook", "evt_uncertain", "Status", "500", "X-Correlation-Id", "first-try"), 500, "")
		for _, id := range []string{"evt_committed", "evt_uncertain"} {
			f.is(f.deliverAt("/hook?token=a", id), 503, notAcknowledged)
		}
		log.has(t, 2, "by a guard of 0.1.0")
		log.has(t, 2, "import the ids")
		log.has(t, 1, "after not_applied")
		log.has(t, 1, "status=uncertain recordCorrelation=first-try")
	})
}

func TestWebhookQuery_RouteOfItsOwn(t *testing.T) {
	t.Parallel()
	var shop till
	n, second := newCluster(t), hookRule("stripe")
	second.Query, second.Namespace = "version=new", "second"
	n.policy(t, "second", "{}")
	wide := gateway.Rule{Query: "version=new", Methods: []string{"*"}, Namespace: "second"}
	f, _ := n.logging(t, hookRule("stripe"), second, gateway.Rule{Path: "/pay", Methods: []string{"*"}}, wide)
	f.serve(f.guard.Middleware(http.HandlerFunc(shop.echo)))
	for _, target := range []string{"/hook", "/hook?version=n%65w"} {
		f.same(f.deliverAt(target, "evt_00001"), f.deliverAt(target, "evt_00001"))
	}
	shop.ran(t, 2)
	f.is(f.post("/pay?version=new", "order-0001", ""), 202, "")
	f.want(t, "order-0001", "committed") // a query takes no request from a narrower path

	for want, rules := range map[string][]gateway.Rule{
		"another rule has it": {second, second},
		"one parameter":       {{Query: "a=1&b=2"}},
		"with its value":      {{Query: "version"}},
		"ignore-query":        {{Webhook: second.Webhook, IgnoreQuery: []string{"token=1"}}},
		"give each its own":   {hookRule("stripe"), {Path: "/hook", Query: "a=1", Webhook: second.Webhook}},
	} {
		if err := f.guard.SetRules(rules); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("SetRules = %v, want an error with %q", err, want)
		}
	}
}
