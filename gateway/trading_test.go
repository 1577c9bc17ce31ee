package gateway_test

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

func mustURL(t *testing.T, s string) *url.URL {
	t.Helper()
	u, err := url.Parse(s)
	if err != nil {
		t.Fatal(err)
	}
	return u
}

// desk is a trade worker that fills orders. A test can make it fail softly.
type desk struct {
	mu    sync.Mutex
	fills []string
	soft  bool
}

func (d *desk) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	d.mu.Lock()
	defer d.mu.Unlock()
	w.Header().Set("Content-Type", "application/json")
	if d.soft {
		fmt.Fprint(w, `{"success": false, "error":"insufficient margin"}`)
		return
	}
	d.fills = append(d.fills, string(body))
	fmt.Fprintf(w, `{"success":true,"fill":%d}`, len(d.fills))
}

func (d *desk) set(soft bool) {
	d.mu.Lock()
	d.soft = soft
	d.mu.Unlock()
}

func (d *desk) count() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.fills)
}

// newTrading returns a gateway with the preset trading-webhook in front of a trade service, in a
// namespace with the preset gateway.
func newTrading(t *testing.T) (*front, *desk) {
	d := &desk{}
	upstream := httptest.NewServer(d)
	t.Cleanup(upstream.Close)
	rule := gateway.TradingWebhook()
	rule.Namespace = "trading"
	f := newFront(t, upstream.URL, rule)
	f.policy(t, "trading", `{"preset":"gateway"}`)
	return f, d
}

const trade = `{"exchange":"binance","symbol":"BTCUSDT","action":"buy","quantity":0.5}`

// withMember adds members to a trade.
func withMember(members string) string {
	return strings.TrimSuffix(trade, "}") + "," + members + "}"
}

// The key is idempotencyKey in the body, then the header, then the trade.
func TestHoox_KeyResolution(t *testing.T) {
	t.Parallel()
	f, d := newTrading(t)
	f.is(f.post("/", "", withMember(`"idempotencyKey":"alert-0001"`)), 200, "")
	f.is(f.post("/", "alert-0001", withMember(`"idempotencyKey":"alert-0001"`)), 409, "idempotency_duplicate")
	f.is(f.post("/", "alert-0002", trade), 200, "")
	f.is(f.post("/", "alert-0002", trade), 409, "idempotency_duplicate")
	f.is(f.post("/", "", trade), 200, "")
	f.is(f.post("/", "", trade), 409, "idempotency_duplicate")
	if d.count() != 3 {
		t.Errorf("%d fills of three trades that were each sent twice, want 3", d.count())
	}
	for body, code := range map[string]string{
		``:                                "idempotency_key_missing",
		`{}`:                              "idempotency_key_missing",
		`{"exchange":"binance"}`:          "invalid_request",
		withMember(`"mode":"paper"`):      "invalid_request",
		withMember(`"idempotencyKey":""`): "idempotency_key_missing",
		// A key that is too long is refused; the fingerprint is not used instead.
		withMember(`"idempotencyKey":"` + strings.Repeat("k", 257) + `"`): "idempotency_key_invalid",
		withMember(`"idempotencyKey":"` + strings.Repeat("k", 256) + `"`): "idempotency_key_invalid",
	} {
		f.is(f.post("/", "", body), 400, code)
	}
	if d.count() != 3 {
		t.Errorf("%d fills after the refused trades, want still 3", d.count())
	}
}

// Live and test modes never share a key.
func TestHoox_ModesNeverMeet(t *testing.T) {
	t.Parallel()
	f, d := newTrading(t)
	live, test := withMember(`"mode":"live"`), withMember(`"mode":"test"`)
	f.is(f.post("/", "alert-0001", live), 200, "")
	f.is(f.post("/", "alert-0001", test), 200, "")
	f.is(f.post("/", "alert-0001", live), 409, "idempotency_duplicate")
	f.is(f.post("/", "alert-0001", test), 409, "idempotency_duplicate")
	f.is(f.post("/", "", live), 200, "")
	f.is(f.post("/", "", test), 200, "")
	f.is(f.post("/", "", test), 409, "idempotency_duplicate")
	if d.count() != 4 {
		t.Errorf("%d fills, want 4: a live and a test trade, each with and without a key", d.count())
	}
}

// A duplicate of a pending or committed trade gets 409 and reaches no exchange.
func TestHoox_ReservePendingOrCommittedIs409(t *testing.T) {
	t.Parallel()
	arrived, release := make(chan struct{}), make(chan struct{})
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		arrived <- struct{}{}
		nodetest.Receive(t, release)
		fmt.Fprint(w, `{"success":true}`)
	}))
	t.Cleanup(upstream.Close)
	f := newFront(t, upstream.URL, gateway.TradingWebhook())
	first := make(chan got)
	go func() { first <- f.post("/", "alert-0001", trade) }()
	nodetest.Receive(t, arrived)
	for range 5 {
		f.is(f.post("/", "alert-0001", trade), 409, "idempotency_in_flight")
	}
	close(release)
	f.is(nodetest.Receive(t, first), 200, "")
	for range 5 {
		f.is(f.post("/", "alert-0001", trade), 409, "idempotency_duplicate")
	}
}

// A 2xx with success:false releases the key, and a retry may fill.
func TestHoox_SoftFailReleases(t *testing.T) {
	t.Parallel()
	f, d := newTrading(t)
	d.set(true)
	for range 3 {
		g := f.is(f.post("/", "alert-0001", trade), 200, "")
		if !bytes.Contains(g.body, []byte("insufficient margin")) || g.header.Get("Onced-Outcome") != "released" {
			t.Errorf("soft failure: response = %v %s, want the service's body and Onced-Outcome: released",
				g.header, g.body)
		}
	}
	d.set(false)
	f.is(f.post("/", "alert-0001", trade), 200, "")
	f.is(f.post("/", "alert-0001", trade), 409, "idempotency_duplicate")
	if d.count() != 1 {
		t.Errorf("%d fills after soft failures, a success and its duplicate, want 1", d.count())
	}
}

// A soft failure is also found in a compressed response. If the response cannot be read,
// the key is uncertain.
func TestHoox_SoftFailInEncodings(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		encoding string
		body     []byte
		want     string
	}{
		"gzip, failed":    {"gzip", zipped(`{"success":false}`), "released"},
		"gzip, filled":    {"gzip", zipped(`{"success":true}`), "committed"},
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

			f := newFront(t, upstream.URL, gateway.TradingWebhook())
			if g := f.is(f.post("/", "alert-0001", trade), 200, ""); !bytes.Equal(g.body, c.body) {
				t.Errorf("the caller got %d bytes, want the service's %d unchanged", len(g.body), len(c.body))
			}
			f.want(t, "alert-0001:live", c.want)
		})
	}
}

// If the cluster does not respond, the request fails and the exchange is not called.
func TestHoox_FailClosed503(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	f, d := newTrading(t)
	f.guard.ExpectTimeout(gateway.OfClaim)
	f.set(func() { f.fault = &idem.Error{Code: idem.CodeUnavailable, Applied: idem.AppliedNo} })
	f.is(f.post("/", "alert-0001", trade), 503, "idempotency_unavailable")
	f.is(f.post("/", "", trade), 503, "idempotency_unavailable")
	if d.count() != 0 {
		t.Errorf("%d fills while the cluster is unavailable, want 0", d.count())
	}
}

// After the ttl the key is free again. An uncertain order is not
// executed again because of that.
func TestHoox_TTL(t *testing.T) {
	t.Parallel()
	f, d := newTrading(t)
	began := time.Now()
	at := func(after time.Duration) { f.set(func() { f.at = began.Add(after) }) }
	at(0)
	f.is(f.post("/", "alert-0001", trade), 200, "")
	at(4*time.Minute + 59*time.Second)
	f.is(f.post("/", "alert-0001", trade), 409, "idempotency_duplicate")
	at(5*time.Minute + time.Second)
	f.is(f.post("/", "alert-0001", trade), 200, "")
	if d.count() != 2 {
		t.Errorf("%d fills, want 2: the first, and one after the ttl", d.count())
	}
}

// The minute boundary (docs/reference/semantics.md, section 9): the same trade at 11:59:59.9 and
// 12:00:00.1 fills once. A minute after the first one settled, it fills again.
func TestHoox_MinuteBoundary(t *testing.T) {
	t.Parallel()
	f, d := newTrading(t)
	noon := time.Now().UTC().Add(24 * time.Hour).Truncate(24 * time.Hour).Add(12 * time.Hour)
	at := func(after time.Duration) { f.set(func() { f.at = noon.Add(after) }) }
	at(-100 * time.Millisecond)
	f.is(f.post("/", "", trade), 200, "")
	at(100 * time.Millisecond)
	f.is(f.post("/", "", trade), 409, "idempotency_duplicate")
	at(29 * time.Second)
	f.is(f.post("/", "", trade), 409, "idempotency_duplicate")
	if d.count() != 1 {
		t.Fatalf("%d fills of one trade across the minute boundary, want 1", d.count())
	}
	at(time.Minute)
	f.is(f.post("/", "", trade), 200, "")
	if d.count() != 2 {
		t.Errorf("%d fills after the same trade a minute later, want 2", d.count())
	}
	// The same minute is the same intent, however long ago it settled.
	at(time.Minute + 45*time.Second)
	f.is(f.post("/", "", trade), 409, "idempotency_duplicate")
	// A slow order is never placed twice: a pending key is protected across any number
	// of minutes.
	at(3 * time.Minute)
	f.is(f.post("/", "", withMember(`"x":1`)), 200, "")
	at(3*time.Minute + 10*time.Second)
	f.is(f.post("/", "", withMember(`"x":2`)), 422, "idempotency_key_conflict")
}
