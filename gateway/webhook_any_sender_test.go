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
	"github.com/onced/onced/internal/lab/nodetest"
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
		writeOwnStatus(w, status)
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

func TestAnyWebhook_AdyenEventRunsOnceDespiteForgeries(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		gw, log := guard(startCluster(t), shop.serveAdyenWebhook, adyenRule())
		gw.assertStatusAndCode(gw.post("/hook", "", adyenForged), 401, "")
		first := gw.assertStatusAndCode(gw.post("/hook?token=1", "", adyenGenuine), 200, "")
		gw.assertReplayed(first, gw.post("/hook?token=2", "", adyenCopy, "Authorization", "Bearer new"))
		gw.assertStatusAndCode(gw.post("/hook", "", adyenForged), 503, codeNotAcknowledged)
		gw.assertStatusAndCode(gw.post("/hook?endpoint=2", "", adyenGenuine), 503, codeNotAcknowledged)
		gw.assertKeyStatus(t, adyenRecordKey, "committed")
		shop.assertRuns(t, 1)

		gw.assertStatusAndCode(gw.post("/hook", "", adyenEvent("CAPTURE", 1130, signAdyenEvent("CAPTURE", 1130), "")), 200, "")
		gw.withLock(func() { gw.clockOffset += 48 * time.Hour })
		gw.assertStatusAndCode(gw.post("/hook", "", adyenCopy), 200, "")
		gw.assertStatusAndCode(gw.post("/hook", "", adyenForged), 503, codeNotAcknowledged)
		gw.assertStatusAndCode(gw.post("/hook", "", strings.Replace(adyenGenuine, "pspReference", "other", 1)),
			400, "idempotency_key_missing")
		shop.assertRuns(t, 2)
		log.assertTimesLogged(t, 2, "used with another body")
		log.assertTimesLogged(t, 1, "its key is missing or malformed")
		log.assertTimesLogged(t, 0, "responded with 401")
	})
}

func TestAnyWebhook_GenuineEventRunsOnceItsKeyIsReleased(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		gw, _ := guard(startCluster(t), shop.serveAdyenWebhook, adyenRule())
		gw.assertStatusAndCode(gw.post("/hook", "", adyenForged, "Status", "429"), 429, "")
		gw.assertStatusAndCode(gw.post("/hook", "", adyenGenuine), 200, "")
		shop.assertRuns(t, 1)

		for body, code := range map[string]string{adyenForged: codeNotAcknowledged, adyenGenuine: "idempotency_uncertain"} {
			gw, _ = guard(startCluster(t), shop.serveAdyenWebhook, adyenRule())
			gw.assertStatusAndCode(gw.post("/hook", "", body, "Status", "400"), 400, "")
			gw.assertStatusAndCode(gw.post("/hook", "", adyenGenuine), 503, code)
			resolve := client.ResolveRequest{
				Key: adyenRecordKey, Token: gw.getRecord(t, adyenRecordKey).Token,
				Verdict: "not_applied", Actor: "ann", Reason: "looked", Sure: true,
			}
			if _, err := gw.newClient(t).Resolve(t.Context(), resolve); err != nil {
				t.Fatal(err)
			}
			gw.assertStatusAndCode(gw.post("/hook", "", adyenGenuine), 200, "")
		}
		shop.assertRuns(t, 3)
	})
}

func TestAnyWebhook_ReplaysRecordsFromBeforeThePreset(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		plain := adyenRule()
		plain.Webhook, plain.Ignore = nil, nil
		before, _ := guard(startCluster(t), shop.serveAdyenWebhook, plain)
		first := before.assertStatusAndCode(before.post("/hook?token=1", "", adyenGenuine, "Authorization", "Bearer old"), 200, "")
		gw, _ := guard(before.testCluster, shop.serveAdyenWebhook, adyenRule())
		gw.assertReplayed(first, gw.post("/hook?token=1", "", adyenGenuine))
		gw.assertStatusAndCode(gw.post("/hook?token=1", "", adyenForged), 503, codeNotAcknowledged)
		shop.assertRuns(t, 1)
	})
}

func TestAnyWebhook_PendingEventGets503(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var gw *testGateway
		during := make(chan testResponse, 1)
		gw, _ = guard(startCluster(t), func(w http.ResponseWriter, _ *http.Request) {
			during <- gw.send("POST", "/hook", "", adyenCopy)
		}, adyenRule())
		gw.assertStatusAndCode(gw.post("/hook", "", adyenGenuine), 200, "")
		if resp := gw.assertStatusAndCode(nodetest.Receive(t, during), 503, "idempotency_in_flight"); resp.header.Get("Retry-After") == "" {
			t.Error("the 503 for an event in flight has no Retry-After")
		}
	})
}
