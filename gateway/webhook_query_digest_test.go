package gateway_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/gateway"
)

const codeNotAcknowledged = "webhook_not_acknowledged"

func (gw *testGateway) deliverWebhookTo(target, id string, headers ...string) testResponse {
	body := webhookEventBody(id, "")
	return gw.post(target, "", body, append(signedWebhookHeaders("stripe", id, body, 0), headers...)...)
}

func TestWebhookQuery_DuplicateWithAnotherQueryIsNotAcknowledged(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		for _, operation := range []string{"", strings.Repeat("o", 128)} {
			var shop countingService
			rule := newWebhookRule("stripe")
			rule.IgnoreQuery, rule.Operation = []string{"token"}, operation
			gw, log := guard(startCluster(t), shop.echoBody, rule)
			gw.assertStatusAndCode(gw.deliverWebhookTo("/hook?token=1", "evt_plain"), 202, "")
			gw.assertStatusAndCode(gw.deliverWebhookTo("/hook?v=new&a=b+c", "evt_query"), 202, "")
			if rec := gw.getRecord(t, "evt_plain"); operation == "" && rec.Operation != "POST /hook" {
				t.Errorf("recorded operation with only an ignored parameter = %q, want POST /hook", rec.Operation)
			}
			for _, acknowledged := range []int{202, 200} { // before and after the ttl
				gw.assertStatusAndCode(gw.deliverWebhookTo("/hook", "evt_plain"), acknowledged, "")
				gw.assertStatusAndCode(gw.deliverWebhookTo("/hook/?a=b%20c&token=2&v=new", "evt_query"), acknowledged, "")
				gw.assertStatusAndCode(gw.deliverWebhookTo("/hook?v=new", "evt_plain"), 503, codeNotAcknowledged)
				gw.assertStatusAndCode(gw.deliverWebhookTo("/hook", "evt_query"), 503, codeNotAcknowledged)
				gw.assertStatusAndCode(gw.deliverWebhookTo("/hook?v=old&a=b+c", "evt_query"), 503, codeNotAcknowledged)
				gw.withLock(func() { gw.clockOffset += 48 * time.Hour })
			}
			shop.assertRuns(t, 2)
			log.assertTimesLogged(t, 6, "ignore-query")
		}
	})
}

func TestWebhookQuery_ReleasedKeyRunsForAnyQuery(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		rule := newWebhookRule("stripe")
		rule.RedriveFor = time.Hour
		gw, _ := guard(startCluster(t), shop.echoBody, rule)
		before, _ := guard(gw.testCluster, shop.echoBody,
			gateway.Rule{Keys: []gateway.KeySource{{Kind: "body", Name: "/id"}}})
		for id, c := range map[string]struct {
			by          *testGateway
			first, then string
		}{"evt_00001": {gw, "/hook", "/hook?v=2"}, "evt_00002": {gw, "/hook?v=1", "/hook"}, "evt_00003": {before, "/hook?v=1", "/hook?v=2"}} {
			gw.assertStatusAndCode(c.by.deliverWebhookTo(c.first, id, "Status", "429"), 429, "")
			first := gw.assertStatusAndCode(gw.deliverWebhookTo(c.then, id), 202, "")
			gw.assertReplayed(first, gw.deliverWebhookTo(c.then, id))
			gw.assertStatusAndCode(gw.deliverWebhookTo(c.first, id), 503, codeNotAcknowledged)
		}
		shop.assertRuns(t, 6)

		const id = "evt_uncertain"
		gw.assertStatusAndCode(gw.deliverWebhookTo("/hook", id, "Status", "500"), 500, "")
		gw.withLock(func() { gw.clockOffset += time.Minute })
		gw.assertStatusAndCode(gw.deliverWebhookTo("/hook?v=2", id), 503, codeNotAcknowledged) // no redrive
		shop.assertRuns(t, 7)
		_, err := gw.newClient(t).Resolve(t.Context(), client.ResolveRequest{
			Key: id, Token: gw.getRecord(t, id).Token,
			Verdict: "not_applied", AllAttempts: true, Actor: "ann", Reason: "looked",
		})
		if err != nil {
			t.Fatal(err)
		}
		gw.assertStatusAndCode(gw.deliverWebhookTo("/hook?v=2", id), 202, "")
		shop.assertRuns(t, 8)
	})
}

// The log's remedy must also reach the events that were recorded before it was applied.
func TestWebhookQuery_NewlyIgnoredParameterMatchesOldRecords(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		rule := newWebhookRule("stripe")
		rule.RedriveFor, rule.IgnoreQuery = time.Hour, []string{"try"}
		before, _ := guard(startCluster(t), shop.echoBody, rule)
		rule.IgnoreQuery = []string{"unused", "token", "try"}
		gw, _ := guard(before.testCluster, shop.echoBody, rule)
		const first, again = "/hook?v=1&token=a&try=1", "/hook/?v=1&token=a&try=2"
		gw.assertStatusAndCode(before.deliverWebhookTo(first, "evt_committed"), 202, "")
		gw.assertStatusAndCode(before.deliverWebhookTo(first, "evt_uncertain", "Status", "500"), 500, "")
		gw.assertStatusAndCode(before.deliverWebhookTo(first, "evt_released", "Status", "429"), 429, "")
		gw.withLock(func() { gw.clockOffset += time.Minute })
		for _, id := range []string{"evt_committed", "evt_uncertain", "evt_released"} {
			effect := gw.getRecord(t, id).EffectID
			gw.assertStatusAndCode(gw.deliverWebhookTo(again, id), 202, "")
			gw.assertStatusAndCode(gw.deliverWebhookTo(again, id), 202, "")
			gw.assertStatusAndCode(gw.deliverWebhookTo("/hook?v=2&token=a", id), 503, codeNotAcknowledged)
			if got := gw.getRecord(t, id).EffectID; got != effect || got == "" {
				t.Errorf("%s: the effect id was %q and is now %q, want it set and unchanged", id, effect, got)
			}
		}
		gw.withLock(func() { gw.clockOffset += 48 * time.Hour })
		gw.assertStatusAndCode(gw.deliverWebhookTo(again, "evt_committed"), 200, "")
		shop.assertRuns(t, 5)
	})
}

func TestWebhookQuery_MismatchWarningNamesTheRemedy(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		gw, log := guard(startCluster(t), shop.echoBody, newWebhookRule("stripe"))
		gw.assertStatusAndCode(gw.deliverWebhookTo("/hook", "evt_committed"), 202, "") // 0.1.0 stores any query like this
		gw.assertStatusAndCode(gw.deliverWebhookTo("/hook", "evt_uncertain", "Status", "500", "X-Correlation-Id", "first-try"), 500, "")
		for _, id := range []string{"evt_committed", "evt_uncertain"} {
			gw.assertStatusAndCode(gw.deliverWebhookTo("/hook?token=a", id), 503, codeNotAcknowledged)
		}
		log.assertTimesLogged(t, 2, "by a guard of 0.1.0")
		log.assertTimesLogged(t, 2, "import the ids")
		log.assertTimesLogged(t, 1, "after not_applied")
		log.assertTimesLogged(t, 1, "status=uncertain recordCorrelation=first-try")
	})
}

func TestWebhookQuery_CanSelectASeparateRoute(t *testing.T) {
	t.Parallel()
	var shop countingService
	tc, second := startCluster(t), newWebhookRule("stripe")
	second.Query, second.Namespace = "version=new", "second"
	tc.setPolicy(t, "second", "{}")
	wide := gateway.Rule{Query: "version=new", Methods: []string{"*"}, Namespace: "second"}
	gw, _ := tc.upgradeAndNewGatewayWithLog(t, newWebhookRule("stripe"), second, gateway.Rule{Path: "/pay", Methods: []string{"*"}}, wide)
	gw.startServerAndClient(gw.guard.Middleware(http.HandlerFunc(shop.echoBody)))
	for _, target := range []string{"/hook", "/hook?version=n%65w"} {
		gw.assertReplayed(gw.deliverWebhookTo(target, "evt_00001"), gw.deliverWebhookTo(target, "evt_00001"))
	}
	shop.assertRuns(t, 2)
	gw.assertStatusAndCode(gw.post("/pay?version=new", "order-0001", ""), 202, "")
	gw.assertKeyStatus(t, "order-0001", "committed") // a query takes no request from a narrower path

	for want, rules := range map[string][]gateway.Rule{
		"another rule has it": {second, second},
		"one parameter":       {{Query: "a=1&b=2"}},
		"with its value":      {{Query: "version"}},
		"ignore-query":        {{Webhook: second.Webhook, IgnoreQuery: []string{"token=1"}}},
		"give each its own":   {newWebhookRule("stripe"), {Path: "/hook", Query: "a=1", Webhook: second.Webhook}},
	} {
		if err := gw.guard.SetRules(rules); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("SetRules = %v, want an error with %q", err, want)
		}
	}
}

// A record without an operation acknowledges a delivery to any endpoint, whose event would then be lost.
func TestWebhook_RedactedKeptRecordDoesNotPassForImported(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		rule := newWebhookRule("stripe")
		gw, log := guard(startCluster(t), shop.echoBody, rule)
		gw.setPolicy(t, "default", `{"keepForever":true}`)
		gw.assertStatusAndCode(gw.deliverWebhookTo("/hook?shop=1", "evt_redacted"), 202, "")
		key := gw.getRecord(t, "evt_redacted").Key
		gw.withLock(func() { gw.clockOffset += 9 * 24 * time.Hour })
		for _, c := range []*fsm.Command{
			{Op: fsmpb.Op_OP_REDACT, Namespace: "default", Key: key, Reason: "asked for"}, {Op: fsmpb.Op_OP_SWEEP},
		} {
			if _, err := gw.Propose(t.Context(), []*fsm.Command{c}, 0); err != nil {
				t.Fatal(err)
			}
		}

		for _, target := range []string{"/hook?shop=1", "/hook?shop=2"} {
			gw.assertStatusAndCode(gw.deliverWebhookTo(target, "evt_redacted"), 503, codeNotAcknowledged)
		}
		log.assertTimesLogged(t, 2, "record was redacted")
		shop.assertRuns(t, 1)
	})
}
