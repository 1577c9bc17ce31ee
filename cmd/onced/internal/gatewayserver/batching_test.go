package gatewayserver

import (
	"bytes"
	"encoding/pem"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/oncedtest"
)

func TestLoad_BatchingFlagOverridesTheFile(t *testing.T) {
	const top = "upstream = 'http://a.example'\n"
	if c, err := loadConfigText(t, top+"batching = false", "batching", "true"); err != nil || !c.batching {
		t.Errorf("--batching true over false in the file: error = %v, want none and batching on", err)
	}
	if _, err := loadConfigText(t, top, "batching", "off"); err == nil || !strings.Contains(err.Error(), "true or false") {
		t.Errorf("--batching off: error = %v, want one that asks for true or false", err)
	}
}

// Concurrent requests share their calls to the cluster, also with TLS, a token, a wait
// and a trace, unless that is turned off.
func TestConcurrentRequestsAreBatchedUnlessDisabled(t *testing.T) {
	for setting, want := range map[string]bool{"": true, "batching = false": false} {
		t.Run(setting, func(t *testing.T) {
			var claims, commits, effects atomic.Int64
			cluster := oncedtest.New(t)
			node := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if strings.HasSuffix(r.URL.Path, "batch") && r.Header.Get("Authorization") == "Bearer the-token" {
					body, _ := io.ReadAll(r.Body)
					claims.Add(int64(bytes.Count(body, []byte(`"reserve"`))))
					commits.Add(int64(bytes.Count(body, []byte(`"commit"`))))
					r.Body = io.NopCloser(bytes.NewReader(body))
				}
				cluster.ServeHTTP(w, r)
			}))
			defer node.Close()

			service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				effects.Add(1)
				fmt.Fprint(w, r.Header.Get("Idempotency-Key"))
			}))
			defer service.Close()

			ca := filepath.Join(t.TempDir(), "ca.pem")
			if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: node.Certificate().Raw}), 0o600); err != nil {
				t.Fatal(err)
			}
			c, err := loadConfigText(t, setting, "upstream", service.URL, "endpoints", node.URL,
				"ca-file", ca, "token-file", "the-token", "on-duplicate", "wait")
			if err != nil {
				t.Fatal(err)
			}

			cl, err := c.newClusterClient(slog.New(slog.DiscardHandler))
			if err != nil {
				t.Fatal(err)
			}
			defer cl.Close()
			guard, err := gateway.New(gateway.Config{Client: cl, Rules: c.rules})
			if err != nil {
				t.Fatal(err)
			}
			defer guard.Wait(t.Context())

			proxy, keys := guard.Proxy(), int64(0)
			batched := func() bool { return claims.Load() > 0 && commits.Load() > 0 }
			for keys < 64 || want && !batched() && keys < 2000 {
				var callers sync.WaitGroup
				for range 16 {
					keys++
					key := fmt.Sprintf("%032x", keys)
					callers.Go(func() {
						for range 2 {
							w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "/orders", strings.NewReader("{}"))
							r.Header.Set("Idempotency-Key", key)
							r.Header.Set("Authorization", "Bearer "+key)
							r.Header.Set("Traceparent", "00-"+key+"-00f067aa0ba902b7-01")
							if proxy.ServeHTTP(w, r); w.Body.String() != key {
								t.Errorf("request with the key %s: got %d %s, want its own key as the body",
									key, w.Code, w.Body)
							}
						}
					})
				}
				callers.Wait()
			}

			if batched() != want || effects.Load() != keys {
				t.Errorf("%d keys had %d effects, with %d claims and %d commits batched; want one each, batching: %t",
					keys, effects.Load(), claims.Load(), commits.Load(), want)
			}
		})
	}
}
