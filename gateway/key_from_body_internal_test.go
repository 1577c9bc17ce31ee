package gateway

import (
	"net/http/httptest"
	"testing"

	"github.com/onced/onced/gateway/internal/payload"
)

func FuzzBodyKey(f *testing.F) {
	for i, body := range []string{`[{"a":{"key":"order-0001"}}]`, "a[key]=order-0001&payload=[{}]", "--b\r\n\r\nx\r\n--b--", "\x1f\x8b\x08"} {
		f.Add([]byte(body), uint8(i))
	}
	rule, _ := Rule{Keys: []KeySource{{FromBody, "/a/key"}, {FromFingerprint, "trade"}}, MaxRequestBody: 1 << 16}.validateAndSetDefaults()
	f.Fuzz(func(t *testing.T, body []byte, kind uint8) {
		q := httptest.NewRequest("POST", "/", nil)
		q.Header.Set("Content-Type", []string{"text/plain", "application/x-www-form-urlencoded", "multipart/form-data; boundary=b"}[kind%3])
		q.Header.Set("Content-Encoding", []string{"", "", "", "gzip", "deflate"}[kind%5])
		id, e := rule.extractKey(&payload.Request{HTTP: q, Body: body})
		if named := id.key != "" || id.fingerprint != nil; e == nil && !named || id.absent && id.key != "" {
			t.Errorf("extractKey = %+v, %v; want a key, a fingerprint or an error, and no key that is marked absent",
				id, e)
		}
	})
}
