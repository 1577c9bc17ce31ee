package gateway_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
)

func newWebhookRule(sender string) gateway.Rule {
	secret := "hush"
	if sender == "standard" {
		secret = "whsec_aHVzaA=="
	}
	return gateway.Rule{Path: "/hook", Webhook: &gateway.Webhook{Preset: sender + "-webhook", Secrets: []string{secret}}}
}

// signedWebhookHeaders returns the headers of a delivery.
func signedWebhookHeaders(sender, id, body string, age time.Duration) []string {
	at := fmt.Sprint(time.Now().Add(-age).Unix())
	mac := func(prefix string) []byte {
		m := hmac.New(sha256.New, []byte("hush"))
		m.Write([]byte(prefix + body))
		return m.Sum(nil)
	}
	switch sender {
	case "stripe":
		return []string{"Stripe-Signature", fmt.Sprintf("t=%s,v1=%x", at, mac(at+"."))}
	case "github":
		return []string{"X-GitHub-Delivery", id, "X-Hub-Signature-256", fmt.Sprintf("sha256=%x", mac(""))}
	case "shopify":
		return []string{"X-Shopify-Webhook-Id", id, "X-Shopify-Hmac-SHA256", base64.StdEncoding.EncodeToString(mac(""))}
	case "slack":
		return []string{"X-Slack-Request-Timestamp", at, "X-Slack-Signature", fmt.Sprintf("v0=%x", mac("v0:"+at+":"))}
	}
	return []string{"webhook-id", id, "webhook-timestamp", at, "webhook-signature", "v1," + base64.StdEncoding.EncodeToString(mac(id+"."+at+"."))}
}

func webhookEventBody(id, text string) string {
	return fmt.Sprintf(`{"id":%q,"event_id":%[1]q,"text":"%s"}`, id, text)
}

func (gw *testGateway) deliverWebhook(sender, id, text string, headers ...string) testResponse {
	body := webhookEventBody(id, text)
	return gw.post("/hook", "", body, append(signedWebhookHeaders(sender, id, body, 0), headers...)...)
}

func TestWebhook_PresetsVerifySignaturesAndDeduplicate(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		for _, sender := range []string{"stripe", "github", "shopify", "slack", "standard"} {
			var shop countingService
			rule := newWebhookRule(sender)
			rule.MaxRequestBody, rule.KeyOptional, rule.OnDuplicate = 200, true, gateway.Reject
			gw, _ := guard(startCluster(t), shop.echoBody, rule)
			const id, forged = "evt_00001", "webhook_signature_invalid"
			body := webhookEventBody(id, "")
			gw.assertStatusAndCode(gw.post("/hook", "", body), 401, forged)
			gw.assertStatusAndCode(gw.send("GET", "/hook", "", body), 401, forged)
			gw.assertStatusAndCode(gw.post("/hook", "", body, signedWebhookHeaders(sender, id, "{}", 0)...), 401, forged)
			if sender != "github" && sender != "shopify" {
				gw.assertStatusAndCode(gw.post("/hook", "", body, signedWebhookHeaders(sender, id, body, time.Hour)...), 401, forged)
			}
			gw.assertStatusAndCode(gw.deliverWebhook(sender, id, strings.Repeat("x", 200)), 413, "request_too_large")
			gw.assertKeyStatus(t, id, "")
			shop.assertRuns(t, 0)

			gw.assertStatusAndCode(gw.deliverWebhook(sender, id, "early", "Status", "429"), 429, "")
			const odd = `&ssl_check=1& \ud83d`
			first := gw.assertStatusAndCode(gw.deliverWebhook(sender, id, odd), 202, "")
			if string(first.body) != webhookEventBody(id, odd) {
				t.Errorf("%s: the service got the body %s, want the event unchanged", sender, first.body)
			}
			gw.assertReplayed(first, gw.deliverWebhook(sender, id, "changed", "Authorization", "new"))
			gw.withLock(func() { gw.clockOffset += 48 * time.Hour })
			gw.assertStatusAndCode(gw.deliverWebhook(sender, id, ""), 200, "")
			gw.assertKeyStatus(t, id, "expired")
			shop.assertRuns(t, 2)
		}
	})
}

func TestWebhook_OnlyCommittedEventsAreAcknowledged(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		rule := newWebhookRule("github")
		rule.Statuses = []gateway.StatusRule{
			{Status: 422, Action: gateway.Fail},
			{Status: 206, Action: gateway.Uncertain},
			{Status: 207, Action: gateway.Release},
			{Status: 418, Action: gateway.Commit},
		}
		gw, _ := guard(startCluster(t), shop.echoBody, rule)

		large := strings.Repeat("x", 1<<20)
		for i, c := range []struct {
			status, first, again int
			text, record         string
		}{
			{204, 204, 204, "", "committed"},
			{200, 200, 200, large, "committed"},
			{418, 418, 200, "", "committed"},
			{401, 401, 202, "", "released"},
			{207, 503, 202, "", "released"},
			{422, 422, 503, "", "failed"},
			{404, 404, 409, "", "uncertain"},
			{500, 500, 409, "", "uncertain"},
			{410, 503, 409, "", "uncertain"},
			{302, 503, 409, "", "uncertain"},
			{206, 503, 409, large, "uncertain"},
		} {
			id := fmt.Sprint("evt_0000", i)
			first := gw.deliverWebhook("github", id, c.text, "Status", strconv.Itoa(c.status))
			gw.assertKeyStatus(t, id, c.record)
			if again := gw.deliverWebhook("github", id, ""); first.err != nil || first.status != c.first || again.status != c.again {
				t.Errorf("the service responds %d: the sender gets %d (%v), then %d; want %d, then %d",
					c.status, first.status, first.err, again.status, c.first, c.again)
			}
		}
		shop.assertRuns(t, 13)
	})
}

func TestWebhook_AcknowledgesOperatorVerdictNotProbeFailure(t *testing.T) {
	t.Parallel()
	var shop countingService
	gw, log := proxyStarter(t)(startCluster(t), shop.echoBody, newWebhookRule("stripe"))
	c := gw.newClient(t)
	for _, verdict := range []string{"committed", "failed"} {
		id := "evt_" + verdict
		gw.assertStatusAndCode(gw.deliverWebhook("stripe", id, "", "Status", "500"), 500, "")
		if _, err := c.Resolve(t.Context(), client.ResolveRequest{
			Key: id, Token: gw.getRecord(t, id).Token, Verdict: verdict, Actor: "ann", Reason: "looked",
		}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := c.Cancel(t.Context(), client.CancelRequest{Key: "evt_cancelled", Reason: "unwanted"}); err != nil {
		t.Fatal(err)
	}

	rule := newWebhookRule("stripe")
	rule.Probe = &gateway.Probe{URL: "/events/{key}"}
	probed, _ := proxyStarter(t)(gw.testCluster, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/events/evt_probed" {
			w.WriteHeader(404)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"verdict":"failed","response":{"status":200}}`)
	}, rule)

	probed.startProber()
	waitUntil(t, "the probe settles the key", func() bool {
		resp := probed.deliverWebhook("stripe", "evt_probed", "")
		if resp.status/100 == 2 {
			t.Fatal("a probe's failure is acknowledged")
		}
		return resp.code == "webhook_not_acknowledged"
	})

	for range 2 { // before and after the ttl
		for _, id := range []string{"evt_committed", "evt_failed", "evt_cancelled"} {
			gw.assertStatusAndCode(gw.deliverWebhook("stripe", id, ""), 200, "")
		}
		gw.assertStatusAndCode(gw.deliverWebhook("stripe", "evt_probed", ""), 503, "webhook_not_acknowledged")
		gw.withLock(func() { gw.clockOffset += 48 * time.Hour })
	}

	res, err := gw.httpClient.Post(gw.testCluster.server.URL+"/v1/namespaces/default/hold", "application/json", strings.NewReader(`{"reason":"restored"}`))
	if err != nil {
		t.Fatal(err)
	}
	res.Body.Close()
	gw.assertStatusAndCode(gw.deliverWebhook("stripe", "evt_while_held", ""), 503, "webhook_not_acknowledged")
	log.assertTimesLogged(t, 3, "not acknowledged")
	shop.assertRuns(t, 2)
}

func TestWebhook_HonoursRecordsFromBeforeThePreset(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		old, _ := guard(startCluster(t), shop.echoBody,
			gateway.Rule{Keys: []gateway.KeySource{{Kind: "body", Name: "/id"}}})
		gw, _ := guard(old.testCluster, shop.echoBody, newWebhookRule("stripe"))

		for i, c := range []struct {
			path                  string
			status, changed, same int
		}{
			{"/other", 201, 503, 503},
			{"/hook", 201, 201, 201},
			{"/hook/", 201, 201, 201},
			{"/hook", 302, 503, 503},
			{"/hook", 400, 503, 503},
			{"/hook", 500, 409, 409},
			{"/hook", 429, 503, 202},
		} {
			id := fmt.Sprint("evt_0000", i)
			old.assertStatusAndCode(old.post(c.path, "", webhookEventBody(id, ""),
				"Status", strconv.Itoa(c.status), "Authorization", "old"), c.status, "")
			changed, same := gw.deliverWebhook("stripe", id, "changed"), gw.deliverWebhook("stripe", id, "")
			if changed.status != c.changed || same.status != c.same {
				t.Errorf("earlier record %+v: a changed event gets %d and the same event %d, want %d and %d",
					c, changed.status, same.status, c.changed, c.same)
			}
		}

		gw.assertStatusAndCode(gw.deliverWebhook("stripe", "evt_newer", ""), 202, "")
		old.assertStatusAndCode(old.deliverWebhook("stripe", "evt_newer", ""), 422, "idempotency_key_conflict")
		gw.withLock(func() { gw.clockOffset += 48 * time.Hour })
		gw.assertStatusAndCode(gw.deliverWebhook("stripe", "evt_00000", ""), 503, "webhook_not_acknowledged")
		shop.assertRuns(t, 9)
	})
}

func TestWebhook_SlackHandshakesPassWithoutAKey(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		gw, _ := guard(startCluster(t), shop.echoBody, newWebhookRule("slack"))
		const form = "application/x-www-form-urlencoded"
		gw.assertStatusAndCode(gw.post("/hook", "", "ssl_check=1&token=x", "Content-Type", form), 200, "")
		for body, media := range map[string]string{`{"type":"url_verification","challenge":"abc"}`: "application/json", "command=%2Fpay": form} {
			gw.assertStatusAndCode(gw.post("/hook", "", body, "Content-Type", media), 401, "webhook_signature_invalid")
			if resp := gw.post("/hook", "", body, append(signedWebhookHeaders("slack", "", body, 0), "Content-Type", media)...); string(resp.body) != body {
				t.Errorf("signed Slack request without an event id: response = %s, want the service's echo %s",
					resp.body, body)
			}
		}
		shop.assertRuns(t, 2)
	})
}

func TestWebhook_RedriveKeepsTheEffectID(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		seen, rule := make(chan [2]string, 2), newWebhookRule("stripe")
		rule.RedriveFor = time.Hour
		gw, _ := guard(startCluster(t), effectIDRecordingHandler(seen), rule)
		gw.assertStatusAndCode(gw.deliverWebhook("stripe", "evt_00001", "", "Status", "404"), 404, "")
		gw.withLock(func() { gw.clockOffset += time.Minute })
		gw.assertStatusAndCode(gw.deliverWebhook("stripe", "evt_00001", "changed", "Status", "200", "Authorization", "new"), 200, "")
		if a, b := nodetest.Receive(t, seen), nodetest.Receive(t, seen); a != b || len(a[0]) != 32 {
			t.Errorf("attempt and redrive have the effect ids %q and %q, want the same 32 characters", a, b)
		}
	})
}

func TestWebhook_ObserveModePassesAndReportsDeliveries(t *testing.T) {
	t.Parallel()
	rule := newWebhookRule("stripe")
	rule.Mode = gateway.Observe
	gw, _ := proxyStarter(t)(startCluster(t), new(countingService).echoBody, rule)
	for _, c := range [][2]string{{"github", "refused"}, {"stripe", "committed"}, {"stripe", "replayed"}} {
		gw.assertStatusAndCode(gw.deliverWebhook(c[0], "evt_00001", c[1]), 202, "")
		if ev := nodetest.Receive(t, gw.events); ev.Would != c[1] {
			t.Errorf("observed delivery signed as %s: event = %+v, want Would = %s", c[0], ev, c[1])
		}
	}
}

func TestWebhook_ShortRetentionAndBadRoutesAreRefused(t *testing.T) {
	t.Parallel()
	gw, _ := startCluster(t).upgradeAndNewGatewayWithLog(t)
	for i, c := range []struct {
		sender, policy, want string
		ttl                  time.Duration
	}{
		{"github", `{"keepForever":false}`, "<nil>", 0},
		{"github", `{"keepForever":false}`, "hooks1 --keep-forever", time.Hour},
		{"github", `{"onExpired":"rerun"}`, "hooks2 --keep-forever --on-expired reject", 0},
		{"stripe", "", "onced ns set hooks3", 0},
		{"stripe", `{"retention":"719h"}`, "hooks4 --keep-forever", 0},
		{"stripe", `{"onLeaseExpiry":"rerun"}`, "hooks5 --keep-forever --on-lease-expiry uncertain", 0},
		{"stripe", `{}`, "<nil>", 0},
		{"stripe", `{"retention":"720h"}`, "<nil>", 0},
		{"stripe", `{"retention":"0s","keepForever":true}`, "<nil>", 0},
	} {
		rule := newWebhookRule(c.sender)
		if rule.Namespace, rule.TTL = fmt.Sprint("hooks", i), c.ttl; c.policy != "" {
			gw.setPolicy(t, rule.Namespace, c.policy)
		}
		if err := gw.guard.CheckRules(t.Context(), []gateway.Rule{rule}); !strings.HasSuffix(fmt.Sprint(err), c.want) {
			t.Errorf("CheckRules for %+v = %v, want it to end with %q", c, err, c.want)
		}
	}

	hook := newWebhookRule("stripe")
	for want, rules := range map[string][]gateway.Rule{
		"<nil>":             {{Path: "/hook/a"}, {Path: "/hook/*", Webhook: hook.Webhook}, {}},
		"would take":        {{}, hook},
		"give each its own": {hook, {Path: "/second", Webhook: hook.Webhook}},
		"by POST":           {{Methods: []string{"PUT"}, Webhook: hook.Webhook}},
	} {
		if err := gw.guard.SetRules(rules); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("SetRules = %v, want %q in it", err, want)
		}
	}
}
