package gateway_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
)

func TestProxy_KeepsForwardedHeadersOnlyOfTrustedProxies(t *testing.T) {
	t.Parallel()
	at := startQuietServer(t, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Header["Forwarded"], r.Header["X-Forwarded-Proto"], r.Header["X-Forwarded-Host"])
	})
	for _, rule := range []gateway.Rule{{}, {TrustedProxies: loopbackNetworks}, {TrustedProxies: loopbackNetworks, Mode: gateway.Observe}} {
		gw := startProxy(t, at, rule)
		want := "[proto=https] [https] [shop.example]"
		if rule.TrustedProxies == nil {
			want = "[] [http] [" + gw.server.Listener.Addr().String() + "]"
		}
		resp := gw.post("/", "order-0001", "",
			"Forwarded", "proto=https", "X-Forwarded-Proto", "https", "X-Forwarded-Host", "shop.example")
		if string(resp.body) != want {
			t.Errorf("the service got the forwarding headers %s, want %s", resp.body, want)
		}
	}
}

func TestProxy_WarnsOnceOfAnUntrustedForwardedProto(t *testing.T) {
	t.Parallel()
	var shop countingService
	gw, log := proxyStarter(t)(startCluster(t), shop.serveReceipt, gateway.Rule{})
	gw.assertStatusAndCode(gw.post("/pay", "order-0001", "{}", "X-Forwarded-Proto", "http", "X-Forwarded-For", "192.0.2.1"), 200, "")
	log.assertTimesLogged(t, 0, "level=")
	gw.assertStatusAndCode(gw.send("GET", "/", "", "", "X-Forwarded-Proto", "https"), 200, "")
	gw.assertStatusAndCode(gw.post("/pay", "order-0002", "{}", "X-Forwarded-Proto", "https"), 200, "")
	log.assertTimesLogged(t, 1, "header=X-Forwarded-Proto from=127.0.0.1")
	log.assertTimesLogged(t, 1, "add it to trusted-proxies")

	gw, log = proxyStarter(t)(startCluster(t), shop.serveReceipt, gateway.Rule{TrustedProxies: loopbackNetworks})
	gw.assertStatusAndCode(gw.post("/pay", "order-0001", "{}", "X-Forwarded-Proto", "https"), 200, "")
	log.assertTimesLogged(t, 0, "level=")
}

// After hundreds of concurrent requests there are as many goroutines as before. The
// test runs alone, so that it counts nothing else. e2e has the same test for a process,
// including its memory.
func TestProxyLeaksNoGoroutinesUnderLoad(t *testing.T) {
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		_, _ = w.Write([]byte(strings.Repeat("x", 1000)))
	}))
	defer upstream.Close()
	gw := startProxy(t, upstream.URL, gateway.Rule{})

	callers := nodetest.ShortOrLong(100, 500)
	round := func(n int) {
		var wg sync.WaitGroup
		for c := range callers {
			wg.Go(func() {
				resp := gw.send(http.MethodPost, "/x", fmt.Sprintf("order-%d-%05d", n, c), `{"a":1}`)
				if resp.status != 200 {
					t.Errorf("request under load: response = %d %s (%v), want 200", resp.status, resp.body, resp.err)
				}
			})
		}
		wg.Wait()
	}

	round(0)
	round(1)
	before := runtime.NumGoroutine()
	for n := range 5 {
		round(2 + n)
	}

	// A kept connection has two goroutines on each side, and the number of kept
	// connections varies. A leak would leave one goroutine for each request of the five
	// rounds.
	waitUntil(t, "the goroutines of finished requests have ended", func() bool {
		return runtime.NumGoroutine() <= before+2*callers
	})
	t.Logf("goroutines after %d requests: %d, after %d: %d", 2*callers, before, 7*callers, runtime.NumGoroutine())
}
