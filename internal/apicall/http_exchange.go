package apicall

import (
	"bytes"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/onced/onced/idem"
)

// maxResponseBytes limits the size of a response. The largest ones are pages of records.
const maxResponseBytes = 64 << 20

// maxPreallocatedBytes is how far a Content-Length is trusted. It allows for the largest recorded response in its record.
const maxPreallocatedBytes = 2 * idem.MaxResponseBytes

// Request is a call as it is sent in every try. Its body, including the attemptId or
// token, is the same each time; Renew changes only the wait.
type Request struct {
	Method string
	Path   string // with its query
	Op     string // the end of Path, if the call may be batched with others; never with a Member
	Trace  string // traceparent, for a batch
	Body   []byte
	Member *LentMember                     // if not nil, it is sent as the last member of Body
	Match  uint64                          // version that the resource must have; 0: any
	Wait   time.Duration                   // how long the node may let the call wait, in addition to deciding it
	Renew  func(ctx context.Context) error // if not nil, updates body and wait before each try
	// Claims means that the call has no token, so it must do nothing if it is applied after its caller has gone.
	Claims bool
	// Stream is only for a SinglePassCaller: leave the body of a 200 open, for Wait or, if that is 0, without end.
	Stream bool
	Unsure bool       // set by Call: a try without a response may have been applied
	Sent   *SentTries // if not nil, the call adds its tries

	batch      bool          // it is a batch of queued requests
	onlyClaims bool          // a batch without a settlement
	crowded    bool          // a try has waited behind others that the cluster decided
	firstLimit time.Duration // the timeout of its first try
}

// SentTries records what the tries of a claim have sent to the cluster. It is needed to abandon the
// claim.
type SentTries struct {
	Generation uint64    // that was known before the first try
	Until      time.Time // the latest deadline, in log time
	Undated    bool      // a try had no deadline
	Unsure     bool      // a try may have been applied, whatever responses the later ones got
}

// Extend makes until the latest deadline, unless there is a later one.
func (s *SentTries) Extend(until time.Time) { s.Until = laterTime(s.Until, until) }

// recordSentDeadline adds a try with that deadline to r.Sent. until is zero if the try has none.
func (r *Request) recordSentDeadline(until time.Time) {
	if r.Sent != nil {
		r.Sent.Undated = r.Sent.Undated || until.IsZero()
		r.Sent.Extend(until)
	}
}

// Response is the HTTP response of an endpoint, or the part of a batch response that belongs to one
// call.
type Response struct {
	Status int
	Header http.Header
	Body   []byte        // never changed: decoded strings may share its memory
	Stream io.ReadCloser // in place of Body, see Request.Stream
	// EchoSkipped means that Body has null where the node has repeated the value of Request.Member.
	EchoSkipped bool
	// Replayed means that an earlier call had done what this one asks for.
	Replayed bool
	// Sent is when this try started, with a monotonic reading. A lease counts from here
	// (docs/reference/semantics.md, section 1).
	Sent time.Time
	// late means that the deadline in the try had already passed in log time. This
	// client's estimate of log time was too old; the response has corrected it.
	late  bool
	token string // that was sent with the try

	batched        int  // calls in its request; 0: it was no batch
	noResult       bool // of a batch: none of its calls was decided
	headersHandled bool // it is from the leader, and another call of its batch handles the headers
}

func (resp *Response) isUndecided() bool {
	return resp.Status >= http.StatusInternalServerError || resp.noResult
}

// Time returns the cluster's time, or this machine's if the response has no decision.
func (resp *Response) Time() time.Time {
	if at, err := time.Parse(time.RFC3339, resp.Header.Get("Onced-Time")); err == nil {
		return at
	}
	return time.Now()
}

// newNoRedirectClient follows no redirect. A node never redirects. Anything that does is not a
// node, and must not decide where the call is sent.
func newNoRedirectClient(t http.RoundTripper) *http.Client {
	return &http.Client{
		Transport:     t,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// ObservedCluster is what the responses of a cluster have reported so far. Its zero value is ready for use.
type ObservedCluster struct {
	logTime    logTimeEstimator
	generation clusterGenerationTracker
	lineage    lineageChecker
}

// exchangeHTTP sends r to the node at base, with header and the headers that r needs.
//
// The key is in the body and not in an Idempotency-Key header, and the request has no
// GetBody. Otherwise net/http would repeat the call itself when a reused connection
// breaks. That would do no harm, because the attemptId or token is the same, but it
// would not count against the budget. net/http still repeats a GET, and a call of which
// nothing was written.
func (c *ObservedCluster) exchangeHTTP(
	ctx context.Context, client *http.Client, base, token string, header http.Header, r *Request,
) (*Response, error) {
	req, err := http.NewRequestWithContext(ctx, r.Method, base+r.Path, nil)
	if err != nil {
		return nil, err
	}

	req.Header = header
	c.lineage.setRequestHeader(header)
	if r.Body != nil {
		// net/http writes a body of a type that it knows together with the header.
		req.Body, req.ContentLength = io.NopCloser(bytes.NewReader(r.Body)), int64(len(r.Body))
		if r.Member != nil {
			req.Body, req.ContentLength = r.Member.appendToObject(r.Body)
		}
		req.Header.Set("Content-Type", "application/json")
	}
	if r.Match != 0 {
		req.Header.Set("If-Match", `"`+strconv.FormatUint(r.Match, 10)+`"`)
	}
	resp := &Response{token: token}
	if resp.token != "" {
		req.Header.Set("Authorization", "Bearer "+resp.token)
	}

	resp.Sent = time.Now()
	httpResp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	if err = c.lineage.checkResponse(base, httpResp); err == nil {
		err = c.generation.rejectOlderGeneration(base, httpResp.Header)
	}
	if err != nil {
		httpResp.Body.Close()
		return nil, err
	}

	resp.Status, resp.Header = httpResp.StatusCode, httpResp.Header
	resp.Replayed = resp.Header.Get("Idempotent-Replayed") == "true"
	c.logTime.observeResponse(resp.Header, resp.Sent, r.Wait > 0)
	until := header.Get("Onced-Deadline")
	resp.late = until != "" && resp.Header.Get("Onced-Time") > until
	if r.Stream && resp.Status == http.StatusOK {
		resp.Stream = httpResp.Body
		return resp, nil
	}

	defer httpResp.Body.Close()
	body := new(bytes.Buffer)
	if r.batch {
		body = bytes.NewBuffer(takeBatchBuffer())
	}
	from := io.LimitReader(httpResp.Body, maxResponseBytes+1)
	if r.Member != nil && resp.Status == http.StatusOK {
		from, resp.EchoSkipped = r.Member.skipEcho(from)
	}
	if !resp.EchoSkipped {
		body.Grow(int(min(max(httpResp.ContentLength, 0), maxPreallocatedBytes)) + bytes.MinRead)
	}
	_, err = body.ReadFrom(from)
	resp.Body = body.Bytes()
	if err != nil {
		return nil, err
	}
	if len(resp.Body) > maxResponseBytes {
		return nil, fmt.Errorf("%s: the response is larger than %d bytes", base, maxResponseBytes)
	}
	return resp, nil
}

// serverSideDecisionTimeout returns how long a node may take to decide, when the try has the timeout
// limit. It is a little shorter, so that the node's own response "no decision", which
// says more than a timeout, still arrives.
func serverSideDecisionTimeout(limit time.Duration) time.Duration {
	return max(time.Millisecond, (limit - min(limit/10, 500*time.Millisecond)).Truncate(time.Millisecond))
}

// wasNeverSent reports whether err means that nothing of the call reached the cluster.
func wasNeverSent(err error) bool {
	if other := asWrongCluster(err); other != nil {
		return other.refused
	}
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial" || errors.Is(err, errNotSent)
}

// classifyErrorResponse reads a response that is not a 2xx. final means that a retry would get the
// same response.
func classifyErrorResponse(e *endpoint, resp *Response) (problem *idem.Error, final bool, cause error) {
	var p idem.Problem
	if err := json.Unmarshal(resp.Body, &p); err == nil && p.Code != "" && p.Status == resp.Status {
		problem = ProblemError(&p)
		if problem.RetryAfter == 0 {
			problem.RetryAfter = parseRetryAfter(resp.Header)
		}
		switch p.Code {
		case idem.CodeUnavailable, idem.CodeOverloaded, idem.CodeInternal:
			return problem, false, nil
		}
		return problem, true, nil
	}

	// The response is not from a node, but from a proxy or something else.
	cause = &NotFromNodeError{Endpoint: e.base, Response: resp}
	switch resp.Status {
	case http.StatusRequestEntityTooLarge:
		return &idem.Error{Code: idem.CodeRequestTooLarge}, true, cause
	case http.StatusUnauthorized:
		return &idem.Error{Code: idem.CodeUnauthorized}, true, cause
	case http.StatusForbidden:
		return &idem.Error{Code: idem.CodeForbidden}, true, cause
	}
	return &idem.Error{
		Code: idem.CodeUnavailable, Applied: idem.AppliedUnknown, RetryAfter: parseRetryAfter(resp.Header),
	}, false, cause
}

// ProblemError converts p to the error that callers get with errors.As.
func ProblemError(p *idem.Problem) *idem.Error {
	err := &idem.Error{
		Code: p.Code, Detail: p.Detail, Applied: p.Applied,
		RetryAfter: time.Duration(p.RetryAfterMs) * time.Millisecond,
		Record:     p.Record, Verdict: p.Verdict, AttemptID: p.AttemptID, Key: p.Key, CorrelationID: p.CorrelationID,
	}
	if err.Detail == "" {
		err.Detail = p.Title
	}
	return err
}

// parseRetryAfter reads the Retry-After header in both of its forms. It returns 0 if the
// header is missing or its time has passed.
func parseRetryAfter(h http.Header) time.Duration {
	v := h.Get("Retry-After")
	if seconds, err := strconv.ParseInt(v, 10, 32); err == nil {
		return max(0, time.Duration(seconds)*time.Second)
	}
	if at, err := http.ParseTime(v); err == nil {
		return max(0, time.Until(at))
	}
	return 0
}
