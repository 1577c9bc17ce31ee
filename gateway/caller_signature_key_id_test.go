package gateway_test

import (
	"crypto/rand"
	"testing"
	"time"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
)

func headersWithSignatureKeyID(who string, more ...string) []string {
	return append(more, "Signature-Input", `sig1=("@path");nonce="`+rand.Text()+`";keyid="`+who+`"`, "Signature", "sig1=:"+rand.Text()+":")
}

const codeOtherCredentials = "idempotency_other_credentials"

func TestSigner_OnlyTheSignerSeesItsResponse(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		gw, _ := guard(startCluster(t), shop.serveReceipt, gateway.Rule{})
		for key, beside := range map[string][]string{"order-0001": nil, "order-0002": {"Authorization", "Bearer of-a-proxy"}} {
			first := gw.assertStatusAndCode(gw.post("/pay", key, "", headersWithSignatureKeyID("north", beside...)...), 200, "")
			gw.assertStatusAndCode(gw.post("/pay", key, "", headersWithSignatureKeyID("south", beside...)...), 422, codeOtherCredentials)
			gw.assertStatusAndCode(gw.post("/pay", key, "", beside...), 422, codeOtherCredentials)
			gw.assertReplayed(first, gw.post("/pay", key, "", headersWithSignatureKeyID("north", beside...)...))
		}
		for _, header := range []string{"Signature", "Payment-Signature", "X-Payment"} {
			first := gw.assertStatusAndCode(gw.post("/pay", header, "", header, "one"), 200, "")
			gw.assertStatusAndCode(gw.post("/pay", header, "", header, "two"), 422, codeOtherCredentials)
			gw.assertReplayed(first, gw.post("/pay", header, "", header, "one"))
		}
		for _, headers := range [][]string{{"Stripe-Signature"}, {"X-Hub-Signature-256"}, {"Authorization", "Bearer ann", "Signature"}} {
			key := "beside-" + headers[0]
			gw.assertReplayed(gw.post("/pay", key, "", append(headers, "one")...), gw.post("/pay", key, "", append(headers, "two")...))
		}
		shop.assertRuns(t, 8)
	})
}

// An older writer whose rule names its credentials stores what 0.1.0 has stored.
func TestSigner_OldRecordsWithoutASignerStillMatch(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		seen, rule := make(chan [2]string, 10), gateway.Rule{Path: "/pay", RedriveFor: time.Hour}
		gw, _ := guard(startCluster(t), effectIDRecordingHandler(seen), rule)
		rule.Credentials = []gateway.Credential{{Kind: "header", Name: "Authorization"}}
		old, _ := guard(gw.asOlderRelease(), effectIDRecordingHandler(seen), rule)
		first := old.post("/pay", "order-0001", "", headersWithSignatureKeyID("north", "Status", "201", "Authorization", "ann")...)
		gw.assertReplayed(first, gw.post("/pay", "order-0001", "", headersWithSignatureKeyID("north", "Authorization", "ann")...))
		gw.assertStatusAndCode(gw.post("/pay", "order-0001", "", headersWithSignatureKeyID("north", "Authorization", "bob")...),
			422, codeOtherCredentials)
		nodetest.Receive(t, seen)

		old.assertStatusAndCode(old.post("/pay", "order-0002", "", headersWithSignatureKeyID("north", "Status", "500")...), 500, "")
		gw.assertStatusAndCode(gw.post("/pay", "order-0003", "", headersWithSignatureKeyID("north", "Status", "500")...), 500, "")
		gw.withLock(func() { gw.clockOffset += time.Minute })
		gw.assertStatusAndCode(gw.post("/pay", "order-0002", "", headersWithSignatureKeyID("north", "Status", "201")...), 201, "")
		gw.assertStatusAndCode(gw.post("/pay", "order-0003", "", headersWithSignatureKeyID("south", "Status", "201")...),
			409, "idempotency_uncertain")
		if a, _, b := nodetest.Receive(t, seen), nodetest.Receive(t, seen), nodetest.Receive(t, seen); a != b || len(seen) > 0 {
			t.Errorf("attempt and redrive have the effect ids %q and %q, with %d further runs; want equal ids and none",
				a, b, len(seen))
		}
	})
}
