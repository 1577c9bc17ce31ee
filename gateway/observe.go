package gateway

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway/internal/upstream"
	"github.com/onced/onced/idem"
)

// mostObserved is how many requests are observed at once. Further requests pass
// unobserved.
const mostObserved = 1000

// inDoubt is the error code with which an observation records an uncertain outcome, so
// that it never waits for a person.
const inDoubt = "in_doubt"

// observation is a request that passes unguarded, and what guarding would have done
// with it. It claims and settles a key like a guarded request, but next to the request
// and in a namespace of its own, so that it never affects a real key.
type observation struct {
	g     *Guard
	rule  *Rule
	r     *http.Request // a copy of the request, without its body
	body  *bodyTap
	begun sync.Once
	ended chan struct{} // closed when the fields below are final

	answer   *answerTap
	trailers http.Header
	failed   error // why there is no answer
	panicked bool

	correlation string
	ev          Event
}

type observationKey struct{}

func observationOf(ctx context.Context) *observation {
	o, _ := ctx.Value(observationKey{}).(*observation)
	return o
}

// pass passes a request on unchanged. It never waits for the cluster.
func (g *Guard) pass(w http.ResponseWriter, r *http.Request, rule *Rule, next http.Handler) {
	began := time.Now()
	ctx := context.WithValue(r.Context(), ruleKey{}, rule)
	o := &observation{g: g, rule: rule, ended: make(chan struct{}), ev: Event{Rule: rule.Name, Outcome: "passed"}}
	refused := rule.refuseTricks(r)
	if refused == nil && g.rules.Load().paths && !clean(r.URL.EscapedPath()) {
		refused = ambiguousPath()
	}
	if refused == nil && !rule.takes(r) {
		g.untouched(w, r.WithContext(ctx), rule, next)
		return
	}
	select {
	case g.observed <- struct{}{}:
	default:
		o.ev.Would = "unobserved"
		defer func() {
			o.ev.Duration = time.Since(began)
			g.observe(o.ev)
		}()
		next.ServeHTTP(w, r.WithContext(ctx))
		return
	}
	o.r = r.Clone(context.WithoutCancel(r.Context()))
	o.correlation = w.Header().Get(correlationHeader)
	o.r.Body = http.NoBody // the service reads the real body
	o.answer = &answerTap{ResponseWriter: w}
	if rule.searches(r) {
		o.answer.most = evaluated
	}
	r = r.WithContext(context.WithValue(ctx, observationKey{}, o))
	claim := func() { o.begun.Do(func() { g.alive.Go(func() { o.observe(refused) }) }) }
	o.body = &bodyTap{ReadCloser: r.Body, length: r.ContentLength, limit: rule.MaxRequestBody, whole: claim}
	if r.Body == nil || r.Body == http.NoBody {
		o.body.done.Store(true)
		claim()
	} else {
		r.Body = o.body
	}
	o.panicked = true
	defer func() {
		o.ev.Duration = time.Since(began)
		o.ev.Upstream, o.ev.Status = o.ev.Duration, o.answer.status
		o.trailers = trailersIn(o.answer.sent, w.Header())
		close(o.ended)
		claim()
	}()
	next.ServeHTTP(o.answer, r)
	o.panicked = false
}

// observe finds out what guarding would have done, and reports it.
func (o *observation) observe(refused *idem.Error) {
	defer func() { <-o.g.observed }()
	key := ""
	switch {
	case refused != nil:
	case !o.body.done.Load():
		o.ev.Would = "unobserved" // the service answered before it had read the whole request
	default:
		key, refused = o.claim()
	}
	<-o.ended
	if refused != nil {
		o.ev.Would, o.ev.Code = "refused", string(refused.Code)
	}
	o.g.observe(o.ev)
	if line, ok := observedLines[o.ev.Would]; ok {
		o.g.sample.log(o.g.log, line, "rule", o.rule.Name, "key", digest(key), "code", o.ev.Code, "answered", o.ev.Status,
			"correlation", o.correlation)
	}
}

// observedLines are the log messages for the values of Event.Would.
var observedLines = map[string]string{
	"replayed":  "observed: this request would not have run, and its caller would have been given the first response",
	"refused":   "observed: this request would have been refused",
	"uncertain": "observed: this request would have left its key uncertain, and retries of it would have been refused",
}

// claim claims the key as for a guarded request. The error is what the caller would
// have got.
func (o *observation) claim() (key string, refused *idem.Error) {
	if o.body.size > o.rule.MaxRequestBody {
		return "", tooLarge(o.rule.MaxRequestBody)
	}
	in := &incoming{r: o.r, body: o.body.seen.Bytes()}
	if o.rule.checksCertificate(in) {
		o.ev.Would = "passed"
		return "", nil
	}
	claim, refused := o.g.claim(in, o.rule, o.correlation)
	switch {
	case refused != nil:
		return "", refused
	case claim == nil:
		o.ev.Would, o.ev.Code = "passed", string(idem.CodeKeyMissing)
		if !o.g.overlooked(o.r, o.rule) {
			o.g.overlookedField(o.r, o.rule, in.plainBody(o.rule.MaxRequestBody))
		}
		return "", nil
	}
	c, err := claim.ns.observations(o.r.Context(), o.g)
	if err != nil {
		o.ev.Would = "unobserved"
		return claim.id.key, nil
	}
	if refused := claim.address(); refused != nil {
		return claim.id.key, refused
	}
	call := &claim.call
	o.correlation = call.CorrelationID
	call.CallerEpoch = 0 // it belongs to the original namespace, not to that of the observations
	out, err := claim.do(o.r.Context(), c, o.run)
	failed, _ := errors.AsType[*client.FailedError](err)
	switch {
	case o.ev.Would != "":
		return call.Key, nil // the request was executed
	case failed != nil && failed.Code == inDoubt:
		return call.Key, &idem.Error{Code: idem.CodeUncertain}
	case !out.Replayed:
		return call.Key, refusalOf(err)
	case o.rule.OnDuplicate == Reject:
		return call.Key, &idem.Error{Code: idem.CodeDuplicate}
	}
	o.ev.Would = "replayed"
	return call.Key, nil
}

// run waits for the answer and settles the key accordingly.
func (o *observation) run(context.Context, client.Attempt) (jsontext.Value, error) {
	<-o.ended
	var f facts
	switch {
	case upstream.Unsent(o.failed):
		f.end = notSent
	case o.failed != nil, o.panicked, o.answer.cut():
		f.end = noResponse
	default:
		if o.answer.status == 0 {
			o.answer.status = http.StatusOK
		}
		f = o.rule.factsOf(o.r, &o.answer.captured, o.trailers)
	}
	d := o.rule.decide(f)
	o.ev.Would = past(d.action)
	err := fmt.Errorf("the response was %d", o.answer.status)
	switch d.action {
	case Commit:
		return nil, nil
	case Release:
		return nil, d.release(err)
	case Fail:
		return nil, client.Failed(fmt.Sprintf("http_%d", o.answer.status), err)
	}
	return nil, client.Failed(inDoubt, err)
}

// observedSuffix is appended to a namespace's name for its observations.
const observedSuffix = "-observed"

// observations returns the client for the namespace of the observations. At the first
// use the namespace is created with the same policy, except that nothing in it waits
// for a person.
func (n *namespace) observations(ctx context.Context, g *Guard) (*client.Client, error) {
	n.observing.Lock()
	defer n.observing.Unlock()
	if n.observed != nil || time.Since(n.observedTried) < policyAge {
		return n.observed, n.observedFault
	}
	name := n.Namespace() + observedSuffix
	c, err := g.client.In(name)
	if err == nil {
		err = makeObserved(ctx, n.Client, c)
	}
	n.observedTried, n.observedFault = time.Now(), err
	if err != nil {
		g.log.Warn("observing is not possible: all requests pass unobserved", "cause", err,
			"next", "check that the cluster responds and that the namespace "+n.Namespace()+" exists; if this gateway may not make namespaces: onced ns set "+name+" --on-lease-expiry rerun")
		return nil, err
	}
	n.observed = c
	return c, nil
}

func makeObserved(ctx context.Context, of, observed *client.Client) error {
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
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
	_, err = observed.PutNamespace(ctx, policy, 0)
	return err
}

// bodyTap keeps up to limit bytes of a body while it is read. Once it has seen the
// whole body it calls whole, once, and never changes again.
type bodyTap struct {
	io.ReadCloser
	seen   bytes.Buffer
	size   int64
	length int64 // Content-Length, or -1
	limit  int64
	done   atomic.Bool // the whole body was seen
	whole  func()
}

func (t *bodyTap) Read(p []byte) (int, error) {
	n, err := t.ReadCloser.Read(p)
	if n > 0 {
		t.size += int64(n)
		if t.size <= t.limit {
			t.seen.Write(p[:n])
		}
	}
	// Some readers stop once they have all bytes, before io.EOF.
	if (err == io.EOF || err == nil && t.size == t.length) && t.done.CompareAndSwap(false, true) {
		t.whole()
	}
	return n, err
}

// answerTap records an answer while it is written.
type answerTap struct {
	http.ResponseWriter
	captured
}

// WriteHeader implements http.ResponseWriter.
func (t *answerTap) WriteHeader(status int) {
	if t.status == 0 && (status >= 200 || status == http.StatusSwitchingProtocols) {
		t.status, t.sent = status, t.Header().Clone()
	}
	t.ResponseWriter.WriteHeader(status)
}

// Write implements http.ResponseWriter.
func (t *answerTap) Write(b []byte) (int, error) {
	if t.status == 0 {
		t.status, t.sent = http.StatusOK, t.Header().Clone()
	}
	n, err := t.ResponseWriter.Write(b)
	t.take(b[:n])
	return n, err
}

// Unwrap implements what http.ResponseController needs.
func (t *answerTap) Unwrap() http.ResponseWriter { return t.ResponseWriter }

// Flush implements http.Flusher, for handlers that do not use http.ResponseController.
func (t *answerTap) Flush() { _ = http.NewResponseController(t.ResponseWriter).Flush() }

// Hijack implements http.Hijacker, for the same handlers.
func (t *answerTap) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	return http.NewResponseController(t.ResponseWriter).Hijack()
}

// linesPerSecond limits what is logged about observed requests.
const linesPerSecond = 10

// sampleLog logs a few lines per second, and how many it has left out.
type sampleLog struct {
	mu     sync.Mutex // guards all below
	second int64
	lines  int
	left   int
}

func (s *sampleLog) log(l *slog.Logger, message string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now := time.Now().Unix(); now != s.second {
		s.second, s.lines = now, 0
	}
	if s.lines++; s.lines > linesPerSecond {
		s.left++
		return
	}
	if s.left > 0 {
		args = append(args, "notLogged", s.left)
		s.left = 0
	}
	l.Info(message, args...)
}
