package e2e

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/lab/openapitest"
)

// nodesAPI calls the HTTP API of a cluster's three nodes, which are numbered 0 to 2.
type nodesAPI struct {
	t      testing.TB
	port   [3]int
	http   *http.Client
	tls    *tls.Config // that http uses
	folder string      // made by onced init; empty if the nodes use no TLS and no API token
	token  string      // of their admin
}

func newNodesAPI(t testing.TB, base int) *nodesAPI {
	n := &nodesAPI{t: t, port: [3]int{base, base + 10, base + 20}, tls: &tls.Config{}}
	n.http = &http.Client{
		Timeout:   30 * time.Second,
		Transport: openAPIContract(t).Transport(&http.Transport{MaxIdleConnsPerHost: 256, TLSClientConfig: n.tls}, t.Errorf),
		CheckRedirect: func(*http.Request, []*http.Request) error {
			return http.ErrUseLastResponse
		},
	}
	t.Cleanup(n.http.CloseIdleConnections)
	return n
}

// useCredentialsIn makes later calls go over TLS, with the CA and the admin's token in folder.
func (n *nodesAPI) useCredentialsIn(folder string) {
	n.t.Helper()
	n.folder, n.tls.RootCAs = folder, x509.NewCertPool()
	n.tls.RootCAs.AppendCertsFromPEM(mustReadFile(n.t, n.caFile()))
	env := string(mustReadFile(n.t, filepath.Join(folder, "admin", "env.sh")))
	if n.token = regexp.MustCompile(`onced_a_[\w-]+`).FindString(env); n.token == "" {
		n.t.Fatalf("admin/env.sh has no admin token: %s", env)
	}
}

func (n *nodesAPI) caFile() string { return filepath.Join(n.folder, "admin", "ca.crt") }

// url returns the base URL of node i.
func (n *nodesAPI) url(i int) string {
	if n.folder != "" {
		return "https://" + nodetest.Address(n.port[i])
	}
	return "http://" + nodetest.Address(n.port[i])
}

var loadContract = sync.OnceValues(func() (*openapitest.Contract, error) {
	source, err := os.ReadFile("../../httpapi/openapi.yaml")
	if err != nil {
		return nil, err
	}
	c, err := openapitest.Load(source)
	if err == nil {
		c.LimitChecksPerResponse(5)
	}
	return c, err
})

// openAPIContract returns the checker that compares a sample of the nodes' responses with openapi.yaml.
func openAPIContract(t testing.TB) *openapitest.Contract {
	t.Helper()
	c, err := loadContract()
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// decodedResponseBody has the fields of any success or problem response.
type decodedResponseBody struct {
	Outcome         string                `json:"outcome"`
	Token           string                `json:"token"`
	AttemptID       string                `json:"attemptId"`
	Attempt         uint32                `json:"attempt"`
	Resumed         *bool                 `json:"resumed"`
	LeaseRemaining  string                `json:"leaseRemaining"`
	PreviousAttempt *idem.PreviousAttempt `json:"previousAttempt"`
	Record          *idem.Record          `json:"record"`

	Type          string  `json:"type"`
	Title         string  `json:"title"`
	Status        int     `json:"status"`
	Detail        string  `json:"detail"`
	Code          string  `json:"code"`
	Retryable     bool    `json:"retryable"`
	SafeNewKey    bool    `json:"safeNewKey"`
	Applied       string  `json:"applied"`
	Key           string  `json:"key"`
	Operation     *string `json:"operation"`
	Verdict       string  `json:"verdict"`
	RetryAfterMs  int64   `json:"retryAfterMs"`
	CorrelationID string  `json:"correlationId"`
}

// apiResponse is a node's response. If none arrived, status is 0 and err is set.
type apiResponse struct {
	err    error
	status int
	header http.Header
	raw    []byte
	decodedResponseBody
}

// outcomeOrCode is the outcome or the code without its prefixes.
func (a *apiResponse) outcomeOrCode() string {
	if a.Code != "" {
		return strings.TrimPrefix(strings.TrimPrefix(a.Code, "idempotency_"), "key_")
	}
	return a.Outcome
}

func (a *apiResponse) String() string {
	if a.err != nil {
		return a.err.Error()
	}
	return strconv.Itoa(a.status) + " " + string(a.raw)
}

func (a *apiResponse) logIndex() uint64 {
	i, _ := strconv.ParseUint(a.header.Get("Onced-Index"), 10, 64)
	return i
}

// do sends one request to node i. headers are pairs of name and value. The pair
// "-", NAME removes the header NAME.
func (n *nodesAPI) do(i int, method, path, text string, headers ...string) *apiResponse {
	req, err := http.NewRequest(method, n.url(i)+path, strings.NewReader(text))
	if err != nil {
		return &apiResponse{err: err}
	}

	if text != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	if n.token != "" {
		req.Header.Set("Authorization", "Bearer "+n.token)
	}
	for h := range len(headers) / 2 {
		if name, value := headers[2*h], headers[2*h+1]; name == "-" {
			req.Header.Del(value)
		} else {
			req.Header[http.CanonicalHeaderKey(name)] = append(req.Header[http.CanonicalHeaderKey(name)], value)
		}
	}

	res, err := n.http.Do(req)
	if err != nil {
		return &apiResponse{err: err}
	}
	defer res.Body.Close()
	a := &apiResponse{status: res.StatusCode, header: res.Header}
	if a.raw, err = io.ReadAll(res.Body); err != nil {
		return &apiResponse{err: err}
	}
	a.decodeBody()
	return a
}

// decodeBody decodes the body if it is JSON.
func (a *apiResponse) decodeBody() {
	if ct := a.header.Get("Content-Type"); ct == "application/json" || ct == "application/problem+json" {
		_ = json.Unmarshal(a.raw, &a.decodedResponseBody)
	}
}

func (n *nodesAPI) get(i int, path string) *apiResponse { return n.do(i, "GET", path, "") }

// callOperation posts an operation in a namespace to node i.
func (n *nodesAPI) callOperation(i int, ns, op string, members map[string]any, headers ...string) *apiResponse {
	return n.do(i, "POST", "/v1/namespaces/"+ns+"/"+op, toJSON(members), headers...)
}

func toJSON(v any) string {
	b, err := json.Marshal(v, json.Deterministic(true))
	if err != nil {
		panic(err) // a test's own literal
	}
	return string(b)
}

// requireResponseStatus ends the test unless the response has this status.
func (n *nodesAPI) requireResponseStatus(status int, a *apiResponse) *apiResponse {
	n.t.Helper()
	if a.status != status {
		n.t.Fatalf("the node responded %s, want status %d", a, status)
	}
	return a
}

// setPolicy makes or changes a namespace.
func (n *nodesAPI) setPolicy(ns, policy string) {
	n.t.Helper()
	if a := n.do(0, "PUT", "/v1/namespaces/"+ns, policy); a.status != 200 && a.status != 201 {
		n.t.Fatalf("setting the policy %s of %s: got %s, want 200 or 201", policy, ns, a)
	}
}

// readRecord reads a record; nil when there is none.
func (n *nodesAPI) readRecord(i int, ns, key string) *idem.Record {
	n.t.Helper()
	return n.readRecordWithConsistency(i, ns, key, "strong")
}

// readRecordWithConsistency reads a record with the given consistency. A local read costs no log entry.
func (n *nodesAPI) readRecordWithConsistency(i int, ns, key, consistency string) *idem.Record {
	n.t.Helper()
	a := n.get(i, "/v1/namespaces/"+ns+"/records/"+key+"?consistency="+consistency)
	switch {
	case a.status == 404 && a.Code == "idempotency_not_found":
		return nil
	case a.status != 200:
		n.t.Fatalf("reading the record %s/%s from n%d: got %s, want 200 or idempotency_not_found", ns, key, i+1, a)
	}
	r := new(idem.Record)
	if err := json.Unmarshal(a.raw, r); err != nil {
		n.t.Fatalf("record %s: %v in %s", key, err, a.raw)
	}
	if want := `"` + strconv.FormatUint(r.Version, 10) + `"`; a.header.Get("ETag") != want {
		n.t.Errorf("record %s: ETag %s, want %s", key, a.header.Get("ETag"), want)
	}
	return r
}

// batch posts items through node i and returns their responses.
func (n *nodesAPI) batch(i int, ns string, items []map[string]any) []*apiResponse {
	n.t.Helper()
	out := make([]*apiResponse, 0, len(items))
	for len(items) > 0 {
		part := items[:min(len(items), 1000)]
		items = items[len(part):]
		a := n.requireResponseStatus(200, n.callOperation(i, ns, "batch", map[string]any{"operations": part}))
		results := a.batchResults(n.t)
		if len(results) != len(part) {
			n.t.Fatalf("a batch of %d items has %d results, want one each", len(part), len(results))
		}
		out = append(out, results...)
	}
	return out
}

// batchResults returns the response to each item of a batch, or nil if the whole batch failed.
func (a *apiResponse) batchResults(t testing.TB) (out []*apiResponse) {
	t.Helper()
	if a.status != 200 {
		return nil
	}
	var got struct {
		Results []struct {
			Status int            `json:"status"`
			Body   jsontext.Value `json:"body"`
		} `json:"results"`
	}
	if err := json.Unmarshal(a.raw, &got); err != nil {
		t.Errorf("batch: %v in %s", err, a)
	}
	for _, r := range got.Results {
		item := &apiResponse{status: r.Status, header: a.header, raw: r.Body}
		_ = json.Unmarshal(r.Body, &item.decodedResponseBody)
		out = append(out, item)
	}
	return out
}

// awaitLeader waits for a node that reports itself as the leader, and returns its number.
func (n *nodesAPI) awaitLeader() int {
	n.t.Helper()
	leads := -1
	nodetest.Eventually(n.t, "a node reports itself as the leader", func() bool {
		for i := range 3 {
			if a := n.get(i, "/healthz"); a.status == 200 && a.header.Get("Onced-Leader") == "n"+strconv.Itoa(i+1) {
				leads = i
				return true
			}
		}
		return false
	})
	return leads
}

// appliedState is what a node has applied.
type appliedState struct {
	index uint64
	hash  string
}

// awaitSameState waits until the given nodes have the same applied state, and returns
// it. Different hashes at one index fail the test.
func (n *nodesAPI) awaitSameState(which ...int) appliedState {
	n.t.Helper()
	var common appliedState
	nodetest.Eventually(n.t, "all nodes have applied the same", func() bool {
		common = appliedState{}
		for _, i := range which {
			a := n.get(i, "/v1/stats")
			var s struct {
				AppliedIndex uint64 `json:"appliedIndex"`
				StateHash    string `json:"stateHash"`
			}
			if a.status != 200 || json.Unmarshal(a.raw, &s) != nil {
				return false
			}
			now := appliedState{s.AppliedIndex, s.StateHash}
			if common == (appliedState{}) {
				common = now
			}
			if now.index == common.index && now.hash != common.hash {
				n.t.Fatalf("n%d has diverged at index %d: state hash = %s, want %s", i+1, now.index, now.hash, common.hash)
			}
			if now != common {
				return false
			}
		}
		return true
	})
	return common
}

// dialAndSend writes a request to node i's port and gives the connection.
func (n *nodesAPI) dialAndSend(i int, text string) net.Conn {
	n.t.Helper()
	conn, err := net.Dial("tcp", nodetest.Address(n.port[i]))
	if err == nil && n.folder != "" {
		text = strings.Replace(text, "\r\n", "\r\nAuthorization: Bearer "+n.token+"\r\n", 1)
		conn = tls.Client(conn, &tls.Config{RootCAs: n.tls.RootCAs, ServerName: "127.0.0.1"})
	}
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() { conn.Close() })
	if _, err := io.WriteString(conn, text); err != nil {
		n.t.Fatal(err)
	}
	return conn
}

// requestHead returns the request line and the headers of a raw request.
func requestHead(method, target string, headers ...string) string {
	return method + " " + target + " HTTP/1.1\r\nHost: onced\r\nConnection: close\r\n" + strings.Join(append(headers, "", ""), "\r\n")
}

// rawRequest returns an operation as the text of an HTTP request.
func rawRequest(ns, op string, m map[string]any) string {
	text := toJSON(m)
	return requestHead("POST", "/v1/namespaces/"+ns+"/"+op, "Content-Type: application/json", "Content-Length: "+strconv.Itoa(len(text))) + text
}

// readResponse reads a response from a raw connection, and waits at most 20 s.
func readResponse(conn net.Conn) *apiResponse {
	defer conn.Close()
	_ = conn.SetReadDeadline(time.Now().Add(20 * time.Second))
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return &apiResponse{err: err}
	}
	defer res.Body.Close()
	a := &apiResponse{status: res.StatusCode, header: res.Header}
	a.raw, _ = io.ReadAll(res.Body)
	a.decodeBody()
	return a
}

func recordJSON(r *idem.Record) string { return toJSON(r) }

// withoutReplayCount returns a copy of r without the replay count and time, which are updated asynchronously.
func withoutReplayCount(r *idem.Record) *idem.Record {
	if r == nil {
		return nil
	}
	n := *r
	n.Replays, n.LastReplayedAt = 0, ""
	return &n
}

func isHigherToken(a, b string) bool { return len(a) > len(b) || len(a) == len(b) && a > b }

// withoutField copies m, without one member.
func withoutField(m map[string]any, name string) map[string]any {
	out := map[string]any{}
	for k, v := range m {
		if k != name {
			out[k] = v
		}
	}
	return out
}

// metric reads the value of one metric from node i.
func (n *nodesAPI) metric(i int, name string) float64 {
	n.t.Helper()
	return n.parseMetric(i, n.requireResponseStatus(200, n.get(i, "/metrics")), name)
}

// parseMetric finds the value of one metric in a response of node i to /metrics.
func (n *nodesAPI) parseMetric(i int, a *apiResponse, name string) float64 {
	n.t.Helper()
	for line := range strings.Lines(string(a.raw)) {
		if v, ok := strings.CutPrefix(strings.TrimSpace(line), name+" "); ok {
			f, err := strconv.ParseFloat(v, 64)
			if err != nil {
				n.t.Fatal(err)
			}
			return f
		}
	}
	n.t.Fatalf("n%d has no metric %s", i+1, name)
	return 0
}
