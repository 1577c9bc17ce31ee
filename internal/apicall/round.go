package apicall

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"strings"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/pki"
)

// Round sends a call to one node after the other until one answers. Unlike a Caller it
// does not start over, because administrative calls carry no attemptId.
type Round struct {
	Endpoints    []string // base URLs, at least one
	Certificates *pki.Source
	Token        string
	Header       http.Header   // sent with each call
	Timeout      time.Duration // how long each node may take to decide
	Heard        *Heard
}

// Unanswered means that no node answered a call.
type Unanswered struct {
	Err  error // from a node of another cluster, or else from the last node
	Sent bool  // a request may have reached a node
}

func (e *Unanswered) Error() string { return e.Err.Error() }
func (e *Unanswered) Unwrap() error { return e.Err }

// Refusal is a node's answer with a status other than 2xx.
type Refusal struct {
	Status  int
	Problem idem.Problem
	Body    []byte
}

func (e *Refusal) Error() string { return e.Problem.Detail }

// Do returns a node's 2xx answer to r. It tries the next node if one cannot be reached,
// breaks the connection, answers 503, or has no room for a stream. The error is a
// *Refusal, an *Unanswered, a *Stranger or the error of ctx.
func (o Round) Do(ctx context.Context, r *Request) (*Answer, error) {
	var refused *Refusal
	silence := &Unanswered{}
	for _, base := range o.Endpoints {
		a, err := o.Ask(ctx, base, r)
		if err == nil && a.late && a.Status == http.StatusServiceUnavailable {
			silence.Sent = silence.Sent || refusalIn(base, a).Problem.Applied != idem.AppliedNo
			a, err = o.Ask(ctx, base, r) // with a deadline from the corrected log time
		}
		if err != nil {
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}
			if wrongCluster(silence.Err) == nil {
				silence.Err = err
			}
			silence.Sent = silence.Sent || !neverSent(err)
			continue
		}
		if a.Status/100 == 2 && a.fromNode(r) {
			return a, nil
		}
		if a.Stream != nil {
			a.Stream.Close()
		}
		if refused = refusalIn(base, a); refused == nil {
			return nil, &Stranger{base, a, silence.Sent || a.Status >= 500}
		}
		if a.Status != http.StatusServiceUnavailable && (a.Status != http.StatusTooManyRequests || !r.Stream) {
			return nil, refused
		}
		silence.Sent = silence.Sent || refused.Problem.Applied != idem.AppliedNo
	}
	if refused == nil {
		return nil, silence
	}
	if silence.Sent {
		refused.Problem.Applied = idem.AppliedUnknown // one of the nodes may have applied it
	}
	return nil, refused
}

// Ask sends r to one endpoint, and returns whatever it answers.
func (o Round) Ask(ctx context.Context, base string, r *Request) (*Answer, error) {
	var protocols []string
	if !strings.HasSuffix(r.Path, "/reserve") { // scripts that claim keys must not crowd operators out
		protocols = []string{pki.OperatorProtocol}
	}
	transport := NewTransport(o.Certificates, 0, protocols...)
	transport.DisableKeepAlives = true
	client := httpClient(transport)
	patience := o.Timeout + time.Second // the second is for the network
	if r.Stream {
		transport.ResponseHeaderTimeout = patience
	}
	if !r.Stream || r.Wait > 0 {
		client.Timeout = patience + r.Wait
	}
	header := http.Header{"Onced-Timeout": {o.Timeout.String()}}
	maps.Copy(header, o.Header)
	if r.Claims {
		o.Heard.logTime.stamp(header, time.Now().Add(client.Timeout))
	}
	return o.Heard.exchange(ctx, client, base, o.Token, header, r)
}

// refusalIn returns the problem in a, or nil if it has none. A 503 from a proxy counts
// as the problem "unavailable".
func refusalIn(base string, a *Answer) *Refusal {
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
