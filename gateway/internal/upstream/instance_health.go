package upstream

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/onced/onced/internal/timeouts"
)

const (
	checkEvery   = time.Second
	checkTimeout = 2 * time.Second
	// avoidAfterFailure is how long an instance without health checks is tried last after a failed connect.
	avoidAfterFailure = time.Second
)

// The states of an instance.
const (
	stateReady int32 = iota
	stateNotReady
	stateUnchecked
)

// upstreamInstance is one process of a service. It has connections of its own.
type upstreamInstance struct {
	target    *upstreamBaseURL
	dialer    dialer
	transport *atMostOnceTransport

	state     atomic.Int32
	failed    atomic.Pointer[time.Time] // when the last connect failed; nil: it did not
	monitored atomic.Bool
	stop      func() // ends the checks that startHealthChecks has started
}

// newInstance returns the instance at an address. Without one it connects to the host of the URL.
func newInstance(t *upstreamBaseURL, address netip.Addr) *upstreamInstance {
	d := dialer{address: address, certificates: t.certificates}
	return &upstreamInstance{target: t, dialer: d, transport: newAtMostOnceTransport(d)}
}

func (in *upstreamInstance) isUp() bool {
	return in.state.Load() == stateReady && in.failed.Load() == nil
}

// hasRecentConnectFailure reports whether the instance is tried last. With health checks that lasts until
// one has reached it, so that no request waits for a machine that is still down.
func (in *upstreamInstance) hasRecentConnectFailure() bool {
	failed := in.failed.Load()
	return failed != nil && (in.monitored.Load() || time.Since(*failed) < avoidAfterFailure)
}

// markUnreachable records a failed connect, and logs the first of a series.
func (in *upstreamInstance) markUnreachable(cause error) {
	if in.failed.Swap(new(time.Now())) == nil {
		in.target.fleet.log.Warn("cannot connect to an instance of an upstream", in.logAttrs("cause", cause)...)
	}
}

// logAttrs returns the log attributes that name the instance, followed by more.
func (in *upstreamInstance) logAttrs(more ...any) []any {
	attrs := []any{"upstream", in.target.id.url}
	if in.dialer.address.IsValid() {
		attrs = append(attrs, "address", in.dialer.address)
	}
	return append(attrs, more...)
}

// startHealthChecks checks the instance every second, until ctx ends or stop is called.
func (in *upstreamInstance) startHealthChecks(ctx context.Context) {
	ctx, in.stop = context.WithCancel(ctx)
	check := in.recheckFailedConnect
	if in.target.id.readyPath != "" {
		check = in.pollReadyURLOnce
		in.state.Store(stateUnchecked)
	}
	in.monitored.Store(true)
	in.target.fleet.background.Go(func() {
		defer in.monitored.Store(false)
		defer in.state.CompareAndSwap(stateUnchecked, stateNotReady) // requests wait while it is stateUnchecked
		for tick := time.Tick(checkEvery); ctx.Err() == nil; {
			check(ctx)
			select {
			case <-tick:
			case <-ctx.Done():
			}
		}
	})
}

// recheckFailedConnect finds out whether an instance that has failed can be reached again.
func (in *upstreamInstance) recheckFailedConnect(ctx context.Context) {
	if in.failed.Load() != nil && in.testConnect(ctx) == nil {
		in.failed.Store(nil)
	}
}

// testConnect opens a connection, and closes it.
func (in *upstreamInstance) testConnect(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, timeouts.Of(checkTimeout))
	defer cancel()
	u, dial, port := in.target.url, in.dialer.dialTCP, "80"
	if u.Scheme == "https" {
		dial, port = in.dialer.dialTLS, "443"
	}
	c, err := dial(ctx, "tcp", net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port)))
	if err == nil {
		c.Close()
	}
	return err
}

// pollReadyURLOnce brings the state up to date.
func (in *upstreamInstance) pollReadyURLOnce(ctx context.Context) {
	log := in.target.fleet.log
	switch err := in.requestReadyURL(ctx); {
	case ctx.Err() != nil:
	case err == nil:
		in.failed.Store(nil)
		if in.state.Swap(stateReady) == stateNotReady {
			log.Info("an instance is ready", in.logAttrs()...)
		}
	case in.state.Swap(stateNotReady) != stateNotReady:
		log.Warn("an instance is not ready, and gets no new requests", in.logAttrs("asked", in.readyURL(), "cause", err)...)
	}
}

func (in *upstreamInstance) readyURL() string { return in.target.id.url + in.target.id.readyPath }

func (in *upstreamInstance) requestReadyURL(ctx context.Context) error {
	timeout := timeouts.Of(checkTimeout)
	ctx, cancel := context.WithTimeout(context.WithValue(ctx, connectTimeoutContextKey{}, timeout), timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, in.readyURL(), nil)
	if err != nil {
		return err
	}
	res, err := in.transport.unpooled.RoundTrip(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	_, _ = io.CopyN(io.Discard, res.Body, 64<<10) // or the service may log a broken connection
	if res.StatusCode/100 != 2 {
		return errors.New("it returned " + res.Status)
	}
	return nil
}
