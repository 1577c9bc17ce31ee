package upstream

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"sync/atomic"
	"time"
)

const (
	// DefaultIdle is how long an unused connection is kept, unless a Pool says otherwise.
	DefaultIdle = time.Second
	// shunned is how long an instance comes last after it could not be reached.
	shunned = time.Second
	// connectAgain is the pause between two rounds over the instances.
	connectAgain = 50 * time.Millisecond
	// hastyConnect limits a connect while there are other instances to try.
	hastyConnect = 2 * time.Second
)

// Pool is the instances of one service. It can be used once a Fleet has adopted it.
type Pool struct {
	URLs      []*url.URL    // base URLs, all with the same path
	ReadyPath string        // path of the readiness check; "": there is none
	Idle      time.Duration // how long an unused connection is kept; below zero: not at all

	send      *transport
	instances []*instance
	turn      atomic.Uint64
}

// order returns the instances that may get the next request, the best first. unasked
// means that the readiness of another one is about to be known.
func (p *Pool) order() (list []*instance, unasked bool) {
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

// hop sends requests to the service of a Pool. It tries one instance after the other
// for as long as nothing was written.
//
// Once an instance has answered, the hop stays with it: a probe checks one answer by
// another, which proves nothing if they come from two instances.
type hop struct {
	pool   *Pool
	wait   time.Duration // how long to try again if no instance can be reached
	chosen *instance
}

// Hop returns a way to the service for one request, or for several that must reach the
// same instance. It keeps trying for wait if no instance can be reached.
func (p *Pool) Hop(wait time.Duration) http.RoundTripper { return &hop{pool: p, wait: wait} }

// RoundTrip implements http.RoundTripper.
func (h *hop) RoundTrip(req *http.Request) (*http.Response, error) {
	if h.chosen != nil {
		return h.to(h.chosen, req)
	}
	var failure error = &unsentError{errors.New("no instance of the upstream is ready")}
	for end := time.Now().Add(h.wait); ; {
		list, unasked := h.pool.order()
		for i, in := range list {
			ctx, try := req.Context(), req
			if i < len(list)-1 {
				try = req.WithContext(context.WithValue(ctx, connectTimeKey{}, hastyConnect))
			}
			res, err := h.to(in, try)
			if !Unsent(err) {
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
		return h.pool.send.once(req, h.pool.Idle)
	}
	out := new(*req)
	out.URL = new(*req.URL)
	out.URL.Scheme, out.URL.Host = in.url.Scheme, in.url.Host
	if req.Host == req.URL.Host {
		out.Host = ""
	}
	return h.pool.send.once(out, h.pool.Idle)
}
