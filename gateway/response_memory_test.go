package gateway_test

import (
	"bytes"
	"encoding/json/v2"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// rehearsedCluster is a transport that passes calls to a cluster, and later repeats its responses. The
// memory of the process is then that of the guard and its client.
type rehearsedCluster struct {
	repeats   bool
	repeated  int
	responses []*httptest.ResponseRecorder // to the calls about a key
	node      http.Handler
	onCommit  func()
}

func (c *rehearsedCluster) RoundTrip(r *http.Request) (*http.Response, error) {
	rec := httptest.NewRecorder()
	if !c.repeats || r.Method != http.MethodPost {
		c.node.ServeHTTP(rec, r)
		if r.Method == http.MethodPost {
			c.responses = append(c.responses, rec)
		}
		return rec.Result(), nil
	}

	rec, c.repeated = c.responses[c.repeated], c.repeated+1
	body := rec.Body.Bytes()
	if strings.HasSuffix(r.URL.Path, "/commit") {
		_, _ = io.Copy(io.Discard, r.Body)
		c.onCommit()
	} else if rec.Code == http.StatusCreated {
		var sent idem.ReserveRequest
		var granted idem.Answer
		_, _ = json.UnmarshalRead(r.Body, &sent), json.Unmarshal(body, &granted)
		body = bytes.ReplaceAll(body, []byte(granted.AttemptID), []byte(sent.AttemptID))
	}
	return &http.Response{StatusCode: rec.Code, Header: rec.Header(), Body: io.NopCloser(bytes.NewReader(body)), ContentLength: int64(len(body))}, nil
}

// slowCaller checks the body that it gets, and calls onBody before the first byte.
type slowCaller struct {
	*httptest.ResponseRecorder
	missing []byte
	onBody  func()
}

func (c *slowCaller) Write(b []byte) (int, error) {
	c.onBody()
	c.missing, c.onBody = bytes.TrimPrefix(c.missing, b), func() {}
	return len(b), nil
}

func heapBytes() (live, allocated float64) {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // the second empties the pools
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc), float64(stats.TotalAlloc)
}

// A process takes up to twice its live memory, so that must stay well below twice the body. The test
// is not parallel, because it measures the whole heap.
func TestALargeResponseIsInMemoryOnceWhileItWaits(t *testing.T) {
	binary := make([]byte, 600_000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(binary)
	for name, body := range map[string][]byte{"JSON": bytes.Repeat([]byte(`{"name":"an article in blue"},`), 20_000), "binary": binary} {
		for _, hasLength := range []bool{true, false} {
			t.Run(fmt.Sprint(name, " with length ", hasLength), func(t *testing.T) {
				tc := startCluster(t)
				tc.upgradeAndNewGatewayWithLog(t, gateway.Rule{})
				tc.setPolicy(t, "default", `{"maxResponseBytes":1048576}`)
				cluster := &rehearsedCluster{node: tc.server.Config.Handler}
				guarded := newGuardWithTransport(t, tc, cluster).Middleware(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
					if hasLength {
						w.Header().Set("Content-Length", strconv.Itoa(len(body)))
					}
					for piece := range slices.Chunk(body, 4000) {
						_, _ = w.Write(piece)
					}
				}))
				post := func(onBody func()) {
					r := httptest.NewRequest(http.MethodPost, "/orders", nil)
					r.Header.Set("Idempotency-Key", "order-0001")
					caller := &slowCaller{httptest.NewRecorder(), body, onBody}
					if guarded.ServeHTTP(caller, r); caller.Code != http.StatusOK || len(caller.missing) > 0 {
						t.Fatalf("got status %d, and %d bytes of the body are wrong or missing", caller.Code, len(caller.missing))
					}
				}
				post(func() {})
				post(func() {})

				cluster.repeats = true
				for _, call := range []struct {
					name          string
					mostAllocated float64
				}{{"the first request", map[bool]float64{true: 2.9, false: 3.9}[hasLength]}, {"a replay", 1.9}} {
					liveBefore, allocatedBefore := heapBytes()
					checkLive := func(when string) func() {
						return func() {
							if live, _ := heapBytes(); live-liveBefore > 1.6*float64(len(body)) {
								t.Errorf("%s holds %.2f times its body %s, want at most 1.6", call.name, (live-liveBefore)/float64(len(body)), when)
							}
						}
					}
					cluster.onCommit = checkLive("during its commit")
					post(checkLive("for a slow caller"))
					// With the race detector, pools drop buffers, and growing a slice allocates twice.
					if _, allocated := heapBytes(); !nodetest.RaceDetector && allocated-allocatedBefore > call.mostAllocated*float64(len(body)) {
						t.Errorf("%s allocates %.2f times its body, want at most %.1f", call.name, (allocated-allocatedBefore)/float64(len(body)), call.mostAllocated)
					}
				}
			})
		}
	}
}

func newGuardWithTransport(t *testing.T, tc *testCluster, transport http.RoundTripper) *gateway.Guard {
	c, err := client.New(client.WithEndpoints(tc.server.URL), client.WithoutDiscovery(), client.WithTransport(transport))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	guard, err := gateway.New(gateway.Config{Client: c, Rules: []gateway.Rule{{}}})
	if err != nil {
		t.Fatal(err)
	}
	return guard
}
