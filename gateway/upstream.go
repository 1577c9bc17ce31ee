package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"sync/atomic"
	"time"
)

const (
	// DefaultUpstreamIdle is shorter than the time after which common servers close an idle
	// connection. A request that crosses such a close would be uncertain.
	DefaultUpstreamIdle = time.Second
	// shunned is how long an instance comes last after it could not be reached.
	shunned = time.Second
	// connectAgain is the pause between two rounds over the instances.
	connectAgain = 50 * time.Millisecond
	// hastyConnect limits a connect while there are other instances to try.
	hastyConnect = 2 * time.Second
)

// completeUpstreams checks where a rule sends its requests. Afterwards Upstream is the
// first of Upstreams.
func (r *Rule) completeUpstreams() error {
	if len(r.Upstreams) == 0 && r.Upstream != nil {
		r.Upstreams = []*url.URL{r.Upstream}
	}
	r.Upstreams = slices.Clone(r.Upstreams)
	for _, u := range r.Upstreams {
		if u == nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.RawQuery != "" || u.Fragment != "" || u.User != nil {
			return fmt.Errorf("upstream %q: use a base URL such as http://127.0.0.1:8080", u.Redacted())
		}
		if r.Upstream = r.Upstreams[0]; basePath(u) != basePath(r.Upstream) {
			return fmt.Errorf("upstreams: %s and %s have different paths; instances of one service have the same", r.Upstream, u)
		}
	}
	if r.UpstreamReady != "" {
		if _, err := url.ParseRequestURI(r.UpstreamReady); err != nil || r.UpstreamReady[0] != '/' {
			return fmt.Errorf("upstream-ready %q: use a path of the upstream, such as /ready", r.UpstreamReady)
		}
	}
	r.UpstreamIdle = cmp.Or(r.UpstreamIdle, DefaultUpstreamIdle)
	return nil
}

// pool is the instances of a rule's service.
type pool struct {
	instances []*instance
	turn      atomic.Uint64
}

// order returns the instances that may get the next request, the best first. unasked
// means that the readiness of another one is about to be known.
func (p *pool) order() (list []*instance, unasked bool) {
	var last []*instance
	for _, in := range p.instances {
		switch state, failed := in.state.Load(), in.failed.Load(); {
		case state != isReady:
			unasked = unasked || state == notAsked
		case failed != nil && time.Since(*failed) < shunned:
			last = append(last, in)
		default:
			list = append(list, in)
		}
	}
	first := (p.turn.Add(1) - 1) % uint64(max(1, len(list)))
	return slices.Concat(list[first:], list[:first], last), unasked
}

// hop sends requests to the service of a rule. It tries one instance after the other
// for as long as nothing was written.
//
// Once an instance has answered, the hop stays with it: a probe checks one answer by
// another, which proves nothing if they come from two instances.
type hop struct {
	*transport
	rule   *Rule
	wait   time.Duration // how long to try again if no instance can be reached
	chosen *instance
}

// RoundTrip implements http.RoundTripper.
func (h *hop) RoundTrip(req *http.Request) (*http.Response, error) {
	if h.rule.pool == nil {
		return h.transport.RoundTrip(req)
	}
	if h.chosen != nil {
		return h.to(h.chosen, req)
	}
	var failure error = &unsentError{errors.New("no instance of the upstream is ready")}
	for end := time.Now().Add(h.wait); ; {
		list, unasked := h.rule.pool.order()
		for i, in := range list {
			ctx, try := req.Context(), req
			if i < len(list)-1 {
				try = req.WithContext(context.WithValue(ctx, connectTimeKey{}, hastyConnect))
			}
			res, err := h.to(in, try)
			if !unsent(err) {
				h.chosen = in
				in.failed.Store(nil)
				return res, err
			}
			if failure = err; ctx.Err() != nil {
				return nil, failure
			}
			in.failed.Store(new(time.Now()))
		}
		if !unasked && !time.Now().Before(end) {
			return nil, failure
		}
		select {
		case <-time.After(connectAgain):
		case <-req.Context().Done():
			return nil, failure
		}
	}
}

func (h *hop) to(in *instance, req *http.Request) (*http.Response, error) {
	if req.URL.Scheme == in.url.Scheme && req.URL.Host == in.url.Host {
		return h.once(req, h.rule.UpstreamIdle)
	}
	out := new(*req)
	out.URL = new(*req.URL)
	out.URL.Scheme, out.URL.Host = in.url.Scheme, in.url.Host
	if req.Host == req.URL.Host {
		out.Host = ""
	}
	return h.once(out, h.rule.UpstreamIdle)
}
