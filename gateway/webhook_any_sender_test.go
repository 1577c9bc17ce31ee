package gateway_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/idem"
)

// The key, the values and the signature are those of Adyen's page "Verify HMAC signatures".
const (
	adyenKey       = "44782DEF547AAA06C910C43932B1EB0C71FC68D9D0C057550C48EC2ACF6BA056"
	adyenSignature = "coqCmt/IZ4E3CzPvMY8zTjQVL5hYJUiBRg8UU+iCWo0="
	adyenItem      = "/notificationItems/0/NotificationRequestItem"
	adyenRecord    = "AUTHORISATION:7914073381342284"
)

func adyenSigned(code string, cents int) string {
	key, _ := hex.DecodeString(adyenKey)
	mac := hmac.New(sha256.New, key)
	fmt.Fprintf(mac, "7914073381342284::TestMerchant:TestPayment-1407325143704:%d:EUR:%s:true", cents, code)
	return base64.StdEncoding.EncodeToString(mac.Sum(nil))
}

func adyenEvent(code string, cents int, signature, date string) string {
	return fmt.Sprintf(`{"live":"false","notificationItems":[{"NotificationRequestItem":{"additionalData":{"hmacSignature":%q},
		"amount":{"value":%d,"currency":"EUR"},"pspReference":"7914073381342284","eventCode":%q,"eventDate":%q,"merchantAccountCode":"TestMerchant",
		"merchantReference":"TestPayment-1407325143704","paymentMethod":"visa","success":"true"}}]}`, signature, cents, code, date)
}

// adyen books the events whose signature is right. The header Status makes it respond before the check.
func (c *till) adyen(w http.ResponseWriter, r *http.Request) {
	var event struct {
		NotificationItems [1]struct {
			NotificationRequestItem struct {
				EventCode      string
				Amount         struct{ Value int }
				AdditionalData struct{ HmacSignature string }
			}
		}
	}
	json.NewDecoder(r.Body).Decode(&event)
	item := event.NotificationItems[0].NotificationRequestItem
	var status int
	fmt.Sscan(r.Header.Get("Status"), &status)
	switch {
	case status != 0:
		w.WriteHeader(status)
	case item.AdditionalData.HmacSignature != adyenSigned(item.EventCode, item.Amount.Value):
		w.WriteHeader(401)
	default:
		c.runs.Add(1)
		fmt.Fprint(w, "[accepted]")
	}
}

func adyenRule() gateway.Rule {
	return gateway.Rule{
		Path: "/hook", Webhook: &gateway.Webhook{Preset: "webhook"}, IgnoreQuery: []string{"token"},
		Keys:   []gateway.KeySource{{Kind: "join", Name: "body:" + adyenItem + "/eventCode + body:" + adyenItem + "/pspReference"}},
		Ignore: []gateway.Pattern{adyenItem + "/eventDate"},
	}
}

var (
	adyenGenuine = adyenEvent("AUTHORISATION", 1130, adyenSignature, "2019-05-06T17:15:34.121+02:00")
	adyenCopy    = adyenEvent("AUTHORISATION", 1130, adyenSignature, "2019-05-06T17:20:00.000+02:00")
	adyenForged  = adyenEvent("AUTHORISATION", 1, adyenSignature, "2019-05-06T17:15:34.121+02:00")
)

func TestAnyWebhook_Adyen(t *testing.T) {
	bothGuards(t, func(t *testing.T, guard guarding) {
		var shop till
		f, log := guard(newCluster(t), shop.adyen, adyenRule())
		f.is(f.post("/hook", "", adyenForged), 401, "")
		first := f.is(f.post("/hook?token=1", "", adyenGenuine), 200, "")
		f.same(first, f.post("/hook?token=2", "", adyenCopy, "Authorization", "Bearer new"))
		f.is(f.post("/hook", "", adyenForged), 503, notAcknowledged)
		f.is(f.post("/hook?endpoint=2", "", adyenGenuine), 503, notAcknowledged)
		f.want(t, adyenRecord, "committed")
		shop.ran(t, 1)

		f.is(f.post("/hook", "", adyenEvent("CAPTURE", 1130, adyenSigned("CAPTURE", 1130), "")), 200, "")
		f.set(func() { f.ahead += 48 * time.Hour })
		f.is(f.post("/hook", "", adyenCopy), 200, "")
		f.is(f.post("/hook", "", adyenForged), 503, notAcknowledged)
		f.is(f.post("/hook", "", strings.Replace(adyenGenuine, "pspReference", "other", 1)), 400, "idempotency_key_missing")
		shop.ran(t, 2)
		log.has(t, 2, "used with another body")
		log.has(t, 1, "its key is missing or malformed")
		log.has(t, 0, "responded with 401")
	})
}

func TestAnyWebhook_NoEventIsLost(t *testing.T) {
	bothGuards(t, func(t *testing.T, guard guarding) {
		var shop till
		f, _ := guard(newCluster(t), shop.adyen, adyenRule())
		f.is(f.post("/hook", "", adyenForged, "Status", "429"), 429, "")
		f.is(f.post("/hook", "", adyenGenuine), 200, "")
		shop.ran(t, 1)

		for body, code := range map[string]string{adyenForged: notAcknowledged, adyenGenuine: "idempotency_uncertain"} {
			f, _ = guard(newCluster(t), shop.adyen, adyenRule())
			f.is(f.post("/hook", "", body, "Status", "400"), 400, "")
			f.is(f.post("/hook", "", adyenGenuine), 503, code)
			resolve := client.ResolveRequest{
				Key: adyenRecord, Token: f.record(t, adyenRecord).Token,
				Verdict: "not_applied", Actor: "ann", Reason: "looked", Sure: true,
			}
			if _, err := f.client(t).Resolve(t.Context(), resolve); err != nil {
				t.Fatal(err)
			}
			f.is(f.post("/hook", "", adyenGenuine), 200, "")
		}
		shop.ran(t, 3)
	})
}

func TestAnyWebhook_KeepsTheRecordsOfAPlainRoute(t *testing.T) {
	bothGuards(t, func(t *testing.T, guard guarding) {
		var shop till
		plain := adyenRule()
		plain.Webhook, plain.Ignore = nil, nil
		before, _ := guard(newCluster(t), shop.adyen, plain)
		first := before.is(before.post("/hook?token=1", "", adyenGenuine, "Authorization", "Bearer old"), 200, "")
		f, _ := guard(before.cluster, shop.adyen, adyenRule())
		f.same(first, f.post("/hook?token=1", "", adyenGenuine))
		f.is(f.post("/hook?token=1", "", adyenForged), 503, notAcknowledged)
		shop.ran(t, 1)
	})
}

func TestCompositeKey(t *testing.T) {
	bothGuards(t, func(t *testing.T, guard guarding) {
		var shop till
		var source gateway.KeySource
		if err := source.UnmarshalText([]byte("join:header:x-shop + query:topic+body:/id")); err != nil {
			t.Fatal(err)
		}
		f, _ := guard(newCluster(t), shop.ring, gateway.Rule{KeyOptional: true, Keys: []gateway.KeySource{source, {Kind: "query", Name: "key"}}})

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

			first := f.post("/pay?"+c.query, "", c.body, headers...)
			if code, refused := strings.CutPrefix(c.want, "400 "); refused {
				f.is(first, 400, code)
				continue
			}
			f.same(f.is(first, 200, ""), f.post("/pay?"+c.query, "", c.body, headers...))
			f.want(t, idem.StoredKey(c.want, ""), "committed")
		}

		f.is(f.post("/pay", "", "{}"), 200, "")
		shop.ran(t, 8)
	})
}

func FuzzKeySource(f *testing.F) {
	for _, seed := range []string{"join:body:/a + header:b", "join:+", "join:join:query:a+query:b", "query:", "join:body:/a"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var first, again gateway.KeySource
		if first.UnmarshalText([]byte(text)) != nil {
			return
		}
		if err := again.UnmarshalText([]byte(first.String())); err != nil || again != first {
			t.Errorf("key source %q is parsed as %v, and its String as %v (%v); want them equal",
				text, first, again, err)
		}
	})
}
