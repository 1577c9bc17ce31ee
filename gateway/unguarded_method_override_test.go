package gateway_test

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/onced/onced/gateway"
)

const (
	urlEncodedType = "application/x-www-form-urlencoded"
	multipartType  = "multipart/form-data; boundary=b"
)

func multipartWithMethod(file, method string) string {
	const head = "--b\r\nContent-Disposition: form-data; name="
	return head + "\"f\"; filename=\"f\"\r\n\r\n" + file + "\r\n" + head + "\"_method\"\r\n\r\n" + method + "\r\n--b--\r\n"
}

func TestMethodField_CannotReachAGuardedAction(t *testing.T) {
	t.Parallel()
	large := strings.Repeat("x", gateway.DefaultMaxRequestBody+100)
	var runs atomic.Int64
	shop := func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		runs.Add(1)
		fmt.Fprintf(w, "%x", sha256.Sum256(body))
	}
	patch, post := []string{"PATCH"}, []string{"POST"}
	rules := []gateway.Rule{
		{Path: "/orders/{id}", Methods: patch},
		{Path: "/observed", Methods: patch, Mode: gateway.Observe},
		{Path: "/optional", KeyOptional: true},
		{Path: "/header/*", Methods: post, KeyOptional: true},
		{Path: "/body/*", Methods: post, KeyOptional: true, Keys: []gateway.KeySource{{Kind: "body", Name: "/key"}}},
		{Path: "/header/pay", Methods: patch},
		{Path: "/body/pay", Methods: patch},
		{Path: "/*", Methods: []string{}},
	}
	upstream := parseURLOrFail(t, startQuietServer(t, shop))
	for i := range rules {
		rules[i].Upstream = upstream
	}

	for _, middleware := range []bool{false, true} {
		gw, log := startCluster(t).upgradeAndNewGatewayWithLog(t, rules...)
		if middleware {
			gw.startServerAndClient(gw.guard.Middleware(http.HandlerFunc(shop)))
		} else {
			gw.startServerAndClient(gw.guard.Proxy())
		}

		for _, c := range []struct {
			path, media, body string
			refused           bool
			headers           []string
		}{
			{"/orders/7", urlEncodedType, "_method=patch&card=1", true, nil},
			{"/orders/7", urlEncodedType + "; charset=UTF-8", "_method=get&%5Fmethod=%50atch", true, nil},
			{"/orders/7", urlEncodedType, "_method[]=patch", true, nil},
			{"/orders/7", "multipart/form-data", "[_method]=patch", true, nil},
			{"/orders/7", "multipart/mixed; boundary=b", "--b\r\nContent-Disposition: attachment; name='_method'\r\n\r\npatch\r\n--b--", true, nil},
			{"/orders/7", urlEncodedType, "a=1", true, []string{"X_HTTP_METHOD_OVERRIDE", "PATCH"}},
			{"/orders/7", "application/json", "{}", true, []string{"X-HTTP-Method-Override", "PATCH, PATCH"}},
			{"/header/pay", urlEncodedType, "a=1", true, []string{"X_Method_Override", "get,\tpatch,"}},
			{"/orders/7", "", "a=1;.method=PATCH", true, nil},
			{"/orders/7?_method=PATCH", "application/json", "{}", true, nil},
			{"/orders/7", multipartType, multipartWithMethod("", "patch"), true, nil},
			{"/orders/7", urlEncodedType, string(gzipText("_method=patch")), true, []string{"Content-Encoding", "gzip"}},
			{"/orders/7", urlEncodedType, "a=" + large + "&_method=patch", true, nil},
			{"/orders/7", multipartType, multipartWithMethod(large, "patch"), true, nil},
			{"/orders//7", urlEncodedType, "_method=patch", true, nil},
			{"/header/pay", urlEncodedType, "_method=patch", true, nil},
			{"/header/pay", urlEncodedType, "", true, []string{"X-HTTP-Method-Override", "PATCH"}},
			{"/body/pay", urlEncodedType, "_method=patch", true, nil},

			{"/orders/7", urlEncodedType, "_method=delete&payment_method=patch&a=_method%3Dpatch", false, nil},
			{"/orders/7", urlEncodedType, "a=" + large, false, nil},
			{"/orders/7", multipartType, multipartWithMethod(large+"&_method=patch&", "put"), false, nil},
			{"/orders/7", multipartType, large, false, nil},
			{"/orders/7", "text/plain", "_method=patch", false, nil},
			{"/orders/7", urlEncodedType, "a=1", false, []string{"X-HTTP-Method-Override", "PUT, GET,"}},
			{"/observed", urlEncodedType, "a=1", false, []string{"X-HTTP-Method-Override", "PATCH, PATCH"}},
			{"/orders/7/address", urlEncodedType, "_method=patch", false, nil},
			{"/observed", urlEncodedType, "_method=patch", false, nil},
			{"/optional", urlEncodedType, "_method=patch", false, nil},
			{"/body/pay", urlEncodedType, "a=1", false, nil},
			{"/body/pay", urlEncodedType, "_method=patch&key=order-0001", false, nil},
		} {
			got := gw.post(c.path, "", c.body, append(c.headers, "Content-Type", c.media)...)
			ran, whole := runs.Swap(0), string(got.body) == fmt.Sprintf("%x", sha256.Sum256([]byte(c.body)))
			if c.refused && (ran != 0 || got.status != 400) || !c.refused && (ran != 1 || !whole) {
				t.Errorf("middleware %t, POST %s with %.60q: %d runs and %d %s (%v), want refused = %t",
					middleware, c.path, c.body, ran, got.status, got.body, got.err, c.refused)
			}
		}
		log.assertTimesLogged(t, 3, "add POST to methods")
	}
}

func TestMethodOverride_SeveralValuesAreRefusedForAnyUnguardedMethod(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		gw, log := guard(startCluster(t), shop.serveReceipt, gateway.Rule{Methods: []string{"PATCH"}})
		gw.assertStatusAndCode(gw.send("GET", "/pay", "", "", "X-HTTP-Method", "GET, PATCH"), 400, "invalid_request")
		shop.assertRuns(t, 0)

		gw.assertStatusAndCode(gw.send("PUT", "/pay?_method=patch", "", "{}", "X-HTTP-Method", "GET, PUT"), 200, "")
		gw.assertStatusAndCode(gw.send("PATCH", "/pay", "order-0001", "{}", "X-HTTP-Method", "GET, PATCH"), 200, "")
		log.assertTimesLogged(t, 0, "add POST to methods")
	})
}

func TestMethodField_JSONWarnsOnceForEachRoute(t *testing.T) {
	t.Parallel()
	const warning = "a retry runs again: add POST to methods"
	gw, log := startCluster(t).upgradeAndNewGatewayWithLog(t,
		gateway.Rule{Path: "/orders/{id}", Methods: []string{"PUT", "PATCH"}},
		gateway.Rule{Path: "/refunds", Methods: []string{"DELETE"}},
		gateway.Rule{Path: "/observed", Methods: []string{"PATCH"}, Mode: gateway.Observe},
		gateway.Rule{Path: "/optional", KeyOptional: true})
	gw.startServerAndClient(gw.guard.Middleware(http.HandlerFunc(new(countingService).serveReceipt)))

	for _, c := range []struct {
		path, media string
		warnings    int
	}{
		{"/observed", "application/json", 0},
		{"/optional", "application/json", 0},
		{"/cart", "application/json", 0},
		{"/orders/7", urlEncodedType, 0},
		{"/orders/7", "application/json", 1},
		{"/orders/8", "application/json", 1},
		{"/refunds", "application/vnd.api+JSON; charset=utf-8", 2},
	} {
		gw.assertStatusAndCode(gw.post(c.path, "", `{"_method":"patch"}`, "Content-Type", c.media), 200, "")
		log.assertTimesLogged(t, c.warnings, warning)
	}
}

func TestMethodField_NoOtherPathsBodyIsRead(t *testing.T) {
	t.Parallel()
	gw := newTestGateway(t, gateway.Rule{Path: "/pay", Methods: []string{"PATCH"}}, gateway.Rule{Methods: []string{}})
	body := strings.NewReader("_method=patch")
	gw.guard.ProxyToHandler(http.NotFoundHandler()).ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("POST", "/cart", body))
	if body.Len() == 0 {
		t.Error("the guard has read the body")
	}
}

func TestMethodField_PassesIfAnOuterGuardHasClaimedThePOST(t *testing.T) {
	t.Parallel()
	var shop countingService
	inner := newTestGateway(t, gateway.Rule{Methods: []string{"PATCH"}}).guard.Middleware(http.HandlerFunc(shop.serveReceipt))
	gw := startMiddleware(t, inner.ServeHTTP, gateway.Rule{})
	gw.assertReplayed(gw.post("/pay?_method=patch", "order-0001", ""), gw.post("/pay?_method=patch", "order-0001", ""))
	shop.assertRuns(t, 1)
}

// A form in which net/http finds _method=patch is refused, and any that passes is whole.
func FuzzMethodField(f *testing.F) {
	f.Add(urlEncodedType, "a=1&_method=patch")
	f.Add(multipartType, multipartWithMethod("x", "patch"))
	f.Add(multipartType, multipartWithMethod("x", "put"))
	guard, err := gateway.New(gateway.Config{Client: startCluster(f).newClient(f), Rules: []gateway.Rule{{Methods: []string{"PATCH"}}}})
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, media, body string) {
		q := httptest.NewRequest("POST", "/pay", strings.NewReader(body))
		q.Header.Set("Content-Type", media)
		guard.Middleware(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			got, _ := io.ReadAll(r.Body)
			r.Body = io.NopCloser(strings.NewReader(body))
			if string(got) != body || strings.EqualFold(r.FormValue("_method"), "patch") {
				t.Errorf("the handler got %q of %q as %q", got, body, media)
			}
		})).ServeHTTP(httptest.NewRecorder(), q)
	})
}
