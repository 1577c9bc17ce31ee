package e2e

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/internal/lab/nodetest"
)

var otherOnced = flag.String("onced", "", "for benchmarks: a program to measure in place of this tree's")

func measuredOnced(t testing.TB) string {
	if *otherOnced != "" {
		return *otherOnced
	}
	return nodetest.BuildOnced(t)
}

// startNodeForLargeResponses starts one node in memory, whose namespace shop stores responses of 1 MiB.
func startNodeForLargeResponses(b *testing.B) *nodesAPI {
	port := nodetest.FreePortBlock(b)
	nodetest.StartProgram(b, measuredOnced(b), "dev", "--nodes", "1", "--port", strconv.Itoa(port), "-o", "json").WaitForLine("endpoints")
	n := newNodesAPI(b, port)
	n.setPolicy("shop", `{"maxResponseBytes":1048576}`)
	return n
}

// largeResponse is a response of the service.
type largeResponse struct {
	name   string
	header http.Header
	body   []byte
}

func jsonOfSize(size int) []byte {
	b := []byte(`{"items":[`)
	for i := 0; len(b) < size-80; i++ {
		b = fmt.Appendf(b, `{"id":%d,"name":"article number %d, in blue","price":%d.50},`, i, i*7919, i%500)
	}
	return append(b[:len(b)-1], "]}"...)
}

// largeResponsesOfSize returns each kind of response, with a Content-Length and without.
func largeResponsesOfSize(size int) (all []largeResponse) {
	random := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(random)
	var zipped bytes.Buffer
	z := gzip.NewWriter(&zipped)
	_, _ = z.Write(random)
	z.Close()

	for _, r := range []largeResponse{
		{"json", http.Header{"Content-Type": {"application/json"}}, jsonOfSize(size)},
		{"binary", http.Header{"Content-Type": {"application/pdf"}}, random},
		{"gzip", http.Header{"Content-Type": {"application/pdf"}, "Content-Encoding": {"gzip"}}, zipped.Bytes()},
	} {
		withLength := r.header.Clone()
		withLength.Set("Content-Length", strconv.Itoa(len(r.body)))
		all = append(all, largeResponse{r.name, withLength, r.body}, largeResponse{r.name + "-chunked", r.header, r.body})
	}
	return all
}

// measuredGateway is a gateway process in front of a service.
type measuredGateway struct {
	b       *testing.B
	process *nodetest.Process
	url     string
	admin   *nodesAPI
	http    *http.Client
}

func startMeasuredGateway(b *testing.B, n *nodesAPI, upstream string) *measuredGateway {
	port := nodetest.FreePortBlock(b)
	p := nodetest.StartProgram(b, measuredOnced(b), "gateway", "--endpoints", n.url(0), "--namespace", "shop", "--upstream", upstream,
		"--listen", nodetest.Address(port), "--admin-listen", nodetest.Address(port+1))
	p.WaitForLine("gateway on")

	// With small buffers in the kernel, a response stays in the gateway until its caller reads it.
	transport := &http.Transport{DisableCompression: true, MaxIdleConnsPerHost: 1000}
	transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		if err == nil {
			err = conn.(*net.TCPConn).SetReadBuffer(128 << 10)
		}
		return conn, err
	}
	b.Cleanup(transport.CloseIdleConnections)
	admin := &nodesAPI{t: b, port: [3]int{port + 1}, http: &http.Client{Transport: transport}}
	return &measuredGateway{b, p, "http://" + nodetest.Address(port), admin, admin.http}
}

// post sends a request until it is not refused for overload. It calls beforeBody when it has the headers.
func (g *measuredGateway) post(key string, want largeResponse, replayed bool, beforeBody func()) {
	for {
		req, _ := http.NewRequest(http.MethodPost, g.url+"/orders", strings.NewReader("{}"))
		req.Header = http.Header{"Idempotency-Key": {key}, "Content-Type": {"application/json"}, "Accept-Encoding": {"gzip"}}
		res, err := g.http.Do(req)
		if err != nil {
			g.b.Error(err)
			beforeBody()
			return
		}
		if res.StatusCode == http.StatusServiceUnavailable {
			res.Body.Close()
			continue
		}

		beforeBody()
		size, err := io.Copy(io.Discard, res.Body)
		res.Body.Close()
		if err != nil || size != int64(len(want.body)) || res.Header.Get("Idempotent-Replayed") != strconv.FormatBool(replayed) {
			g.b.Errorf("%s: got %s with %v and %d bytes (%v), want %d bytes and replayed: %t", key, res.Status, res.Header, size, err, len(want.body), replayed)
		}
		return
	}
}

func (g *measuredGateway) peakResidentBytes() float64 {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", g.process.Cmd.Process.Pid))
	if err != nil {
		g.b.Skip("the benchmark needs /proc")
	}
	kB, _ := strconv.ParseFloat(string(peakMemory.FindSubmatch(status)[1]), 64)
	return kB * 1024
}

// BenchmarkGatewayMemory reports a gateway's peak resident memory above idle, as a multiple of the size of
// 200 responses that run at once, in two waves. 750 KiB is the largest binary body that 1 MiB can store. The
// service ends no response of a wave before it has begun all, and no caller reads before all have their headers.
// Run it with -benchtime 1x.
func BenchmarkGatewayMemory(b *testing.B) {
	const callers, waves = 200, 2
	for _, kib := range []int{256, 750} {
		for _, response := range largeResponsesOfSize(kib << 10) {
			b.Run(fmt.Sprintf("%dKiB/%s", kib, response.name), func(b *testing.B) {
				var begun atomic.Pointer[sync.WaitGroup]
				service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
					response.writeHeader(w)
					_, _ = w.Write(response.body[:1000])
					wave := begun.Load()
					wave.Done()
					wave.Wait()
					_, _ = w.Write(response.body[1000:])
				}))
				defer service.Close()

				n := startNodeForLargeResponses(b)
				for _, phase := range []string{"first", "replay"} {
					g := startMeasuredGateway(b, n, service.URL)
					idle := g.peakResidentBytes()
					for wave := range waves {
						var running, waitingForHeaders, all sync.WaitGroup
						running.Add(callers)
						begun.Store(&running)
						waitingForHeaders.Add(callers)
						for caller := range callers {
							all.Go(func() {
								g.post(fmt.Sprintf("order-%d-%03d", wave, caller), response, phase == "replay", func() {
									waitingForHeaders.Done()
									waitingForHeaders.Wait()
								})
							})
						}
						all.Wait()
						nodetest.Eventually(b, "all outcomes are recorded", func() bool {
							return bytes.HasPrefix(n.get(0, "/v1/namespaces/shop/records?status=pending").raw, []byte(`{"records":[]`))
						})
					}
					b.ReportMetric((g.peakResidentBytes()-idle)/float64(callers*len(response.body)), phase+"-x")
					b.ReportMetric(1000*g.admin.metric(0, "process_cpu_seconds_total")/(callers*waves), phase+"-cpu-ms")
					g.process.Kill()
				}
				b.ReportMetric(0, "ns/op")
			})
		}
	}
}

func (r largeResponse) writeHeader(w http.ResponseWriter) {
	for name, lines := range r.header {
		w.Header()[name] = lines
	}
}

// BenchmarkLargeResponses times one caller against a node in memory, through a gateway and with the Go client.
// Run it with -benchtime 100x.
func BenchmarkLargeResponses(b *testing.B) {
	type report struct {
		Items []struct {
			ID    int     `json:"id"`
			Name  string  `json:"name"`
			Price float64 `json:"price"`
		} `json:"items"`
	}
	for _, kib := range []int{1, 256, 750} {
		responses := largeResponsesOfSize(kib << 10)
		for _, response := range []largeResponse{responses[0], responses[2]} {
			b.Run(fmt.Sprintf("%dKiB/gateway-%s", kib, response.name), func(b *testing.B) {
				service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
					response.writeHeader(w)
					_, _ = w.Write(response.body)
				}))
				defer service.Close()
				g := startMeasuredGateway(b, startNodeForLargeResponses(b), service.URL)
				timeFirstCallAndReplay(b, func(key string, replayed bool) { g.post(key, response, replayed, func() {}) })
			})
		}
		b.Run(fmt.Sprintf("%dKiB/client-raw", kib), func(b *testing.B) { timeDo[jsontext.Value](b, responses[0].body) })
		b.Run(fmt.Sprintf("%dKiB/client-struct", kib), func(b *testing.B) { timeDo[report](b, responses[0].body) })
	}
}

// timeDo times client.Do for a result of the type T with this JSON.
func timeDo[T any](b *testing.B, text []byte) {
	var result T
	if err := json.Unmarshal(text, &result); err != nil {
		b.Fatal(err)
	}
	c, err := client.New(client.WithEndpoints(startNodeForLargeResponses(b).url(0)), client.WithNamespace("shop"))
	if err != nil {
		b.Fatal(err)
	}
	defer c.Close()

	b.ReportAllocs()
	timeFirstCallAndReplay(b, func(key string, replayed bool) {
		out, err := client.Do(b.Context(), c, client.Call{Key: key}, func(context.Context, client.Attempt) (T, error) { return result, nil })
		if err != nil || out.Replayed != replayed {
			b.Fatalf("%s: got replayed: %t (%v), want %t", key, out.Replayed, err, replayed)
		}
	})
}

func timeFirstCallAndReplay(b *testing.B, call func(key string, replayed bool)) {
	var first, replay []time.Duration
	for i := 0; b.Loop(); i++ {
		key, began := fmt.Sprintf("order-%04d", i), time.Now()
		call(key, false)
		first, began = append(first, time.Since(began)), time.Now()
		call(key, true)
		replay = append(replay, time.Since(began))
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(quantileMillis(first, 0.5), "first-ms")
	b.ReportMetric(quantileMillis(replay, 0.5), "replay-ms")
}

func quantileMillis(times []time.Duration, q float64) float64 {
	slices.Sort(times)
	return times[int(q*float64(len(times)-1))].Seconds() * 1000
}
