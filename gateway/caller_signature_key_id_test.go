package gateway_test

import (
	"crypto/rand"
	"testing"
	"time"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
)

func signedAs(who string, more ...string) []string {
	return append(more, "Signature-Input", `sig1=("@path");nonce="`+rand.Text()+`";keyid="`+who+`"`, "Signature", "sig1=:"+rand.Text()+":")
}

const otherCredentials = "idempotency_other_credentials"

func TestSigner_OnlyTheSignerSeesItsResponse(t *testing.T) {
	bothGuards(t, func(t *testing.T, guard guarding) {
		var shop till
		f, _ := guard(newCluster(t), shop.ring, gateway.Rule{})
		for key, beside := range map[string][]string{"order-0001": nil, "order-0002": {"Authorization", "Bearer of-a-proxy"}} {
			first := f.is(f.post("/pay", key, "", signedAs("north", beside...)...), 200, "")
			f.is(f.post("/pay", key, "", signedAs("south", beside...)...), 422, otherCredentials)
			f.is(f.post("/pay", key, "", beside...), 422, otherCredentials)
			f.same(first, f.post("/pay", key, "", signedAs("north", beside...)...))
		}
		for _, header := range []string{"Signature", "Payment-Signature", "X-Payment"} {
			first := f.is(f.post("/pay", header, "", header, "one"), 200, "")
			f.is(f.post("/pay", header, "", header, "two"), 422, otherCredentials)
			f.same(first, f.post("/pay", header, "", header, "one"))
		}
		for _, headers := range [][]string{{"Stripe-Signature"}, {"X-Hub-Signature-256"}, {"Authorization", "Bearer ann", "Signature"}} {
			key := "beside-" + headers[0]
			f.same(f.post("/pay", key, "", append(headers, "one")...), f.post("/pay", key, "", append(headers, "two")...))
		}
		shop.ran(t, 8)
	})
}

// A rule that names its credentials stores what 0.1.0 has stored.
func TestSigner_RecordsWithoutTheSigner(t *testing.T) {
	bothGuards(t, func(t *testing.T, guard guarding) {
		seen, rule := make(chan [2]string, 10), gateway.Rule{Path: "/pay", RedriveFor: time.Hour}
		f, _ := guard(newCluster(t), receiver(seen), rule)
		rule.Credentials = []gateway.Credential{{Kind: "header", Name: "Authorization"}}
		old, _ := guard(f.cluster, receiver(seen), rule)
		first := old.post("/pay", "order-0001", "", signedAs("north", "Status", "201", "Authorization", "ann")...)
		f.same(first, f.post("/pay", "order-0001", "", signedAs("north", "Authorization", "ann")...))
		f.is(f.post("/pay", "order-0001", "", signedAs("north", "Authorization", "bob")...), 422, otherCredentials)
		nodetest.Receive(t, seen)

		old.is(old.post("/pay", "order-0002", "", signedAs("north", "Status", "500")...), 500, "")
		f.is(f.post("/pay", "order-0003", "", signedAs("north", "Status", "500")...), 500, "")
		f.set(func() { f.ahead += time.Minute })
		f.is(f.post("/pay", "order-0002", "", signedAs("north", "Status", "201")...), 201, "")
		f.is(f.post("/pay", "order-0003", "", signedAs("south", "Status", "201")...), 409, "idempotency_uncertain")
		if a, _, b := nodetest.Receive(t, seen), nodetest.Receive(t, seen), nodetest.Receive(t, seen); a != b || len(seen) > 0 {
			t.Errorf("attempt and redrive have the effect ids %q and %q, with %d further runs; want equal ids and none",
				a, b, len(seen))
		}
	})
}
