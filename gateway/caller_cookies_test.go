package gateway_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/onced/onced/gateway"
)

func TestCookies_RefusalAdvisesNoNewKeyAndLogsTheirNames(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		gw, log := guard(startCluster(t), shop.serveReceipt, gateway.Rule{})
		gw.assertStatusAndCode(gw.post("/pay", "order-0001", "", "Cookie", "id=ann"), 200, "")
		for range 2 {
			refusal := gw.post("/pay", "order-0001", "", "Cookie", "theme=hidden; _ga=1; id=hidden; hidden; hiddenAA==; \xff=1")
			if gw.assertRefusedWithoutLeak(refusal, 422, codeOtherCredentials); strings.Contains(string(refusal.body), "new key") {
				t.Errorf("the refusal advises a new key: %s", refusal.body)
			}
		}
		log.assertTimesLogged(t, 1, `cookies="(no name or no value), id, theme, \\xff"`)
		log.assertTimesLogged(t, 1, "credentials = ")
		log.assertTimesLogged(t, 0, "hidden")

		for i := range 25 {
			var flood strings.Builder
			for j := range 100 {
				fmt.Fprintf(&flood, "%d-%d-%s=1; ", i, j, strings.Repeat("x", 200))
			}
			gw.assertStatusAndCode(gw.post("/pay", "order-0001", "", "Cookie", flood.String()), 422, codeOtherCredentials)
		}
		if log.assertTimesLogged(t, 20, "level=WARN"); len(log.String()) > 20*4096 {
			t.Errorf("the log has %d bytes, want at most 4 KiB in each line", len(log.String()))
		}
		shop.assertRuns(t, 1)
	})
}

func TestCookies_CredentialsNarrowThem(t *testing.T) {
	t.Parallel()
	var shop countingService
	gw, _ := middlewareStarter(t)(startCluster(t), shop.serveReceipt,
		gateway.Rule{Credentials: []gateway.Credential{{Kind: "cookie", Name: "id"}}})
	first := gw.post("/pay", "order-0001", "", "Cookie", "id=ann; seen=1")
	gw.assertReplayed(first, gw.post("/pay", "order-0001", "", "Cookie", "id=ann; seen=2"))
	gw.assertRefusedWithoutLeak(gw.post("/pay", "order-0001", "", "Cookie", "id=bob; seen=1"), 422, codeOtherCredentials)
}

// An order's id may be a random UUID too, but other customers can learn it.
func TestCookies_AreAllComparedIfARandomKeyIsInNoHeader(t *testing.T) {
	t.Parallel()
	var shop countingService
	gw, _ := middlewareStarter(t)(startCluster(t), shop.serveReceipt, newRuleWithPathKey("/orders/{id}"))
	const order = "/orders/8e03978e-40d5-43e8-bc93-6894a57f9324"
	gw.assertStatusAndCode(gw.post(order, "", "", "Cookie", "id=ann"), 200, "")
	gw.assertRefusedWithoutLeak(gw.post(order, "", "", "Cookie", "id=bob"), 422, codeOtherCredentials)
}
