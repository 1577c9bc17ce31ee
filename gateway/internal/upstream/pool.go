package upstream

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync/atomic"
	"time"
)

const (
	// DefaultIdle is how long an unused connection is kept, unless a Service says otherwise.
	DefaultIdle = time.Second
	// connectAgain is the pause between two rounds over the instances.
	connectAgain = 50 * time.Millisecond
	// hastyConnect limits a connect while there are other instances to try.
	hastyConnect = 2 * time.Second
	// lookupWait is how long a request that has reached no instance waits for new addresses.
	lookupWait = time.Second
)

var errNoneReady error = &unsentError{errors.New("no instance of the upstream is ready")}

// Pool is the instances of one service.
type Pool struct {
	targets []*target
	idle    time.Duration
	turn    atomic.Uint64
}

// order returns the instances that may get the next request, the best first, without
// those that it has tried. unasked means that the readiness of another one is about to be known.
func (p *Pool) order(tried []*instance) (list []*instance, unasked bool) {
	var last []*instance
	for _, t := range p.targets {
		for _, in := range t.list() {
			switch state := in.state.Load(); {
			case state != isReady:
				unasked = unasked || state == notAsked
			case slices.Contains(tried, in):
			case in.avoided():
				last = append(last, in)
			default:
				list = append(list, in)
			}
		}
	}
	if len(list) < 2 {
		return append(list, last...), unasked
	}
	first := (p.turn.Add(1) - 1) % uint64(len(list))
	return slices.Concat(list[first:], list[:first], last), unasked
}

// lookUp waits a moment for a new look-up of the pool's names.
func (p *Pool) lookUp(ctx context.Context) {
	var lookups []<-chan struct{}
	for _, t := range p.targets {
		if ended := t.askForLookup(); ended != nil {
			lookups = append(lookups, ended)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, lookupWait)
	defer cancel()
	for _, ended := range lookups {
		select {
		case <-ended:
		case <-ctx.Done():
		}
	}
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
	ctx, failure := req.Context(), errNoneReady
	var tried []*instance
	for end, lookedUp := time.Now().Add(h.wait), false; ; {
		list, unasked := h.pool.order(tried)
		for i, in := range list {
			try := req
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
			in.unreachable(err)
			tried = append(tried, in)
		}
		switch {
		case !unasked && !lookedUp: // a name may have moved since its last look-up
			h.pool.lookUp(ctx)
			lookedUp = true
			continue
		case time.Now().Before(end):
			tried = nil
		case !unasked:
			return nil, failure
		}
		if !sleep(ctx, connectAgain) {
			return nil, failure
		}
	}
}

func (h *hop) to(in *instance, req *http.Request) (*http.Response, error) {
	base := in.target.url
	if req.URL.Scheme == base.Scheme && req.URL.Host == base.Host {
		return in.send.once(req, h.pool.idle)
	}
	out := new(*req)
	out.URL = new(*req.URL)
	out.URL.Scheme, out.URL.Host = base.Scheme, base.Host
	if req.Host == req.URL.Host {
		out.Host = ""
	}
	return in.send.once(out, h.pool.idle)
}
