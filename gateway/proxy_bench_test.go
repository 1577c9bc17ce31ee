package gateway_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/onced/onced/gateway"
)

// BenchmarkProxy measures the proxy without the cluster: decisions come from a state
// machine in this process, without a log. scripts/bench.sh gateway measures everything
// together.
func BenchmarkProxy(b *testing.B) {
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		fmt.Fprint(w, `{"success":true}`)
	}))
	defer upstream.Close()
	gw := startProxy(b, upstream.URL, gateway.Rule{})
	transport := &http.Transport{}
	defer transport.CloseIdleConnections()

	post := func(b *testing.B, url, key, replayed string) {
		req, _ := http.NewRequest("POST", url, strings.NewReader(`{"amount":10}`))
		req.GetBody = nil
		req.Header.Set("Content-Type", "application/json")
		req.Header.Set("Idempotency-Key", key)
		res, err := transport.RoundTrip(req)
		if err != nil {
			b.Fatal(err)
		}
		_, _ = io.Copy(io.Discard, res.Body)
		res.Body.Close()
		if res.StatusCode != 200 || res.Header.Get("Idempotent-Replayed") != replayed {
			b.Fatalf("POST: status %d with headers %v, want 200 and Idempotent-Replayed: %q",
				res.StatusCode, res.Header, replayed)
		}
	}

	n := 0
	b.Run("upstream alone", func(b *testing.B) {
		for b.Loop() {
			post(b, upstream.URL, "order-0000", "")
		}
	})

	for name, format := range map[string]string{"first request": "order-%030d", "first request with a UUID": "abcdef09-0000-4000-8000-%012d"} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				n++
				post(b, gw.server.URL, fmt.Sprintf(format, n), "false")
				select { // nobody reads the events
				case <-gw.events:
				default:
				}
			}
		})
	}

	b.Run("replay", func(b *testing.B) {
		b.ReportAllocs()
		post(b, gw.server.URL, "order-replay", "false")
		for b.Loop() {
			post(b, gw.server.URL, "order-replay", "true")
			select {
			case <-gw.events:
			default:
			}
		}
	})
}

// BenchmarkCookies measures replays in a middleware. A third of the cookies are of vendors, and do not count as credentials.
func BenchmarkCookies(b *testing.B) {
	gw := newTestGateway(b, gateway.Rule{})
	guarded := gw.guard.Middleware(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	for _, count := range []int{0, 5, 50, 300} {
		var cookies []string
		for i := range count {
			name := []string{"_ga_K%dX", "preferred_view_%d", "wp-settings-time-%d"}[i%3]
			cookies = append(cookies, fmt.Sprintf(name+"=%024x", i*7919%1000, i))
		}
		b.Run(fmt.Sprint(count), func(b *testing.B) {
			b.ReportAllocs()
			header := http.Header{"Idempotency-Key": {fmt.Sprintf("order-%04d", count)}}
			if count > 0 {
				header.Set("Cookie", strings.Join(cookies, "; "))
			}
			for b.Loop() {
				r, w := httptest.NewRequest(http.MethodPost, "/orders", nil), httptest.NewRecorder()
				r.Header = header.Clone()
				if guarded.ServeHTTP(w, r); w.Code != http.StatusOK {
					b.Fatalf("status %d, want 200: %s", w.Code, w.Body)
				}
				<-gw.events
			}
		})
	}
}
