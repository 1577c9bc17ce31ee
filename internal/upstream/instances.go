package upstream

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	readyEvery = time.Second
	readyTime  = 2 * time.Second
)

// The states of an instance.
const (
	isReady int32 = iota
	notReady
	notAsked
)

// instance is one process of a service.
type instance struct {
	url      *url.URL
	readyURL string // "": it is not asked
	state    atomic.Int32
	failed   atomic.Pointer[time.Time] // when the last connect failed; nil: it did not
	stop     func()                    // ends the asking; nil: it has not begun. Guarded by Fleet.mu
}

// Fleet is the instances of all pools. What is known of them outlasts a change of pools.
type Fleet struct {
	send   *transport
	log    *slog.Logger
	asking sync.WaitGroup

	mu      sync.Mutex              // guards all below
	known   map[[2]string]*instance // by URL and readiness path
	watched bool
}

// NewFleet returns a Fleet without instances.
func NewFleet(log *slog.Logger) *Fleet { return &Fleet{send: newTransport(), log: log} }

// RoundTrip sends a request to the host that it names, which need not be an instance.
func (f *Fleet) RoundTrip(req *http.Request) (*http.Response, error) {
	return f.send.once(req, DefaultIdle)
}

// CloseIdle closes unused connections.
func (f *Fleet) CloseIdle() { f.send.closeIdle() }

// Adopt gives each pool its instances, and forgets the instances that none of them has.
func (f *Fleet) Adopt(pools []*Pool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	known := map[[2]string]*instance{}
	for _, p := range pools {
		p.send = f.send
		for _, u := range p.URLs {
			id := [2]string{strings.TrimSuffix(u.String(), "/"), p.ReadyPath}
			in := cmp.Or(known[id], f.known[id])
			if in == nil {
				if in = (&instance{url: u}); p.ReadyPath != "" {
					in.readyURL = id[0] + id[1]
				}
			}
			known[id] = in
			p.instances = append(p.instances, in)
			f.keepAsking(in, f.watched)
		}
	}
	for id, in := range f.known {
		if known[id] == nil {
			f.keepAsking(in, false)
		}
	}
	f.known = known
}

// Watch starts or ends the questions about readiness.
func (f *Fleet) Watch(on bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.watched = on
	for _, in := range f.known {
		f.keepAsking(in, on)
	}
	if !on {
		f.asking.Wait()
	}
}

func (f *Fleet) keepAsking(in *instance, on bool) {
	switch {
	case !on && in.stop != nil:
		in.stop()
		in.stop = nil
	case on && in.stop == nil && in.readyURL != "":
		ctx, stop := context.WithCancel(context.Background())
		in.stop = stop
		in.state.Store(notAsked)
		f.asking.Go(func() { f.follow(ctx, in) })
	}
}

// follow keeps the state of an instance up to date until ctx ends.
func (f *Fleet) follow(ctx context.Context, in *instance) {
	defer in.state.CompareAndSwap(notAsked, notReady) // requests wait while it is notAsked
	for tick := time.Tick(readyEvery); ctx.Err() == nil; {
		switch err := f.ask(ctx, in); {
		case ctx.Err() != nil:
		case err == nil:
			in.failed.Store(nil)
			if in.state.Swap(isReady) == notReady {
				f.log.Info("an instance is ready", "upstream", in.url.String())
			}
		case in.state.Swap(notReady) != notReady:
			f.log.Warn("an instance is not ready, and gets no new requests", "asked", in.readyURL, "cause", err)
		}
		select {
		case <-tick:
		case <-ctx.Done():
		}
	}
}

func (f *Fleet) ask(ctx context.Context, in *instance) error {
	ctx, cancel := context.WithTimeout(ctx, readyTime)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, in.readyURL, nil)
	if err != nil {
		return err
	}
	res, err := f.send.alone.RoundTrip(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	_, _ = io.CopyN(io.Discard, res.Body, 64<<10) // or the service may log a broken connection
	if res.StatusCode/100 != 2 {
		return errors.New("it answered " + res.Status)
	}
	return nil
}

// Up reports for the base URL of each instance whether it is up: it passes
// the readiness check, and the last try to connect to it has not failed.
func (f *Fleet) Up() map[string]bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	up := map[string]bool{}
	for id, in := range f.known {
		others, seen := up[id[0]]
		up[id[0]] = (others || !seen) && in.state.Load() == isReady && in.failed.Load() == nil
	}
	return up
}
