// Package openapitest compares the HTTP traffic of tests with an OpenAPI document.
// A Transport checks each request and response that it carries, and a Contract
// reports at the end which described responses no test has seen. It is only for
// tests: nothing in the binary may import it.
package openapitest

import (
	"bytes"
	"encoding/json/v2"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/gorilla/mux"
)

// ResponseID identifies a described response of an operation: its operationId, and a status
// code or "default".
type ResponseID struct{ Operation, Status string }

func (r ResponseID) String() string { return r.Operation + " " + r.Status }

// Contract is an OpenAPI document, and which responses were seen. It is safe for
// concurrent use.
type Contract struct {
	doc    *Document
	router *mux.Router

	sample int // the most exchanges to check for each described response; 0: all

	mu   sync.Mutex // guards seen
	seen map[ResponseID]int
}

// Load reads a document, YAML or JSON. It ignores the servers in it: any host is
// checked.
func Load(source []byte) (*Contract, error) {
	doc, err := Read(source)
	if err != nil {
		return nil, err
	}
	router := mux.NewRouter().UseEncodedPath()
	for route := range doc.Operations {
		router.Path(route.Path).Methods(route.Method)
	}
	return &Contract{doc: doc, router: router, seen: map[ResponseID]int{}}, nil
}

// LimitChecksPerResponse makes the transports check only the first n exchanges with the same
// operation and status, and none of more than 32 KiB. A check takes milliseconds, which is too
// slow for load tests. Call it before the first Transport.
func (c *Contract) LimitChecksPerResponse(n int) { c.sample = n }

const maxSampledBytes = 32 << 10

// Transport returns a RoundTripper that sends through base, and calls report for
// each difference from the document:
//
//   - a request that the document forbids, but that was not refused with a 4xx (for
//     a batch, each part counts; tests send such requests on purpose);
//   - a response whose status, headers or body the document does not describe;
//   - a response below 400, except to OPTIONS, on a path or method that the document
//     lacks.
//
// HEAD is compared with the description of GET, without a body. Both bodies are
// read completely before the response is returned. report must be safe for concurrent
// use, like testing.T's Errorf.
func (c *Contract) Transport(base http.RoundTripper, report func(format string, args ...any)) http.RoundTripper {
	return &checkingTransport{contract: c, base: base, report: report}
}

// UnseenResponses returns the described responses that no Transport has carried, sorted.
func (c *Contract) UnseenResponses() []ResponseID {
	c.mu.Lock()
	defer c.mu.Unlock()
	var out []ResponseID
	for _, op := range c.doc.Operations {
		for status := range op.Responses {
			if a := (ResponseID{op.ID, status}); c.seen[a] == 0 {
				out = append(out, a)
			}
		}
	}
	slices.SortFunc(out, func(a, b ResponseID) int { return bytes.Compare([]byte(a.String()), []byte(b.String())) })
	return out
}

// countAndShouldCheck counts an exchange, and reports whether it should be checked.
func (c *Contract) countAndShouldCheck(op *Operation, status, size int) bool {
	a := ResponseID{op.ID, op.responseKeyFor(status)}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.seen[a]++
	return c.sample == 0 || c.seen[a] <= c.sample && size <= maxSampledBytes
}

type checkingTransport struct {
	contract *Contract
	base     http.RoundTripper
	report   func(format string, args ...any)
}

// RoundTrip implements http.RoundTripper.
func (t *checkingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	sent := r.Clone(r.Context())
	var body []byte
	if r.Body != nil && r.Body != http.NoBody {
		var err error
		body, err = io.ReadAll(r.Body)
		r.Body.Close()
		if err != nil {
			return nil, err
		}
		sent.Body = io.NopCloser(bytes.NewReader(body))
	}

	res, err := t.base.RoundTrip(sent)
	if err != nil {
		return nil, err
	}

	var responseBody []byte
	if !isEventStream(res) {
		responseBody, err = io.ReadAll(res.Body)
		res.Body.Close()
		res.Body = io.NopCloser(bytes.NewReader(responseBody))
	}
	if err != nil { // the connection broke: return what there was, and the error
		res.Body = io.NopCloser(io.MultiReader(bytes.NewReader(responseBody), failingReader{err}))
		return res, nil
	}

	for _, fault := range t.contract.checkExchange(r, body, res, responseBody) {
		t.report("%s %s: %d: %v\n%s", r.Method, r.URL, res.StatusCode, fault, responseBody)
	}
	return res, nil
}

// isEventStream reports whether a response is a stream that lasts as long as somebody
// listens.
func isEventStream(res *http.Response) bool {
	return strings.HasPrefix(res.Header.Get("Content-Type"), "text/event-stream")
}

// CloseIdleConnections lets http.Client close the idle connections of base.
func (t *checkingTransport) CloseIdleConnections() {
	if c, ok := t.base.(interface{ CloseIdleConnections() }); ok {
		c.CloseIdleConnections()
	}
}

type failingReader struct{ err error }

func (f failingReader) Read([]byte) (int, error) { return 0, f.err }

// checkExchange returns the differences of one exchange.
func (c *Contract) checkExchange(r *http.Request, body []byte, res *http.Response, responseBody []byte) (faults []error) {
	asked := *r
	if r.Method == http.MethodHead {
		asked.Method = http.MethodGet
	}
	var match mux.RouteMatch
	if !c.router.Match(&asked, &match) {
		if res.StatusCode < 400 && r.Method != http.MethodOptions {
			faults = append(faults, fmt.Errorf("answered, and not described: %w", match.MatchErr))
		}
		return faults
	}

	template, _ := match.Route.GetPathTemplate()
	op := c.doc.Operations[Route{asked.Method, template}]
	if r.Method != http.MethodHead && !c.countAndShouldCheck(op, res.StatusCode, len(body)+len(responseBody)) {
		return nil
	}

	if err := op.checkRequest(r, match.Vars, body); err != nil && !isRefusal(res.StatusCode, responseBody) {
		faults = append(faults, fmt.Errorf("the document forbids the request: %w", err))
	}
	if err := op.checkResponse(res, responseBody, r.Method != http.MethodHead && !isEventStream(res)); err != nil {
		faults = append(faults, fmt.Errorf("not a response that the document describes: %w", err))
	}
	return faults
}

// isRefusal reports whether a response refuses a request, or a part of a batch.
func isRefusal(status int, responseBody []byte) bool {
	var batch struct {
		Results []struct {
			Status int `json:"status"`
		} `json:"results"`
	}
	if status == http.StatusOK && json.Unmarshal(responseBody, &batch) == nil {
		for _, r := range batch.Results {
			if isRefusal(r.Status, nil) {
				return true
			}
		}
	}
	return status >= 400 && status < 500
}
