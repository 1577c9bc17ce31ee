package gateway_test

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/idem"
)

func TestCompositeKeyJoinsAndEscapesItsParts(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		var source gateway.KeySource
		if err := source.UnmarshalText([]byte("join:header:x-shop + query:topic+body:/id")); err != nil {
			t.Fatal(err)
		}
		gw, _ := guard(startCluster(t), shop.serveReceipt,
			gateway.Rule{KeyOptional: true, Keys: []gateway.KeySource{source, {Kind: "query", Name: "key"}}})

		const form = "application/x-www-form-urlencoded"
		long := strings.Repeat("x", 255)
		for _, c := range []struct{ shop, query, body, media, want string }{
			{"north", "topic=paid", `{"id":7}`, "", "north:paid:7"},
			{"north", "topic=paid", "id=8", form, "north:paid:8"},
			{"a:b", "topic=c", `{"id":"d"}`, "", "a%3Ab:c:d"},
			{"a", "topic=b:c", `{"id":"d"}`, "", "a:b%3Ac:d"},
			{"a", "topic=b%253Ac", `{"id":"d"}`, "", "a:b%253Ac:d"},
			{"a", "topic=b", `{"id":"` + long + `"}`, "", fmt.Sprintf("sha256-%x", sha256.Sum256([]byte("a:b:"+long)))},
			{"", "key=order%2D0001", "{}", "", "order-0001"},
			{"north", "topic=paid", "{}", "", "400 idempotency_key_missing"},
			{"north", "", `{"id":7}`, "", "400 idempotency_key_missing"},
			{"north", "topic=", `{"id":7}`, "", "400 idempotency_key_missing"},
			{"north", "topic=a&topic=b", `{"id":7}`, "", "400 idempotency_key_invalid"},
			{"north", "topic=%ff", `{"id":7}`, "", "400 idempotency_key_invalid"},
			{"north", "topic=paid&key=order-0002", `{"id":9}`, "", "400 idempotency_key_invalid"},
		} {
			var headers []string
			if c.shop != "" {
				headers = append(headers, "X-Shop", c.shop)
			}
			if c.media != "" {
				headers = append(headers, "Content-Type", c.media)
			}

			first := gw.post("/pay?"+c.query, "", c.body, headers...)
			if code, refused := strings.CutPrefix(c.want, "400 "); refused {
				gw.assertStatusAndCode(first, 400, code)
				continue
			}
			gw.assertReplayed(gw.assertStatusAndCode(first, 200, ""), gw.post("/pay?"+c.query, "", c.body, headers...))
			gw.assertKeyStatus(t, idem.StoredKey(c.want, ""), "committed")
		}

		gw.assertStatusAndCode(gw.post("/pay", "", "{}"), 200, "")
		shop.assertRuns(t, 8)
	})
}

func TestFixedTextRulesOutAProbe(t *testing.T) {
	t.Parallel()
	err := newTestGateway(t).guard.SetRules([]gateway.Rule{{
		Keys:  []gateway.KeySource{{Kind: gateway.FromJoin, Name: "text:order + body:/id"}},
		Probe: &gateway.Probe{URL: "http://127.0.0.1:1/orders/{key}"},
	}})
	if !strings.Contains(fmt.Sprint(err), "fixed text") {
		t.Errorf("error = %v, want one that names the fixed text", err)
	}
}

func TestFixedTextAloneIsNeverAKey(t *testing.T) {
	for _, text := range []string{"text:order", "join:text:order", "join:text:a + text:b", "join:text: + body:/id", "join:text:a:b + body:/id"} {
		if err := new(gateway.KeySource).UnmarshalText([]byte(text)); err == nil {
			t.Errorf("the key %s is accepted", text)
		}
	}

	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		keys := []gateway.KeySource{{Kind: gateway.FromJoin, Name: "text:order + body:/id"}}
		required, _ := guard(startCluster(t), shop.serveReceipt, gateway.Rule{Keys: keys})
		required.assertStatusAndCode(required.post("/pay", "", "{}"), 400, "idempotency_key_missing")
		required.assertStatusAndCode(required.post("/pay", "", "id=7001", "Content-Type", urlEncodedType), 200, "")
		required.assertKeyStatus(t, "order:7001", "committed")

		optional, _ := guard(startCluster(t), shop.serveReceipt, gateway.Rule{Keys: keys, KeyOptional: true})
		optional.post("/pay", "", "{}")
		optional.post("/pay", "", "{}")
		shop.assertRuns(t, 3)
	})
}
