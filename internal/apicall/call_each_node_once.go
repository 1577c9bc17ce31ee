package apicall

import (
	"cmp"
	"context"
	"encoding/json/v2"
	"maps"
	"net/http"
	"strings"
	"time"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/pki"
)

// SinglePassCaller sends a call to one node after the other until one responds. Unlike a Caller it
// does not start over, because administrative calls carry no attemptId.
type SinglePassCaller struct {
	Endpoints    []string // base URLs, at least one
	Certificates *pki.Source
	Token        string
	Header       http.Header   // sent with each call
	Timeout      time.Duration // how long each node may take to decide
	Observed     *ObservedCluster

	readTransport *http.Transport // nil: each call has a connection of its own
}

// KeepConnectionsForReads lets up to n concurrent reads reuse their connections, until closeIdle is called. A write never
// does: if an idle connection broke, nobody would know whether the write had arrived.
func (c *SinglePassCaller) KeepConnectionsForReads(n int) (closeIdle func()) {
	c.readTransport = NewTransport(c.Certificates, 0, pki.OperatorProtocol)
	c.readTransport.MaxIdleConnsPerHost = n
	return c.readTransport.CloseIdleConnections
}

// NoResponseError means that no node responded to a call.
type NoResponseError struct {
	Err  error // from a node of another cluster, or else from the last node
	Sent bool  // a request may have reached a node
}

func (e *NoResponseError) Error() string { return e.Err.Error() }
func (e *NoResponseError) Unwrap() error { return e.Err }

// Refusal is a node's response with a status other than 2xx.
type Refusal struct {
	Status  int
	Problem idem.Problem
	Body    []byte
}

func (e *Refusal) Error() string { return e.Problem.Detail }

// Do returns a node's 2xx response to r. It tries the next node if one cannot be reached, breaks
// the connection, responds with 503, or is at its limit of streams. The error is a *Refusal, a
// *NoResponseError, a *NotFromNodeError or the error of ctx.
func (c SinglePassCaller) Do(ctx context.Context, r *Request) (*Response, error) {
	var refused *Refusal
	noResponse := &NoResponseError{}
	for _, base := range c.Endpoints {
		resp, err := c.SendTo(ctx, base, r)
		if err == nil && resp.late && resp.Status == http.StatusServiceUnavailable {
			noResponse.Sent = noResponse.Sent || parseRefusal(base, resp).Problem.Applied != idem.AppliedNo
			resp, err = c.SendTo(ctx, base, r) // with a deadline from the corrected log time
		}
		if err != nil {
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}
			if asWrongCluster(noResponse.Err) == nil {
				noResponse.Err = err
			}
			noResponse.Sent = noResponse.Sent || !wasNeverSent(err)
			continue
		}

		if resp.Status/100 == 2 && resp.isFromNode(r) {
			return resp, nil
		}
		if resp.Stream != nil {
			resp.Stream.Close()
		}

		if refused = parseRefusal(base, resp); refused == nil {
			return nil, &NotFromNodeError{base, resp, noResponse.Sent || resp.Status >= 500}
		}
		if resp.Status != http.StatusServiceUnavailable && (resp.Status != http.StatusTooManyRequests || !r.Stream) {
			return nil, refused
		}
		noResponse.Sent = noResponse.Sent || refused.Problem.Applied != idem.AppliedNo
	}

	if refused == nil {
		return nil, noResponse
	}
	if noResponse.Sent {
		refused.Problem.Applied = idem.AppliedUnknown // one of the nodes may have applied it
	}
	return nil, refused
}

// SendTo sends r to one endpoint, and returns its response, whatever the status.
func (c SinglePassCaller) SendTo(ctx context.Context, base string, r *Request) (*Response, error) {
	var protocols []string
	if !strings.HasSuffix(r.Path, "/reserve") { // scripts that claim keys must not crowd operators out
		protocols = []string{pki.OperatorProtocol}
	}
	transport := c.readTransport
	if transport == nil || r.Method != http.MethodGet || r.Stream {
		transport = NewTransport(c.Certificates, 0, protocols...)
		transport.DisableKeepAlives = true
	}
	client := newNoRedirectClient(transport)
	patience := c.Timeout + time.Second // the extra second is for the network
	if r.Stream {
		transport.ResponseHeaderTimeout = patience
	}
	if !r.Stream || r.Wait > 0 {
		client.Timeout = patience + r.Wait
	}
	header := http.Header{"Onced-Timeout": {c.Timeout.String()}}
	maps.Copy(header, c.Header)
	if r.Claims {
		c.Observed.logTime.setDeadlineHeader(header, time.Now().Add(client.Timeout))
	}
	return c.Observed.exchangeHTTP(ctx, client, base, c.Token, header, r)
}

// parseRefusal returns the problem in a, or nil if it has none. A 503 from a proxy counts
// as the problem "unavailable".
func parseRefusal(base string, a *Response) *Refusal {
	e := &Refusal{Status: a.Status, Body: a.Body}
	switch {
	case a.Status >= 400 && json.Unmarshal(a.Body, &e.Problem) == nil && e.Problem.Code != "":
		e.Problem.Detail = cmp.Or(e.Problem.Detail, e.Problem.Title)
	case a.Status == http.StatusServiceUnavailable:
		e.Problem = idem.Problem{Code: idem.CodeUnavailable, Detail: base + " answered 503", Applied: idem.AppliedUnknown}
	default:
		return nil
	}
	return e
}
