package gateway_test

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// tradeService is a trade worker that fills orders. A test can make it fail softly.
type tradeService struct {
	mu       sync.Mutex
	fills    []string
	softFail bool
}

func (s *tradeService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	s.mu.Lock()
	defer s.mu.Unlock()
	w.Header().Set("Content-Type", "application/json")
	if s.softFail {
		fmt.Fprint(w, `{"success": false, "error":"insufficient margin"}`)
		return
	}
	s.fills = append(s.fills, string(body))
	fmt.Fprintf(w, `{"success":true,"fill":%d}`, len(s.fills))
}

func (s *tradeService) setSoftFail(soft bool) {
	s.mu.Lock()
	s.softFail = soft
	s.mu.Unlock()
}

func (s *tradeService) fillCount() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.fills)
}

// startTradingProxy returns a gateway with the preset trading-webhook in front of a trade service, in a
// namespace with the preset gateway.
func startTradingProxy(t *testing.T) (*testGateway, *tradeService) {
	s := &tradeService{}
	upstream := httptest.NewServer(s)
	t.Cleanup(upstream.Close)
	rule := gateway.TradingWebhook()
	rule.Namespace = "trading"
	gw := startProxy(t, upstream.URL, rule)
	gw.setPolicy(t, "trading", `{"preset":"gateway"}`)
	return gw, s
}

const tradeBody = `{"exchange":"binance","symbol":"BTCUSDT","action":"buy","quantity":0.5}`

// tradeWithFields adds members to a trade.
func tradeWithFields(members string) string {
	return strings.TrimSuffix(tradeBody, "}") + "," + members + "}"
}

// The key is idempotencyKey in the body, then the header, then the trade.
func TestTrading_KeyComesFromBodyHeaderOrFingerprint(t *testing.T) {
	t.Parallel()
	gw, s := startTradingProxy(t)
	gw.assertStatusAndCode(gw.post("/", "", tradeWithFields(`"idempotencyKey":"alert-0001"`)), 200, "")
	gw.assertStatusAndCode(gw.post("/", "alert-0001", tradeWithFields(`"idempotencyKey":"alert-0001"`)),
		409, "idempotency_duplicate")
	gw.assertStatusAndCode(gw.post("/", "alert-0002", tradeBody), 200, "")
	gw.assertStatusAndCode(gw.post("/", "alert-0002", tradeBody), 409, "idempotency_duplicate")
	gw.assertStatusAndCode(gw.post("/", "", tradeBody), 200, "")
	gw.assertStatusAndCode(gw.post("/", "", tradeBody), 409, "idempotency_duplicate")
	if s.fillCount() != 3 {
		t.Errorf("%d fills of three trades that were each sent twice, want 3", s.fillCount())
	}
	for body, code := range map[string]string{
		``:                                     "idempotency_key_missing",
		`{}`:                                   "idempotency_key_missing",
		`{"exchange":"binance"}`:               "invalid_request",
		tradeWithFields(`"mode":"paper"`):      "invalid_request",
		tradeWithFields(`"idempotencyKey":""`): "idempotency_key_missing",
		// A key that is too long is refused; the fingerprint is not used instead.
		tradeWithFields(`"idempotencyKey":"` + strings.Repeat("k", 257) + `"`): "idempotency_key_invalid",
		tradeWithFields(`"idempotencyKey":"` + strings.Repeat("k", 256) + `"`): "idempotency_key_invalid",
	} {
		gw.assertStatusAndCode(gw.post("/", "", body), 400, code)
	}
	if s.fillCount() != 3 {
		t.Errorf("%d fills after the refused trades, want still 3", s.fillCount())
	}
}

// Live and test modes never share a key.
func TestTrading_LiveAndTestModesShareNoKey(t *testing.T) {
	t.Parallel()
	gw, s := startTradingProxy(t)
	live, test := tradeWithFields(`"mode":"live"`), tradeWithFields(`"mode":"test"`)
	gw.assertStatusAndCode(gw.post("/", "alert-0001", live), 200, "")
	gw.assertStatusAndCode(gw.post("/", "alert-0001", test), 200, "")
	gw.assertStatusAndCode(gw.post("/", "alert-0001", live), 409, "idempotency_duplicate")
	gw.assertStatusAndCode(gw.post("/", "alert-0001", test), 409, "idempotency_duplicate")
	gw.assertStatusAndCode(gw.post("/", "", live), 200, "")
	gw.assertStatusAndCode(gw.post("/", "", test), 200, "")
	gw.assertStatusAndCode(gw.post("/", "", test), 409, "idempotency_duplicate")
	if s.fillCount() != 4 {
		t.Errorf("%d fills, want 4: a live and a test trade, each with and without a key", s.fillCount())
	}
}

// A duplicate of a pending or committed trade gets 409 and reaches no exchange.
func TestTrading_PendingOrCommittedDuplicateGets409(t *testing.T) {
	t.Parallel()
	arrived, release := make(chan struct{}), make(chan struct{})
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		arrived <- struct{}{}
		nodetest.Receive(t, release)
		fmt.Fprint(w, `{"success":true}`)
	}))
	t.Cleanup(upstream.Close)
	gw := startProxy(t, upstream.URL, gateway.TradingWebhook())
	first := make(chan testResponse)
	go func() { first <- gw.post("/", "alert-0001", tradeBody) }()
	nodetest.Receive(t, arrived)
	for range 5 {
		gw.assertStatusAndCode(gw.post("/", "alert-0001", tradeBody), 409, "idempotency_in_flight")
	}
	close(release)
	gw.assertStatusAndCode(nodetest.Receive(t, first), 200, "")
	for range 5 {
		gw.assertStatusAndCode(gw.post("/", "alert-0001", tradeBody), 409, "idempotency_duplicate")
	}
}

// A 2xx with success:false releases the key, and a retry may fill.
func TestTrading_SoftFailReleasesTheKey(t *testing.T) {
	t.Parallel()
	gw, s := startTradingProxy(t)
	s.setSoftFail(true)
	for range 3 {
		resp := gw.assertStatusAndCode(gw.post("/", "alert-0001", tradeBody), 200, "")
		if !bytes.Contains(resp.body, []byte("insufficient margin")) || resp.header.Get("Onced-Outcome") != "released" {
			t.Errorf("soft failure: response = %v %s, want the service's body and Onced-Outcome: released",
				resp.header, resp.body)
		}
	}
	s.setSoftFail(false)
	gw.assertStatusAndCode(gw.post("/", "alert-0001", tradeBody), 200, "")
	gw.assertStatusAndCode(gw.post("/", "alert-0001", tradeBody), 409, "idempotency_duplicate")
	if s.fillCount() != 1 {
		t.Errorf("%d fills after soft failures, a success and its duplicate, want 1", s.fillCount())
	}
}

// A soft failure is also found in a compressed response. If the response cannot be read,
// the key is uncertain.
func TestTrading_SoftFailIsFoundInEncodedResponses(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		encoding string
		body     []byte
		want     string
	}{
		"gzip, failed":    {"gzip", gzipText(`{"success":false}`), "released"},
		"gzip, filled":    {"gzip", gzipText(`{"success":true}`), "committed"},
		"gzip, broken":    {"gzip", []byte("no gzip"), "uncertain"},
		"another":         {"br", []byte("?"), "uncertain"},
		"no JSON":         {"", []byte("filled"), "committed"},
		"large":           {"", append([]byte(`{"success":false,"x":"`), append(bytes.Repeat([]byte("x"), 2<<20), `"}`...)...), "uncertain"},
		"above the cap":   {"", append([]byte(`{"x":"`), append(bytes.Repeat([]byte("x"), 300<<10), `","success":false}`...)...), "released"},
		"spelt otherwise": {"", []byte(" { \"success\" :\tfalse } "), "released"},
		"a string":        {"", []byte(`{"success":"false"}`), "committed"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if e := r.Header.Get("Accept-Encoding"); e != "identity" {
					t.Errorf("the service got Accept-Encoding %q, want identity", e)
				}
				if c.encoding != "" {
					w.Header().Set("Content-Encoding", c.encoding)
				}
				_, _ = w.Write(c.body)
			}))
			defer upstream.Close()

			gw := startProxy(t, upstream.URL, gateway.TradingWebhook())
			if resp := gw.assertStatusAndCode(gw.post("/", "alert-0001", tradeBody), 200, ""); !bytes.Equal(resp.body, c.body) {
				t.Errorf("the caller got %d bytes, want the service's %d unchanged", len(resp.body), len(c.body))
			}
			gw.assertKeyStatus(t, "alert-0001:live", c.want)
		})
	}
}

// If the cluster does not respond, the request fails and the exchange is not called.
func TestTrading_UnavailableClusterGives503(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	gw, s := startTradingProxy(t)
	gw.guard.ExpectTimeout(gateway.SetRealClaimTimeout)
	gw.withLock(func() { gw.fault = &idem.Error{Code: idem.CodeUnavailable, Applied: idem.AppliedNo} })
	gw.assertStatusAndCode(gw.post("/", "alert-0001", tradeBody), 503, "idempotency_unavailable")
	gw.assertStatusAndCode(gw.post("/", "", tradeBody), 503, "idempotency_unavailable")
	if s.fillCount() != 0 {
		t.Errorf("%d fills while the cluster is unavailable, want 0", s.fillCount())
	}
}

// After the ttl the key is free again.
func TestTrading_KeyRunsAgainAfterItsTTL(t *testing.T) {
	t.Parallel()
	gw, s := startTradingProxy(t)
	began := time.Now()
	at := func(after time.Duration) { gw.withLock(func() { gw.frozenTime = began.Add(after) }) }
	at(0)
	gw.assertStatusAndCode(gw.post("/", "alert-0001", tradeBody), 200, "")
	at(4*time.Minute + 59*time.Second)
	gw.assertStatusAndCode(gw.post("/", "alert-0001", tradeBody), 409, "idempotency_duplicate")
	at(5*time.Minute + time.Second)
	gw.assertStatusAndCode(gw.post("/", "alert-0001", tradeBody), 200, "")
	if s.fillCount() != 2 {
		t.Errorf("%d fills, want 2: the first, and one after the ttl", s.fillCount())
	}
}

// The minute boundary (docs/reference/semantics.md, section 9): the same trade at 11:59:59.9 and
// 12:00:00.1 fills once. A minute after the first one settled, it fills again.
func TestTrading_FillsOnceAcrossAMinuteBoundary(t *testing.T) {
	t.Parallel()
	gw, s := startTradingProxy(t)
	noon := time.Now().UTC().Add(24 * time.Hour).Truncate(24 * time.Hour).Add(12 * time.Hour)
	at := func(after time.Duration) { gw.withLock(func() { gw.frozenTime = noon.Add(after) }) }
	at(-100 * time.Millisecond)
	gw.assertStatusAndCode(gw.post("/", "", tradeBody), 200, "")
	at(100 * time.Millisecond)
	gw.assertStatusAndCode(gw.post("/", "", tradeBody), 409, "idempotency_duplicate")
	at(29 * time.Second)
	gw.assertStatusAndCode(gw.post("/", "", tradeBody), 409, "idempotency_duplicate")
	if s.fillCount() != 1 {
		t.Fatalf("%d fills of one trade across the minute boundary, want 1", s.fillCount())
	}
	at(time.Minute)
	gw.assertStatusAndCode(gw.post("/", "", tradeBody), 200, "")
	if s.fillCount() != 2 {
		t.Errorf("%d fills after the same trade a minute later, want 2", s.fillCount())
	}
	// The same minute is the same intent, however long ago it settled.
	at(time.Minute + 45*time.Second)
	gw.assertStatusAndCode(gw.post("/", "", tradeBody), 409, "idempotency_duplicate")
	// Within one minute, the same trade with other extra fields is a conflict.
	at(3 * time.Minute)
	gw.assertStatusAndCode(gw.post("/", "", tradeWithFields(`"x":1`)), 200, "")
	at(3*time.Minute + 10*time.Second)
	gw.assertStatusAndCode(gw.post("/", "", tradeWithFields(`"x":2`)), 422, "idempotency_key_conflict")
}
