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
)

const (
	checkEvery = time.Second
	checkTime  = 2 * time.Second
	// shunned is how long an instance that is not watched comes last after a failed connect.
	shunned = time.Second
)

// The states of an instance.
const (
	isReady int32 = iota
	notReady
	notAsked
)

// instance is one process of a service. It has connections of its own.
type instance struct {
	target *target
	dialer dialer
	send   *transport

	state   atomic.Int32
	failed  atomic.Pointer[time.Time] // when the last connect failed; nil: it did not
	watched atomic.Bool
	stop    func() // ends the checks that watch has started
}

// newInstance returns the instance at an address. Without one it connects to the host of the URL.
func newInstance(t *target, address netip.Addr) *instance {
	d := dialer{address: address, certificates: t.certificates}
	return &instance{target: t, dialer: d, send: newTransport(d)}
}

func (in *instance) up() bool { return in.state.Load() == isReady && in.failed.Load() == nil }

// avoided reports whether the instance comes last. One that is watched does so until a
// check has reached it, so that no request waits for a machine that is still down.
func (in *instance) avoided() bool {
	failed := in.failed.Load()
	return failed != nil && (in.watched.Load() || time.Since(*failed) < shunned)
}

// unreachable notes a failed connect, and logs the first of a series.
func (in *instance) unreachable(cause error) {
	if in.failed.Swap(new(time.Now())) == nil {
		in.target.fleet.log.Warn("cannot connect to an instance of an upstream", in.attrs("cause", cause)...)
	}
}

// attrs returns the log attributes that name the instance, followed by more.
func (in *instance) attrs(more ...any) []any {
	attrs := []any{"upstream", in.target.id.url}
	if in.dialer.address.IsValid() {
		attrs = append(attrs, "address", in.dialer.address)
	}
	return append(attrs, more...)
}

// watch checks the instance every second, until ctx ends or stop is called.
func (in *instance) watch(ctx context.Context) {
	ctx, in.stop = context.WithCancel(ctx)
	check := in.checkConnect
	if in.target.id.readyPath != "" {
		check = in.checkReady
		in.state.Store(notAsked)
	}
	in.watched.Store(true)
	in.target.fleet.following.Go(func() {
		defer in.watched.Store(false)
		defer in.state.CompareAndSwap(notAsked, notReady) // requests wait while it is notAsked
		for tick := time.Tick(checkEvery); ctx.Err() == nil; {
			check(ctx)
			select {
			case <-tick:
			case <-ctx.Done():
			}
		}
	})
}

// checkConnect finds out whether an instance that has failed can be reached again.
func (in *instance) checkConnect(ctx context.Context) {
	if in.failed.Load() != nil && in.connect(ctx) == nil {
		in.failed.Store(nil)
	}
}

// connect opens a connection, and closes it.
func (in *instance) connect(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, checkTime)
	defer cancel()
	u, dial, port := in.target.url, in.dialer.plain, "80"
	if u.Scheme == "https" {
		dial, port = in.dialer.secure, "443"
	}
	c, err := dial(ctx, "tcp", net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port)))
	if err == nil {
		c.Close()
	}
	return err
}

// checkReady brings the state up to date.
func (in *instance) checkReady(ctx context.Context) {
	log := in.target.fleet.log
	switch err := in.askReady(ctx); {
	case ctx.Err() != nil:
	case err == nil:
		in.failed.Store(nil)
		if in.state.Swap(isReady) == notReady {
			log.Info("an instance is ready", in.attrs()...)
		}
	case in.state.Swap(notReady) != notReady:
		log.Warn("an instance is not ready, and gets no new requests", in.attrs("asked", in.readyURL(), "cause", err)...)
	}
}

func (in *instance) readyURL() string { return in.target.id.url + in.target.id.readyPath }

func (in *instance) askReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithValue(ctx, connectTimeKey{}, checkTime), checkTime)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, in.readyURL(), nil)
	if err != nil {
		return err
	}
	res, err := in.send.alone.RoundTrip(req)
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
