package gateway_test

import (
	"testing"

	"github.com/onced/onced/gateway"
)

func TestFormKey_CountsOnlyIfNoOtherSourceHasAKey(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		gw, _ := guard(startCluster(t), shop.serveReceipt, gateway.Rule{Keys: []gateway.KeySource{
			{Kind: "body", Name: "/order"}, {Kind: "body", Name: "/id"}, {Kind: "query", Name: "key"}, {Kind: "header", Name: "Idempotency-Key"},
		}})

		for _, c := range []struct{ path, header, media, body, coding, wantKey string }{
			{"/pay", "", urlEncodedType, "order=order-0001", "", "order-0001"},
			{"/pay", "click-0001", urlEncodedType, "order=order-0001", "", "click-0001"},
			{"/pay", "click-0002", urlEncodedType, "order=order-0001", "", "click-0002"},
			{"/pay", "click-0003", multipartType, multipartBody(`name="order"`, "order-0001"), "", "click-0003"},
			{"/pay", "click-0004", urlEncodedType, "order=order-0001&order=order-0002&id=order-0003", "", "click-0004"},
			{"/pay", "click-0005", "application/json", string(gzipText(`{"order":"order-0001"}`)), "gzip", "click-0005"},
			{"/pay?key=click-0006", "", urlEncodedType, "order=order-0001", "", "click-0006"},
			{"/pay", "", urlEncodedType, "order=order-0004&order=order-0004&id=order-0004", "", "order-0004"},

			{"/pay", "", urlEncodedType, "order=order-0005&id=order-0006", "", ""},
			{"/pay", "", urlEncodedType, "order=order-0005&order=order-0006", "", ""},
			{"/pay?key=click-0007", "click-0008", urlEncodedType, "order=order-0005", "", ""},
			{"/pay", "click-0007", "application/json", `{"order":"order-0005"}`, "", ""},
		} {
			headers := []string{"Content-Type", c.media}
			if c.coding != "" {
				headers = append(headers, "Content-Encoding", c.coding)
			}
			shop.runs.Store(0)
			got := gw.post(c.path, c.header, c.body, headers...)

			if c.wantKey == "" {
				gw.assertStatusAndCode(got, 400, "idempotency_key_invalid")
				shop.assertRuns(t, 0)
				continue
			}
			gw.assertKeyStatus(t, c.wantKey, "committed")
			shop.assertRuns(t, 1)
		}
	})
}
