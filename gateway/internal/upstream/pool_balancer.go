package upstream

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/onced/onced/internal/sleep"
	"github.com/onced/onced/internal/timeouts"
)

const (
	// DefaultIdle is how long an unused connection is kept, unless a Service says otherwise.
	DefaultIdle = time.Second
	// connectRetryPause is the pause between two rounds over the instances.
	connectRetryPause = 50 * time.Millisecond
	// shortConnectTimeout limits a connect while there are other instances to try.
	shortConnectTimeout = 2 * time.Second
	// lookupWait is how long a request that has reached no instance waits for new addresses.
	lookupWait = time.Second
)

var errNoneReady error = &unsentError{errors.New("no instance of the upstream is ready")}

// Pool is the instances of one service.
type Pool struct {
	targets    []*upstreamBaseURL
	idle       time.Duration
	roundRobin atomic.Uint64
}

// instancesToTry returns the instances that may get the next request, the best first, without
// those that it has tried. unasked means that another instance awaits its first readiness check.
func (p *Pool) instancesToTry(tried []*upstreamInstance) (list []*upstreamInstance, unasked bool) {
	var last []*upstreamInstance
	for _, t := range p.targets {
		for _, in := range t.currentInstances() {
			switch state := in.state.Load(); {
			case state != stateReady:
				unasked = unasked || state == stateUnchecked
			case slices.Contains(tried, in):
			case in.hasRecentConnectFailure():
				last = append(last, in)
			default:
				list = append(list, in)
			}
		}
	}
	if len(list) < 2 {
		return append(list, last...), unasked
	}
	first := (p.roundRobin.Add(1) - 1) % uint64(len(list))
	return slices.Concat(list[first:], list[:first], last), unasked
}

// refreshDNS waits a moment for a new lookup of the pool's names.
func (p *Pool) refreshDNS(ctx context.Context) {
	var lookups []<-chan struct{}
	for _, t := range p.targets {
		if ended := t.requestDNSLookup(); ended != nil {
			lookups = append(lookups, ended)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, timeouts.Of(lookupWait))
	defer cancel()
	for _, ended := range lookups {
		select {
		case <-ended:
		case <-ctx.Done():
		}
	}
}

// failoverTransport sends requests to the service of a Pool. It tries one instance after the other
// for as long as nothing was written.
//
// Once an instance has responded, all further requests go to it: a probe checks one response against
// another, which proves nothing if they come from two instances.
type failoverTransport struct {
	pool   *Pool
	wait   time.Duration // how long to try again if no instance can be reached
	chosen *upstreamInstance
}

// NewRoundTripper returns a transport to the service for one request, or for several that must reach the
// same instance. It keeps trying for wait if no instance can be reached.
func (p *Pool) NewRoundTripper(wait time.Duration) http.RoundTripper {
	return &failoverTransport{pool: p, wait: wait}
}

// RoundTrip implements http.RoundTripper.
func (t *failoverTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	if t.chosen != nil {
		return t.sendToInstance(t.chosen, req)
	}

	ctx, failure := req.Context(), errNoneReady
	var tried []*upstreamInstance
	for end, lookedUp := time.Now().Add(t.wait), false; ; {
		list, unasked := t.pool.instancesToTry(tried)
		for i, in := range list {
			try := req
			if i < len(list)-1 {
				try = req.WithContext(context.WithValue(ctx, connectTimeoutContextKey{}, timeouts.Of(shortConnectTimeout)))
			}
			res, err := t.sendToInstance(in, try)
			if !IsUnsent(err) {
				t.chosen = in
				in.failed.Store(nil)
				return res, err
			}

			if failure = err; ctx.Err() != nil {
				return nil, failure
			}
			in.markUnreachable(err)
			tried = append(tried, in)
		}

		switch {
		case !unasked && !lookedUp: // a name may have moved since its last lookup
			t.pool.refreshDNS(ctx)
			lookedUp = true
			continue
		case time.Now().Before(end):
			tried = nil
		case !unasked:
			return nil, failure
		}
		if sleep.For(ctx, connectRetryPause) != nil {
			return nil, failure
		}
	}
}

func (t *failoverTransport) sendToInstance(in *upstreamInstance, req *http.Request) (*http.Response, error) {
	base := in.target.url
	if req.URL.Scheme == base.Scheme && req.URL.Host == base.Host {
		return in.transport.sendAtMostOnce(req, t.pool.idle)
	}
	out := new(*req)
	out.URL = new(*req.URL)
	out.URL.Scheme, out.URL.Host = base.Scheme, base.Host
	if req.Host == req.URL.Host {
		out.Host = ""
	}
	return in.transport.sendAtMostOnce(out, t.pool.idle)
}
