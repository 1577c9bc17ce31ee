package gateway_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
)

// deliverToApp sends an event of GitHub or Slack. Without an app, its record is the one that 0.9.0 has made for any app.
func (gw *testGateway) deliverToApp(sender, path, id, app string, headers ...string) testResponse {
	body := fmt.Sprintf(`{"event_id":%q,"api_app_id":%q}`, id, app)
	if sender == "github" {
		body, headers = "{}", append(headers, "X-GitHub-Hook-ID", app)
	}
	return gw.post(path, "", body, append(signedWebhookHeaders(sender, id, body, 0), headers...)...)
}

func TestWebhook_SecondAppIsNotAcknowledged(t *testing.T) {
	t.Parallel()
	unverified := gateway.Rule{
		Path: "/hook", Webhook: &gateway.Webhook{Preset: "webhook"}, Keys: []gateway.KeySource{{Kind: "header", Name: "X-GitHub-Delivery"}},
	}
	for _, c := range []struct {
		sender string
		rule   gateway.Rule
	}{{"github", newWebhookRule("github")}, {"slack", newWebhookRule("slack")}, {"github", unverified}} {
		var shop countingService
		gw, log := proxyStarter(t)(startCluster(t), shop.serveReceipt, c.rule)
		first := gw.assertStatusAndCode(gw.deliverToApp(c.sender, "/hook", "event-0001", "101"), 200, "")
		gw.assertStatusAndCode(gw.deliverToApp(c.sender, "/hook", "event-0001", "102"), 503, codeNotAcknowledged)
		gw.assertReplayed(first, gw.deliverToApp(c.sender, "/hook", "event-0001", "101"))
		log.assertTimesLogged(t, 1, "give each app a URL of its own")

		gw.withLock(func() { gw.clockOffset += 25 * time.Hour }) // past the ttl
		gw.assertStatusAndCode(gw.deliverToApp(c.sender, "/hook", "event-0001", "102"), 503, codeNotAcknowledged)
		gw.assertStatusAndCode(gw.deliverToApp(c.sender, "/hook", "event-0001", "101"), 200, "")
		shop.assertRuns(t, 1)
	}
}

func TestWebhook_RecordWithoutAnAppSkipsARedeliveryOnlyIfItIsOlder(t *testing.T) {
	t.Parallel()
	for _, sender := range []string{"github", "slack"} {
		var shop countingService
		gw, _ := proxyStarter(t)(startCluster(t), shop.serveRequestedStatus, newWebhookRule(sender))
		old, _ := proxyStarter(t)(gw.asOlderRelease(), shop.serveRequestedStatus, newWebhookRule(sender))
		gw.assertReplayed(old.deliverToApp(sender, "/hook?a=1", "event-0001", ""), gw.deliverToApp(sender, "/hook?a=1", "event-0001", "101"))
		gw.assertStatusAndCode(gw.deliverToApp(sender, "/hook?a=2", "event-0001", "101"), 503, codeNotAcknowledged)

		gw.assertStatusAndCode(gw.deliverToApp(sender, "/hook", "event-0002", ""), 200, "")
		gw.assertStatusAndCode(gw.deliverToApp(sender, "/hook", "event-0002", "101"), 503, codeNotAcknowledged)

		old.assertStatusAndCode(old.deliverToApp(sender, "/hook", "event-0003", "", "Status", "429"), 429, "")
		gw.assertStatusAndCode(gw.deliverToApp(sender, "/hook", "event-0003", "101"), 200, "")
		gw.assertStatusAndCode(gw.deliverToApp(sender, "/hook", "event-0003", "102"), 503, codeNotAcknowledged)
		shop.assertRuns(t, 4)
	}
}

func TestWebhook_RedeliveryKeepsTheEffectIDOfAnOlderRecord(t *testing.T) {
	t.Parallel()
	for _, status := range []int{429, 401} { // a 401 releases the key unbound
		seen, rule := make(chan [2]string, 2), newWebhookRule("github")
		rule.RedriveFor = time.Hour
		gw, _ := proxyStarter(t)(startCluster(t), effectIDRecordingHandler(seen), rule)
		old, _ := proxyStarter(t)(gw.asOlderRelease(), effectIDRecordingHandler(seen), rule)
		old.assertStatusAndCode(old.deliverToApp("github", "/hook", "event-0001", "", "Status", fmt.Sprint(status)), status, "")
		first := gw.deliverToApp("github", "/hook", "event-0001", "101", "Status", "200")
		gw.assertReplayed(first, gw.deliverToApp("github", "/hook", "event-0001", "101"))
		if a, b := nodetest.Receive(t, seen), nodetest.Receive(t, seen); a != b {
			t.Errorf("after a %d, the two attempts have the effect ids %q and %q, want the same", status, a, b)
		}
	}
}

func TestWebhook_RedeliveryToAnAppIsSkippedAfterItsRouteHasChanged(t *testing.T) {
	t.Parallel()
	hook := newWebhookRule("github")
	hook.Path = "/hooks/{shop}"
	named, renamed := hook, hook
	named.Operation, renamed.FormerOperations = "hook", []string{"hook"}
	plain := gateway.Rule{Path: hook.Path, Keys: []gateway.KeySource{{Kind: "header", Name: "X-GitHub-Delivery"}}}

	for _, rules := range [][2]gateway.Rule{{named, named}, {hook, named}, {named, renamed}, {plain, hook}} {
		var shop countingService
		before, _ := proxyStarter(t)(startCluster(t), shop.serveReceipt, rules[0])
		gw, _ := proxyStarter(t)(before.testCluster, shop.serveReceipt, rules[1])
		gw.assertReplayed(before.deliverToApp("github", "/hooks/north", "event-0001", "101"), gw.deliverToApp("github", "/hooks/north", "event-0001", "101"))
		gw.assertStatusAndCode(gw.deliverToApp("github", "/hooks/south", "event-0001", "101"), 503, codeNotAcknowledged)
		shop.assertRuns(t, 1)
	}
}
