package gateway_test

import (
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/onced/onced/gateway"
)

func TestReplay_IsDecompressedUnlessGzipIsAccepted(t *testing.T) {
	t.Parallel()
	gw := startMiddleware(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Encoding", "gzip")
		z := gzip.NewWriter(w)
		fmt.Fprint(z, "paid")
		z.Close()
	}, gateway.Rule{})
	gw.post("/pay", "order-0001", "")
	for accept, zipped := range map[string]bool{"br, GZIP ; q=0.5": true, "*": true, "": false, "br": false, "*, gzip;q=0": false, "identity": false} {
		resp := gw.assertStatusAndCode(gw.post("/pay", "order-0001", "", "Accept-Encoding", accept), 200, "")
		if (resp.header.Get("Content-Encoding") == "gzip") != zipped || (string(resp.body) == "paid") == zipped {
			t.Errorf("replay for Accept-Encoding %q = %v %q, want gzip: %t", accept, resp.header, resp.body, zipped)
		}
	}
}

// A replay suits callers that accept fewer encodings than the first one. A method in a
// header makes a different request.
func TestReplay_IgnoresAcceptEncodingButNotMethodOverride(t *testing.T) {
	t.Parallel()
	upstream := startQuietServer(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
			w.Header().Set("Content-Encoding", "gzip")
		}
		fmt.Fprint(w, `{"receipt":1}`)
	})
	gw := new(bankService).startProxy(t, upstream, nil, gateway.Rule{})
	first := gw.assertStatusAndCode(gw.postPayment("order-0001", "Accept-Encoding: gzip, br"), 200, "")
	gw.assertReplayed(first, gw.postPayment("order-0001", "Accept-Encoding: identity"))
	if e := first.header.Get("Content-Encoding"); e != "" {
		t.Errorf("the response is stored with Content-Encoding %s, which the next caller may not accept", e)
	}
	gw.assertRefusedWithoutLeak(gw.postPayment("order-0001", "X-HTTP-Method-Override: DELETE"), 422, "idempotency_key_conflict")
}

func TestReplay_HasTheTrailers(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		gw, _ := guard(startCluster(t), func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Trailer", "X-Sum")
			fmt.Fprint(w, "body")
			w.Header().Set("X-Sum", "4")
			w.Header().Set(http.TrailerPrefix+"X-Late", "5")
		}, gateway.Rule{})
		gw.assertStatusAndCode(gw.post("/pay", "order-0001", ""), 200, "")
		gw.assertKeyStatus(t, "order-0001", "committed")
		req, _ := http.NewRequest("POST", gw.server.URL+"/pay", nil)
		req.Header.Set("Idempotency-Key", "order-0001")
		res, err := gw.httpClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		body, _ := io.ReadAll(res.Body)
		got := fmt.Sprint(string(body), res.Header["Idempotent-Replayed"], res.Header["X-Sum"], res.Trailer)
		if got != "body[true] [] map[X-Late:[5] X-Sum:[4]]" {
			t.Errorf("replay (body, Idempotent-Replayed, header X-Sum, trailers) = %s, want X-Sum and X-Late only as trailers",
				got)
		}
	})
}
