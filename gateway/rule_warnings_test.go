package gateway_test

import (
	"testing"

	"github.com/onced/onced/gateway"
)

func TestOperation_WarnsOnlyOfPathsThatItDoesNotTellApart(t *testing.T) {
	t.Parallel()
	post := []string{"POST"}
	pay := gateway.Rule{Path: "/pay", Methods: post, Operation: "pay"}
	for _, c := range []struct {
		covers string
		rules  []gateway.Rule
	}{
		{"", []gateway.Rule{{Path: "/orders/{id}/capture", Operation: "pay"}}},
		{"", []gateway.Rule{{Operation: "pay"}}},
		{"the paths of several routes", []gateway.Rule{pay, {Path: "/refund", Methods: post, Operation: "pay"}}},
		{"", []gateway.Rule{pay, {Path: "/refund", Methods: post, Operation: "pay", Namespace: "refunds"}}},
		{"", []gateway.Rule{pay, {Methods: []string{}, Operation: "pay"}}},
		{"", []gateway.Rule{{Path: "/hook", Operation: "hook", Webhook: &gateway.Webhook{Preset: "webhook"}}}},
	} {
		gw, log := startCluster(t).upgradeAndNewGatewayWithLog(t, c.rules...)
		if err := gw.guard.SetRules(c.rules); err != nil {
			t.Fatal(err)
		}
		log.assertTimesLogged(t, min(1, len(c.covers))*len(c.rules), "an operation covers "+c.covers)
	}
}

func TestOperation_RemovedNameStillReplaysItsRecords(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		before, _ := guard(startCluster(t), shop.serveReceipt, gateway.Rule{Operation: "capture"})
		first := before.assertStatusAndCode(before.post("/orders/1", "cart-0001", "{}"), 200, "")
		gw, log := guard(before.testCluster, shop.serveReceipt, gateway.Rule{FormerOperations: []string{"capture"}})
		gw.assertReplayed(first, gw.post("/orders/1", "cart-0001", "{}"))
		gw.assertStatusAndCode(gw.post("/orders/1", "cart-0002", "{}"), 200, "")
		gw.assertStatusAndCode(gw.post("/orders/2", "cart-0002", "{}"), 422, "idempotency_key_conflict")
		shop.assertRuns(t, 2)
		log.assertTimesLogged(t, 0, "level=")
	})
}

func TestIgnore_FormConflictWarnsThatOnlyJSONFieldsAreIgnored(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		rule := gateway.Rule{Keys: []gateway.KeySource{{Kind: "body", Name: "/id"}}, Ignore: []gateway.Pattern{"/at"}}
		form := []string{"Content-Type", "application/x-www-form-urlencoded"}
		gw, log := guard(startCluster(t), shop.serveReceipt, rule)
		gw.assertStatusAndCode(gw.post("/pay", "", `{"id":1,"cents":1}`), 200, "")
		gw.assertStatusAndCode(gw.post("/pay", "", `{"id":1,"cents":2}`), 422, "idempotency_key_conflict")
		gw.assertStatusAndCode(gw.post("/pay", "", "id=2&at=1", form...), 200, "")
		log.assertTimesLogged(t, 0, "ignore")
		for range 2 {
			gw.assertStatusAndCode(gw.post("/pay", "", "id=2&at=2", form...), 422, "idempotency_key_conflict")
		}
		log.assertTimesLogged(t, 1, "ignore applies only")

		rule.Webhook, rule.Ignore = &gateway.Webhook{Preset: "webhook"}, nil
		gw, log = guard(startCluster(t), shop.serveReceipt, rule)
		gw.assertStatusAndCode(gw.post("/hook", "", "id=2&at=1", form...), 200, "")
		gw.assertStatusAndCode(gw.post("/hook", "", "id=2&at=2", form...), 503, codeNotAcknowledged)
		log.assertTimesLogged(t, 1, "let the sender post JSON")
		log.assertTimesLogged(t, 0, "list those fields in ignore")
	})
}
