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
	adyenHMACKey     = "44782DEF547AAA06C910C43932B1EB0C71FC68D9D0C057550C48EC2ACF6BA056"
	adyenSignature   = "coqCmt/IZ4E3CzPvMY8zTjQVL5hYJUiBRg8UU+iCWo0="
	adyenItemPointer = "/notificationItems/0/NotificationRequestItem"
	adyenRecordKey   = "AUTHORISATION:7914073381342284"
)

func signAdyenEvent(code string, cents int) string {
	key, _ := hex.DecodeString(adyenHMACKey)
	mac := hmac.New(sha256.New, key)
	fmt.Fprintf(mac, "7914073381342284::TestMerchant:TestPayment-1407325143704:%d:EUR:%s:true", cents, code)
	return base64.StdEncoding.EncodeToString(mac.Sum(nil))
}

func adyenEvent(code string, cents int, signature, date string) string {
	return fmt.Sprintf(`{"live":"false","notificationItems":[{"NotificationRequestItem":{"additionalData":{"hmacSignature":%q},
		"amount":{"value":%d,"currency":"EUR"},"pspReference":"7914073381342284","eventCode":%q,"eventDate":%q,"merchantAccountCode":"TestMerchant",
		"merchantReference":"TestPayment-1407325143704","paymentMethod":"visa","success":"true"}}]}`, signature, cents, code, date)
}

// serveAdyenWebhook books the events whose signature is right. The header Status makes it respond before the check.
func (s *countingService) serveAdyenWebhook(w http.ResponseWriter, r *http.Request) {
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
	case item.AdditionalData.HmacSignature != signAdyenEvent(item.EventCode, item.Amount.Value):
		w.WriteHeader(401)
	default:
		s.runs.Add(1)
		fmt.Fprint(w, "[accepted]")
	}
}

func adyenRule() gateway.Rule {
	return gateway.Rule{
		Path: "/hook", Webhook: &gateway.Webhook{Preset: "webhook"}, IgnoreQuery: []string{"token"},
		Keys:   []gateway.KeySource{{Kind: "join", Name: "body:" + adyenItemPointer + "/eventCode + body:" + adyenItemPointer + "/pspReference"}},
		Ignore: []gateway.Pattern{adyenItemPointer + "/eventDate"},
	}
}

var (
	adyenGenuine = adyenEvent("AUTHORISATION", 1130, adyenSignature, "2019-05-06T17:15:34.121+02:00")
	adyenCopy    = adyenEvent("AUTHORISATION", 1130, adyenSignature, "2019-05-06T17:20:00.000+02:00")
	adyenForged  = adyenEvent("AUTHORISATION", 1, adyenSignature, "2019-05-06T17:15:34.121+02:00")
)

func TestAnyWebhook_Adyen(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		gw, log := guard(startCluster(t), shop.serveAdyenWebhook, adyenRule())
		gw.assertStatus(gw.post("/hook", "", adyenForged), 401, "")
		first := gw.assertStatus(gw.post("/hook?token=1", "", adyenGenuine), 200, "")
		gw.assertReplayed(first, gw.post("/hook?token=2", "", adyenCopy, "Authorization", "Bearer new"))
		gw.assertStatus(gw.post("/hook", "", adyenForged), 503, codeNotAcknowledged)
		gw.assertStatus(gw.post("/hook?endpoint=2", "", adyenGenuine), 503, codeNotAcknowledged)
		gw.assertKeyStatus(t, adyenRecordKey, "committed")
		shop.assertRuns(t, 1)

		gw.assertStatus(gw.post("/hook", "", adyenEvent("CAPTURE", 1130, signAdyenEvent("CAPTURE", 1130), "")), 200, "")
		gw.withLock(func() { gw.clockOffset += 48 * time.Hour })
		gw.assertStatus(gw.post("/hook", "", adyenCopy), 200, "")
		gw.assertStatus(gw.post("/hook", "", adyenForged), 503, codeNotAcknowledged)
		gw.assertStatus(gw.post("/hook", "", strings.Replace(adyenGenuine, "pspReference", "other", 1)), 400, "idempotency_key_missing")
		shop.assertRuns(t, 2)
		log.assertCount(t, 2, "used with another body")
		log.assertCount(t, 1, "its key is missing or malformed")
		log.assertCount(t, 0, "responded with 401")
	})
}

func TestAnyWebhook_NoEventIsLost(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		gw, _ := guard(startCluster(t), shop.serveAdyenWebhook, adyenRule())
		gw.assertStatus(gw.post("/hook", "", adyenForged, "Status", "429"), 429, "")
		gw.assertStatus(gw.post("/hook", "", adyenGenuine), 200, "")
		shop.assertRuns(t, 1)

		for body, code := range map[string]string{adyenForged: codeNotAcknowledged, adyenGenuine: "idempotency_uncertain"} {
			gw, _ = guard(startCluster(t), shop.serveAdyenWebhook, adyenRule())
			gw.assertStatus(gw.post("/hook", "", body, "Status", "400"), 400, "")
			gw.assertStatus(gw.post("/hook", "", adyenGenuine), 503, code)
			resolve := client.ResolveRequest{
				Key: adyenRecordKey, Token: gw.getRecord(t, adyenRecordKey).Token,
				Verdict: "not_applied", Actor: "ann", Reason: "looked", Sure: true,
			}
			if _, err := gw.newClient(t).Resolve(t.Context(), resolve); err != nil {
				t.Fatal(err)
			}
			gw.assertStatus(gw.post("/hook", "", adyenGenuine), 200, "")
		}
		shop.assertRuns(t, 3)
	})
}

func TestAnyWebhook_KeepsTheRecordsOfAPlainRoute(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		plain := adyenRule()
		plain.Webhook, plain.Ignore = nil, nil
		before, _ := guard(startCluster(t), shop.serveAdyenWebhook, plain)
		first := before.assertStatus(before.post("/hook?token=1", "", adyenGenuine, "Authorization", "Bearer old"), 200, "")
		gw, _ := guard(before.testCluster, shop.serveAdyenWebhook, adyenRule())
		gw.assertReplayed(first, gw.post("/hook?token=1", "", adyenGenuine))
		gw.assertStatus(gw.post("/hook?token=1", "", adyenForged), 503, codeNotAcknowledged)
		shop.assertRuns(t, 1)
	})
}

func TestCompositeKey(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		var source gateway.KeySource
		if err := source.UnmarshalText([]byte("join:header:x-shop + query:topic+body:/id")); err != nil {
			t.Fatal(err)
		}
		gw, _ := guard(startCluster(t), shop.serveReceipt, gateway.Rule{KeyOptional: true, Keys: []gateway.KeySource{source, {Kind: "query", Name: "key"}}})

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
				gw.assertStatus(first, 400, code)
				continue
			}
			gw.assertReplayed(gw.assertStatus(first, 200, ""), gw.post("/pay?"+c.query, "", c.body, headers...))
			gw.assertKeyStatus(t, idem.StoredKey(c.want, ""), "committed")
		}

		gw.assertStatus(gw.post("/pay", "", "{}"), 200, "")
		shop.assertRuns(t, 8)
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
