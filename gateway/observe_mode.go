package gateway

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway/internal/payload"
	"github.com/onced/onced/gateway/internal/recording"
	"github.com/onced/onced/gateway/internal/settle"
	"github.com/onced/onced/gateway/internal/upstream"
	"github.com/onced/onced/idem"
)

// maxObserved is how many requests are observed at once. Further requests pass
// unobserved.
const maxObserved = 1000

// inDoubtCode is the error code with which an observation records an uncertain outcome, so
// that it never waits for a person.
const inDoubtCode = "in_doubt"

// observedRequest is a request that passes unguarded, and what guarding would have done
// with it. It claims and settles a key like a guarded request, but next to the request
// and in a namespace of its own, so that it never affects a real key.
type observedRequest struct {
	g     *Guard
	rule  *Rule
	r     *http.Request // a copy of the request, without its body
	body  *requestBodyTap
	begun sync.Once
	ended chan struct{} // closed when the fields from response on are final

	arrived time.Time

	response *responseTap
	head     http.Header // of the response, without what outer handlers have set
	trailers http.Header
	failed   error // why there is no response
	panicked bool

	correlation  string
	unrecognised string // why the key would be uncertain, if the status does not say it all
	ev           Event
}

type observedRequestContextKey struct{}

func observedRequestFromContext(ctx context.Context) *observedRequest {
	o, _ := ctx.Value(observedRequestContextKey{}).(*observedRequest)
	return o
}

// serveInObserveMode passes a request on, whatever its key. It never waits for the cluster.
func (g *Guard) serveInObserveMode(w http.ResponseWriter, r *http.Request, rule *Rule, next http.Handler, ambiguousPath bool) {
	began := time.Now()
	ctx := context.WithValue(r.Context(), ruleContextKey{}, rule)
	o := &observedRequest{g: g, rule: rule, arrived: began, ended: make(chan struct{}), ev: Event{Rule: rule.Name, Outcome: "passed"}}

	refused := rule.rejectAmbiguousHeaders(r)
	if refused == nil && ambiguousPath {
		refused = newAmbiguousPathError()
	}
	if refused == nil && !rule.guardsRequest(r) {
		g.passUnguarded(w, r.WithContext(ctx), rule, next)
		return
	}

	select {
	case g.observationSlots <- struct{}{}:
	default:
		o.ev.Would = "unobserved"
		defer func() {
			o.ev.Duration = time.Since(began)
			g.reportEvent(o.ev)
		}()
		next.ServeHTTP(w, r.WithContext(ctx))
		return
	}

	o.r = r.Clone(context.WithoutCancel(r.Context()))
	o.correlation = w.Header().Get(recording.CorrelationHeader)
	o.r.Body = http.NoBody // the service reads the real body
	o.response = &responseTap{ResponseWriter: w}
	outer := w.Header().Clone()
	if rule.settlement.DependsOnBody(r) {
		o.response.MaxBody = settle.MaxInspectedBody
	}

	r = r.WithContext(context.WithValue(ctx, observedRequestContextKey{}, o))
	if len(rule.Success) > 0 { // as when it is enforced; a browser's Brotli would count as uncertain
		r.Header = r.Header.Clone()
		r.Header.Set("Accept-Encoding", "identity")
	}

	claim := func() { o.begun.Do(func() { g.background.Go(func() { o.simulateGuardAndReport(refused) }) }) }
	o.body = &requestBodyTap{ReadCloser: r.Body, length: r.ContentLength, limit: rule.MaxRequestBody, onComplete: claim}
	if r.Body == nil || r.Body == http.NoBody {
		o.body.done.Store(true)
		claim()
	} else {
		r.Body = o.body
	}

	o.panicked = true
	defer func() {
		o.ev.Duration = time.Since(began)
		o.ev.Upstream, o.ev.Status = o.ev.Duration, o.response.Status
		o.trailers = recording.ExtractTrailers(o.response.Sent, w.Header())
		head := o.response.Sent
		if head == nil { // the handler has written nothing
			head = w.Header().Clone()
		}
		o.head = recording.WithoutOuterHandlerHeaders(head, outer)
		close(o.ended)
		claim()
	}()
	next.ServeHTTP(o.response, r)
	o.panicked = false
}

// simulateGuardAndReport finds out what guarding would have done, and reports it.
func (o *observedRequest) simulateGuardAndReport(refused *idem.Error) {
	defer func() { <-o.g.observationSlots }()

	key := ""
	switch {
	case refused != nil:
	case !o.body.done.Load():
		o.ev.Would = "unobserved" // the service responded before it had read the whole request
	default:
		key, refused = o.simulateClaim()
	}

	<-o.ended
	if refused != nil {
		o.ev.Would, o.ev.Code = "refused", string(refused.Code)
	}
	o.g.reportEvent(o.ev)

	if line, ok := observedLines[o.ev.Would]; ok {
		facts := []any{
			"rule", o.rule.Name, "key", hashKeyForLog(key), "code", o.ev.Code,
			"answered", o.ev.Status, "correlation", o.correlation,
		}
		if o.unrecognised != "" {
			facts = append(facts, "cause", o.unrecognised)
		}
		o.g.observationLog.log(o.g.log, line, facts...)
	}
}

// observedLines are the log messages for the values of Event.Would.
var observedLines = map[string]string{
	"replayed":  "observed: this request would not have run, and its caller would have been given the first response",
	"refused":   "observed: this request would have been refused",
	"uncertain": "observed: this request would have left its key uncertain, and retries of it would have been refused",
}

// simulateClaim claims the key as for a guarded request. The error is what the caller would
// have got.
func (o *observedRequest) simulateClaim() (key string, refused *idem.Error) {
	if o.body.size > o.rule.MaxRequestBody {
		return "", payload.NewTooLargeError(o.rule.MaxRequestBody)
	}

	in := &payload.Request{HTTP: o.r, Body: o.body.seen.Bytes()}
	if o.rule.isWebhookSSLCheck(in) {
		o.ev.Would = "passed"
		return "", nil
	}

	claim, refused := o.g.newClaim(in, o.rule, o.correlation)
	switch {
	case refused != nil:
		return "", refused
	case claim == nil:
		o.ev.Would, o.ev.Code = "passed", string(idem.CodeKeyMissing)
		if !o.g.warnIfKeyInUnreadHeader(o.r, o.rule) {
			o.g.warnIfKeyInUnreadField(o.r, o.rule, in.DecompressedBody(o.rule.MaxRequestBody))
		}
		return "", nil
	}

	c, err := claim.ns.observeModeClient(o.r.Context(), o.g)
	if err != nil {
		o.ev.Would = "unobserved"
		return claim.requestKey.key, nil
	}
	if refused := claim.setKeyAndCaller(); refused != nil {
		return claim.requestKey.key, refused
	}

	call := &claim.call
	o.correlation = call.CorrelationID
	call.CallerEpoch = 0 // it belongs to the original namespace, not to that of the observations
	out, err := claim.claimAndRunWithRetries(o.r.Context(), c, o.awaitResponseAndSettle)
	failed, _ := errors.AsType[*client.FailedError](err)
	switch {
	case o.ev.Would != "":
		return call.Key, nil // the request was executed
	case failed != nil && failed.Code == inDoubtCode:
		return call.Key, &idem.Error{Code: idem.CodeUncertain}
	case !out.Replayed:
		return call.Key, errorForCaller(err)
	case o.rule.OnDuplicate == Reject:
		return call.Key, &idem.Error{Code: idem.CodeDuplicate}
	}
	o.ev.Would = "replayed"
	return call.Key, nil
}

// awaitResponseAndSettle waits for the response and settles the key accordingly.
func (o *observedRequest) awaitResponseAndSettle(context.Context, client.Attempt) (jsontext.Value, error) {
	<-o.ended
	var f settle.Facts
	switch {
	case upstream.IsUnsent(o.failed):
		f.End = settle.NotSent
	case o.failed != nil, o.panicked, o.response.IsTruncated():
		f.End = settle.NoResponse
	default:
		if o.response.Status == 0 {
			o.response.Status = http.StatusOK
		}
		o.response.Sent = o.head
		f = o.rule.gatherResponseFacts(o.r, o.arrived, &o.response.Captured, o.trailers)
		if o.rule.ActionHeader {
			f.ReadActionHeader(o.head, o.trailers)
		}
	}

	o.g.warnIfActionHeaderIsIgnored(o.rule, o.head)
	o.unrecognised = f.WhyOutcomeIsUnclear()
	d := o.rule.settlement.Decide(f)
	o.ev.Would = eventOutcomeForAction(d.Action)
	if d.BareRefusal {
		o.unrecognised = f.DescribeBareRefusal(o.rule.Upstream == nil)
	}
	if d.Action == settle.Commit || d.Action == settle.Fail {
		o.g.warnOfSessionsInResponse(o.r, o.rule, o.head, o.trailers)
	}

	err := fmt.Errorf("the response was %d", o.response.Status)
	switch d.Action {
	case settle.Commit:
		return nil, nil
	case settle.Release:
		return nil, wrapAsReleaseError(d, err)
	case settle.Fail:
		return nil, client.Failed(fmt.Sprintf("http_%d", o.response.Status), err)
	}
	return nil, client.Failed(inDoubtCode, err)
}

// observedSuffix is appended to a namespace's name for its observations.
const observedSuffix = "-observed"

// observeModeClient returns the client for the namespace of the observations. At the first
// use the namespace is created with the same policy, except that nothing in it waits
// for a person.
func (n *namespaceClient) observeModeClient(ctx context.Context, g *Guard) (*client.Client, error) {
	n.observedMu.Lock()
	defer n.observedMu.Unlock()
	if n.observed != nil || time.Since(n.observedTried) < policyCacheTTL {
		return n.observed, n.observedErr
	}
	name := n.Namespace() + observedSuffix
	c, err := g.client.In(name)
	if err == nil {
		err = createObserveNamespace(ctx, n, c)
	}
	n.observedTried, n.observedErr = time.Now(), err
	if err != nil {
		g.log.Warn("observing is not possible: all requests pass unobserved", "cause", err,
			"next", "check that the cluster responds and that the namespace "+n.Namespace()+" exists; "+
				"if this gateway may not make namespaces: onced ns set "+name+" --on-lease-expiry rerun")
		return nil, err
	}
	n.observed = c
	return c, nil
}

func createObserveNamespace(ctx context.Context, of *namespaceClient, observed *client.Client) error {
	ctx, cancel := context.WithTimeout(ctx, of.timeouts.Load().claim)
	defer cancel()
	if _, err := observed.GetNamespace(ctx); err == nil {
		return nil // it may have been created by hand
	}
	ns, err := of.GetNamespace(ctx)
	if err != nil {
		return err
	}
	policy, rerun, replay := ns.Policy, "rerun", "replay"
	policy.OnLeaseExpiry, policy.OnDuplicate, policy.Caller = &rerun, &replay, nil
	policy.KeepForever = nil // it contradicts rerun
	_, err = observed.PutNamespace(ctx, policy, 0)
	return err
}

// requestBodyTap keeps up to limit bytes of a body while it is read. Once it has seen the
// whole body it calls onComplete, once, and never changes again.
type requestBodyTap struct {
	io.ReadCloser
	seen       bytes.Buffer
	size       int64
	length     int64 // Content-Length, or -1
	limit      int64
	done       atomic.Bool // the whole body was seen
	onComplete func()
}

func (t *requestBodyTap) Read(p []byte) (int, error) {
	n, err := t.ReadCloser.Read(p)
	if n > 0 {
		t.size += int64(n)
		if t.size <= t.limit {
			t.seen.Write(p[:n])
		}
	}
	// Some readers stop once they have all bytes, before io.EOF.
	if (err == io.EOF || err == nil && t.size == t.length) && t.done.CompareAndSwap(false, true) {
		t.onComplete()
	}
	return n, err
}

// responseTap records a response while it is written.
type responseTap struct {
	http.ResponseWriter
	recording.Captured
}

// WriteHeader implements http.ResponseWriter.
func (t *responseTap) WriteHeader(status int) {
	if t.Status == 0 && (status >= 200 || status == http.StatusSwitchingProtocols) {
		t.Status, t.Sent = status, t.Header().Clone()
	}
	t.ResponseWriter.WriteHeader(status)
}

// Write implements http.ResponseWriter.
func (t *responseTap) Write(b []byte) (int, error) {
	if t.Status == 0 {
		t.Status, t.Sent = http.StatusOK, t.Header().Clone()
	}
	n, err := t.ResponseWriter.Write(b)
	t.AppendBody(b[:n])
	return n, err
}

// Unwrap implements what http.ResponseController needs.
func (t *responseTap) Unwrap() http.ResponseWriter { return t.ResponseWriter }

// Flush implements http.Flusher, for handlers that do not use http.ResponseController.
func (t *responseTap) Flush() { _ = http.NewResponseController(t.ResponseWriter).Flush() }

// Hijack implements http.Hijacker, for the same handlers.
func (t *responseTap) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	return http.NewResponseController(t.ResponseWriter).Hijack()
}

// linesPerSecond limits what is logged about observed requests.
const linesPerSecond = 10

// rateLimitedLog logs a few lines per second, and how many it has left out.
type rateLimitedLog struct {
	mu      sync.Mutex // guards all below
	second  int64
	lines   int
	dropped int
}

func (r *rateLimitedLog) log(l *slog.Logger, message string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now := time.Now().Unix(); now != r.second {
		r.second, r.lines = now, 0
	}
	if r.lines++; r.lines > linesPerSecond {
		r.dropped++
		return
	}
	if r.dropped > 0 {
		args = append(args, "notLogged", r.dropped)
		r.dropped = 0
	}
	l.Info(message, args...)
}
