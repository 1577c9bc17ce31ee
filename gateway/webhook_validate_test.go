package gateway_test

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
)

func hookRule(sender string) gateway.Rule {
	secret := "hush"
	if sender == "standard" {
		secret = "whsec_aHVzaA=="
	}
	return gateway.Rule{Path: "/hook", Webhook: &gateway.Webhook{Preset: sender + "-webhook", Secrets: []string{secret}}}
}

// signedBy returns the headers of a delivery.
func signedBy(sender, id, body string, age time.Duration) []string {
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

func hookEvent(id, text string) string {
	return fmt.Sprintf(`{"id":%q,"event_id":%[1]q,"text":"%s"}`, id, text)
}

func (f *front) deliver(sender, id, text string, headers ...string) got {
	body := hookEvent(id, text)
	return f.post("/hook", "", body, append(signedBy(sender, id, body, 0), headers...)...)
}

// echo streams the request's body back, with the status that a header asks for.
func (c *till) echo(w http.ResponseWriter, r *http.Request) {
	c.runs.Add(1)
	body, _ := io.ReadAll(r.Body)
	status, _ := strconv.Atoi(r.Header.Get("Status"))
	w.WriteHeader(cmp.Or(status, 202))
	w.(http.Flusher).Flush()
	w.Write(body)
}

func TestWebhook_Presets(t *testing.T) {
	bothGuards(t, func(t *testing.T, guard guarding) {
		for _, sender := range []string{"stripe", "github", "shopify", "slack", "standard"} {
			var shop till
			rule := hookRule(sender)
			rule.MaxRequestBody, rule.KeyOptional, rule.OnDuplicate = 200, true, gateway.Reject
			f, _ := guard(newCluster(t), shop.echo, rule)
			const id, forged = "evt_00001", "webhook_signature_invalid"
			body := hookEvent(id, "")
			f.is(f.post("/hook", "", body), 401, forged)
			f.is(f.send("GET", "/hook", "", body), 401, forged)
			f.is(f.post("/hook", "", body, signedBy(sender, id, "{}", 0)...), 401, forged)
			if sender != "github" && sender != "shopify" {
				f.is(f.post("/hook", "", body, signedBy(sender, id, body, time.Hour)...), 401, forged)
			}
			f.is(f.deliver(sender, id, strings.Repeat("x", 200)), 413, "request_too_large")
			f.want(t, id, "")
			shop.ran(t, 0)

			f.is(f.deliver(sender, id, "early", "Status", "429"), 429, "")
			const odd = `&ssl_check=1& \ud83d`
			first := f.is(f.deliver(sender, id, odd), 202, "")
			if string(first.body) != hookEvent(id, odd) {
				t.Errorf("%s: the service got the body %s, want the event unchanged", sender, first.body)
			}
			f.same(first, f.deliver(sender, id, "changed", "Authorization", "new"))
			f.set(func() { f.ahead += 48 * time.Hour })
			f.is(f.deliver(sender, id, ""), 200, "")
			f.want(t, id, "expired")
			shop.ran(t, 2)
		}
	})
}

func TestWebhook_Responses(t *testing.T) {
	bothGuards(t, func(t *testing.T, guard guarding) {
		var shop till
		rule := hookRule("github")
		rule.Statuses = []gateway.StatusRule{
			{Status: 422, Action: gateway.Fail},
			{Status: 206, Action: gateway.Uncertain},
			{Status: 207, Action: gateway.Release},
			{Status: 418, Action: gateway.Commit},
		}
		f, _ := guard(newCluster(t), shop.echo, rule)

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
			first := f.deliver("github", id, c.text, "Status", strconv.Itoa(c.status))
			f.want(t, id, c.record)
			if again := f.deliver("github", id, ""); first.err != nil || first.status != c.first || again.status != c.again {
				t.Errorf("the service responds %d: the sender gets %d (%v), then %d; want %d, then %d",
					c.status, first.status, first.err, again.status, c.first, c.again)
			}
		}
		shop.ran(t, 13)
	})
}

func TestWebhook_SettledByOthers(t *testing.T) {
	t.Parallel()
	var shop till
	f, log := asProxy(t)(newCluster(t), shop.echo, hookRule("stripe"))
	c := f.client(t)
	for _, verdict := range []string{"committed", "failed"} {
		id := "evt_" + verdict
		f.is(f.deliver("stripe", id, "", "Status", "500"), 500, "")
		if _, err := c.Resolve(t.Context(), client.ResolveRequest{
			Key: id, Token: f.record(t, id).Token, Verdict: verdict, Actor: "ann", Reason: "looked",
		}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := c.Cancel(t.Context(), client.CancelRequest{Key: "evt_cancelled", Reason: "unwanted"}); err != nil {
		t.Fatal(err)
	}

	rule := hookRule("stripe")
	rule.Probe = &gateway.Probe{URL: "/events/{key}"}
	probed, _ := asProxy(t)(f.cluster, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/events/evt_probed" {
			w.WriteHeader(404)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"verdict":"failed","response":{"status":200}}`)
	}, rule)

	var probing sync.WaitGroup
	probing.Go(func() { probed.guard.Probe(t.Context()) })
	t.Cleanup(probing.Wait)
	eventually(t, "the probe settles the key", func() bool {
		g := probed.deliver("stripe", "evt_probed", "")
		if g.status/100 == 2 {
			t.Fatal("a probe's failure is acknowledged")
		}
		return g.code == "webhook_not_acknowledged"
	})

	for range 2 { // before and after the ttl
		for _, id := range []string{"evt_committed", "evt_failed", "evt_cancelled"} {
			f.is(f.deliver("stripe", id, ""), 200, "")
		}
		f.is(f.deliver("stripe", "evt_probed", ""), 503, "webhook_not_acknowledged")
		f.set(func() { f.ahead += 48 * time.Hour })
	}

	res, err := f.caller.Post(f.cluster.server.URL+"/v1/namespaces/default/hold", "application/json", strings.NewReader(`{"reason":"restored"}`))
	if err != nil {
		t.Fatal(err)
	}
	res.Body.Close()
	f.is(f.deliver("stripe", "evt_while_held", ""), 503, "webhook_not_acknowledged")
	log.has(t, 3, "not acknowledged")
	shop.ran(t, 2)
}

func TestWebhook_RecordsFromBeforeThePreset(t *testing.T) {
	bothGuards(t, func(t *testing.T, guard guarding) {
		var shop till
		old, _ := guard(newCluster(t), shop.echo, gateway.Rule{Keys: []gateway.KeySource{{Kind: "body", Name: "/id"}}})
		f, _ := guard(old.cluster, shop.echo, hookRule("stripe"))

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
			old.is(old.post(c.path, "", hookEvent(id, ""), "Status", strconv.Itoa(c.status), "Authorization", "old"), c.status, "")
			if changed, same := f.deliver("stripe", id, "changed"), f.deliver("stripe", id, ""); changed.status != c.changed || same.status != c.same {
				t.Errorf("earlier record %+v: a changed event gets %d and the same event %d, want %d and %d",
					c, changed.status, same.status, c.changed, c.same)
			}
		}

		f.is(f.deliver("stripe", "evt_newer", ""), 202, "")
		old.is(old.deliver("stripe", "evt_newer", ""), 422, "idempotency_key_conflict")
		f.set(func() { f.ahead += 48 * time.Hour })
		f.is(f.deliver("stripe", "evt_00000", ""), 503, "webhook_not_acknowledged")
		shop.ran(t, 9)
	})
}

func TestWebhook_SlackHandshakes(t *testing.T) {
	bothGuards(t, func(t *testing.T, guard guarding) {
		var shop till
		f, _ := guard(newCluster(t), shop.echo, hookRule("slack"))
		const form = "application/x-www-form-urlencoded"
		f.is(f.post("/hook", "", "ssl_check=1&token=x", "Content-Type", form), 200, "")
		for body, media := range map[string]string{`{"type":"url_verification","challenge":"abc"}`: "application/json", "command=%2Fpay": form} {
			f.is(f.post("/hook", "", body, "Content-Type", media), 401, "webhook_signature_invalid")
			if g := f.post("/hook", "", body, append(signedBy("slack", "", body, 0), "Content-Type", media)...); string(g.body) != body {
				t.Errorf("signed Slack request without an event id: response = %s, want the service's echo %s",
					g.body, body)
			}
		}
		shop.ran(t, 2)
	})
}

func TestWebhook_Redrive(t *testing.T) {
	bothGuards(t, func(t *testing.T, guard guarding) {
		seen, rule := make(chan [2]string, 2), hookRule("stripe")
		rule.RedriveFor = time.Hour
		f, _ := guard(newCluster(t), receiver(seen), rule)
		f.is(f.deliver("stripe", "evt_00001", "", "Status", "404"), 404, "")
		f.set(func() { f.ahead += time.Minute })
		f.is(f.deliver("stripe", "evt_00001", "changed", "Status", "200", "Authorization", "new"), 200, "")
		if a, b := nodetest.Receive(t, seen), nodetest.Receive(t, seen); a != b || len(a[0]) != 32 {
			t.Errorf("attempt and redrive have the effect ids %q and %q, want the same 32 characters", a, b)
		}
	})
}

func TestWebhook_Observe(t *testing.T) {
	t.Parallel()
	rule := hookRule("stripe")
	rule.Mode = gateway.Observe
	f, _ := asProxy(t)(newCluster(t), new(till).echo, rule)
	for _, c := range [][2]string{{"github", "refused"}, {"stripe", "committed"}, {"stripe", "replayed"}} {
		f.is(f.deliver(c[0], "evt_00001", c[1]), 202, "")
		if ev := nodetest.Receive(t, f.events); ev.Would != c[1] {
			t.Errorf("observed delivery signed as %s: event = %+v, want Would = %s", c[0], ev, c[1])
		}
	}
}

func TestWebhook_SetUp(t *testing.T) {
	t.Parallel()
	f := frontOf(t)
	for i, c := range []struct {
		sender, policy, want string
		ttl                  time.Duration
	}{
		{"github", `{}`, "<nil>", 0},
		{"github", `{}`, "--retention 192h", time.Hour},
		{"github", `{"onExpired":"rerun"}`, "--on-expired reject", 0},
		{"stripe", "", "--retention 744h", 0},
		{"stripe", `{"retention":"719h"}`, "--retention 744h", 0},
		{"stripe", `{"retention":"720h"}`, "<nil>", 0},
		{"stripe", `{"retention":"0s","keepForever":true}`, "<nil>", 0},
	} {
		rule := hookRule(c.sender)
		if rule.Namespace, rule.TTL = fmt.Sprint("hooks", i), c.ttl; c.policy != "" {
			f.policy(t, rule.Namespace, c.policy)
		}
		if err := f.guard.CheckRules(t.Context(), []gateway.Rule{rule}); !strings.HasSuffix(fmt.Sprint(err), c.want) {
			t.Errorf("CheckRules for %+v = %v, want it to end with %q", c, err, c.want)
		}
	}

	hook := hookRule("stripe")
	for want, rules := range map[string][]gateway.Rule{
		"<nil>":             {{Path: "/hook/a"}, {Path: "/hook/*", Webhook: hook.Webhook}, {}},
		"would take":        {{}, hook},
		"give each its own": {hook, {Path: "/second", Webhook: hook.Webhook}},
		"by POST":           {{Methods: []string{"PUT"}, Webhook: hook.Webhook}},
	} {
		if err := f.guard.SetRules(rules); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("SetRules = %v, want %q in it", err, want)
		}
	}
}
