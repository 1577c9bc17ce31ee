package gateway_test

import (
	"testing"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
)

func TestUnguarded_WarnsOfAKeyInAnotherField(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		inBody := []gateway.KeySource{{Kind: "header", Name: "Idempotency-Key"}, {Kind: "body", Name: "/variables/requestId"}}
		for _, c := range []struct {
			keys               []gateway.KeySource
			query, body, warns string
		}{
			{nil, "", `{"variables":{"input":{"idempotencyKey": "secret-1"}}}`, "field idempotencyKey"},
			{inBody, "", `{"variables":{"input":{"idempotency_key":7}}}`, "field idempotency_key"},
			{inBody, "", `{"variables":{"input":{"requestId":"secret-1"}}}`, "field requestId"},
			{nil, "", `{"query":"mutation { pay(idempotencyKey: \"secret-1\") }"}`, "field idempotencyKey"},
			{nil, "", "a=1&order%5Bidempotency_key%5D=secret-1", "field idempotency_key"},
			{nil, "", "--b\r\nContent-Disposition: form-data; name=\"IdempotencyToken\"\r\n\r\nsecret-1\r\n--b--", "field IdempotencyToken"},
			{nil, "?idempotency-key=secret-1", "{}", "query parameter idempotency-key"},
			{nil, "?idempotency-key=", `{"idempotencyKey":null,"idempotent":true,"text":"idempotency","x":{"idempotencyKey":""}}`, ""},
			{inBody, "", `{"query":"query($idempotencyKey: ID) { order(idempotencyKey: $idempotencyKey) { requestId } }"}`, ""},
		} {
			var shop countingService
			gw, log := guard(startCluster(t), shop.echoBody, gateway.Rule{KeyOptional: true, Keys: c.keys})

			for range 2 {
				resp := gw.assertStatusAndCode(gw.post("/graphql"+c.query, "", c.body), 202, "")
				if ev := nodetest.Receive(t, gw.events); ev.Unguarded != (c.warns != "") || string(resp.body) != c.body {
					t.Errorf("%s: event %+v, and the service got %s; want Unguarded = %t and the body unchanged",
						c.body, ev, resp.body, c.warns != "")
				}
			}
			log.assertTimesLogged(t, min(1, len(c.warns)), "it has the "+c.warns)
			log.assertTimesLogged(t, 0, "secret-1")
		}
	})
}
