package gateway_test

import (
	"bytes"
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/onced/onced/gateway"
)

func compressText(coding, text string, level int) string {
	var b bytes.Buffer
	var w io.WriteCloser
	switch coding {
	case "gzip":
		w, _ = gzip.NewWriterLevel(&b, level)
	case "zlib":
		w, _ = zlib.NewWriterLevel(&b, level)
	default:
		w, _ = flate.NewWriter(&b, level)
	}
	io.WriteString(w, text)
	w.Close()
	return b.String()
}

func multipartBody(disposition, value string) string {
	return "--b\r\nContent-Disposition: form-data; " + disposition + "\r\n\r\n" + value + "\r\n--b--\r\n"
}

func TestBodyKey_IsFoundOrRefusedInEachFormatAndEncoding(t *testing.T) {
	const (
		asJSON, asForm, asParts = "application/json", "application/x-www-form-urlencoded", "multipart/form-data; boundary=b"
		call                    = `{"variables":{"key":"KEY"}}`
		guarded, passes         = "guarded", "passes"
		invalid, unreadable     = "idempotency_key_invalid", "invalid_request"
	)
	rows := []struct{ body, media, coding, codec, want string }{
		{call, asJSON, "gzip", "gzip", guarded},
		{call, asJSON, "identity, X-GZIP", "gzip", guarded},
		{call, asJSON, "deflate", "zlib", guarded},
		{call, "text/plain", "deflate", "flate", guarded},
		{"\ufeff" + call, "text/plain", "", "", guarded},
		{"a=%zz;&variables%5Bkey%5D=KEY", asForm, "", "", guarded},
		{"variables.key=KEY&variables[key]=KEY", asForm, "gzip", "gzip", guarded},
		{`variables={"key":"KEY"}`, asForm, "", "", guarded},
		{multipartBody(`name="variables[key]"`, "KEY"), asParts, "", "", guarded},
		{multipartBody(`name="operations"`, call), asParts, "", "", guarded},

		{`[{"query":"q"},` + call + `]`, asJSON, "", "", invalid},
		{`[[` + call + `]]`, "text/plain", "gzip", "gzip", invalid},
		{`{"variables":[{"a":{"key":1}},{"key":"KEY"}]}`, asJSON, "", "", invalid},
		{"0[variables][key]=KEY", asForm, "", "", invalid},
		{"variables[key][]=KEY", asForm, "", "", invalid},
		{multipartBody(`name="operations"`, "["+call+"]"), asParts, "", "", invalid},
		{"variables[key]=KEY&variables[key]=other-key", asForm, "", "", invalid},
		{"\x1b\x03", asJSON, "br", "", unreadable},
		{"\x1f\x8b", asJSON, "gzip", "", unreadable},
		{`{"variables":`, asJSON, "gzip", "gzip", unreadable},
		{"--b\r\nContent-Disposition: form-data; name=a\r\n\r\ncut", asParts, "", "", unreadable},
		{call + strings.Repeat(" ", 2000), asJSON, "gzip", "gzip", "request_too_large"},

		{`{"query":"q"}`, asJSON, "gzip", "gzip", passes},
		{`{"query":"q"}`, asJSON, "gzip", "", passes}, // decoded by an outer handler
		{`[{"query":"q","key":"KEY"},{"variables":{"key":null}}]`, asJSON, "", "", passes},
		{"key=KEY&variables[key]=", asForm, "", "", passes},
		{multipartBody(`name="operations"; filename="a.json"`, call), asParts, "", "", passes},
		{"<key>KEY</key>", "text/xml", "", "", passes},
	}
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		gw, log := guard(startCluster(t), shop.echoBody, gateway.Rule{
			Keys:           []gateway.KeySource{{Kind: "body", Name: "/variables/key"}},
			KeyOptional:    true,
			MaxRequestBody: 1000,
		})
		for i, c := range rows {
			key := fmt.Sprint("order-000", i)
			send := func(level int) (testResponse, string) {
				body, headers := strings.ReplaceAll(c.body, "KEY", key), []string{"Content-Type", c.media}
				if c.codec != "" {
					body = compressText(c.codec, body, level)
				}
				if c.coding != "" {
					headers = append(headers, "Content-Encoding", c.coding)
				}
				return gw.post("/graphql", "", body, headers...), body
			}
			shop.runs.Store(0)
			first, sent := send(gzip.BestCompression)
			again, _ := send(gzip.HuffmanOnly)
			runs := map[string]int64{guarded: 1, passes: 2}[c.want]
			if shop.runs.Load() != runs || runs == 0 && first.code != c.want || runs > 0 && (string(first.body) != sent ||
				again.status != 202) {
				t.Errorf("%+q sent twice: %d runs, response %d %.200q, then %d; want %d runs (%s)",
					c, shop.runs.Load(), first.status, first.body, again.status, runs, c.want)
			}
			if c.want == guarded {
				gw.assertKeyStatus(t, key, "committed")
			}
		}
		log.assertTimesLogged(t, 1, "neither JSON nor a form")
	})
}

// 0.1.0 took a compressed request with a key in its header for a live one.
func TestBodyKey_KeepsTheStoredKeysOfEarlierReleases(t *testing.T) {
	t.Parallel()
	var shop countingService
	gw, _ := middlewareStarter(t)(startCluster(t), shop.serveReceipt, gateway.TradingWebhook())
	gw.assertStatusAndCode(gw.post("/", "order-0001",
		compressText("gzip", `{"mode":"test","idempotencyKey":"order-0002"}`, 1), "Content-Encoding", "gzip"), 200, "")
	gw.assertKeyStatus(t, "order-0001:live", "committed")
	gw.assertStatusAndCode(gw.post("/", "", "mode=test&idempotencyKey=order-0003", "Content-Type", "application/x-www-form-urlencoded"), 200, "")
	gw.assertKeyStatus(t, "order-0003:test", "committed")
	gw.assertStatusAndCode(gw.post("/", "", `[{"symbol":"BTC"}]`), http.StatusBadRequest, "idempotency_key_invalid")
}
