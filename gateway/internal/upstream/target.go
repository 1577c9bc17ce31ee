package upstream

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/onced/onced/internal/pki"
)

const (
	// lookupEvery is the pause between two look-ups of a name. Go's resolver does not tell
	// the TTL, and has no cache of its own.
	lookupEvery = 2 * time.Second
	// lookupPause is the shortest such pause, while requests ask for look-ups.
	lookupPause = 100 * time.Millisecond
	// lookupTime leaves a resolver the time to turn to its second server.
	lookupTime = 15 * time.Second
)

// target is one base URL of a service. If its host is a name, each address of that name
// is an instance. While no address is known, there is one instance that connects by name.
type target struct {
	fleet        *Fleet
	id           targetID
	url          *url.URL
	certificates *pki.Source // nil: the system's authorities, and no client certificate

	instances atomic.Pointer[[]*instance] // never empty
	wake      chan struct{}               // asks for a look-up
	// nextLookup is closed when the next look-up to begin has ended. nil: the name is not followed.
	nextLookup atomic.Pointer[chan struct{}]
	stop       func() // ends the work in the background; nil: there is none. Guarded by Fleet.mu
}

func newTarget(f *Fleet, id targetID, u *url.URL, certificates *pki.Source) *target {
	t := &target{fleet: f, id: id, url: u, certificates: certificates, wake: make(chan struct{}, 1)}
	t.instances.Store(&[]*instance{newInstance(t, netip.Addr{})})
	return t
}

func (t *target) list() []*instance { return *t.instances.Load() }

func (t *target) up() bool { return slices.ContainsFunc(t.list(), (*instance).up) }

func (t *target) closeIdle() {
	for _, in := range t.list() {
		in.send.closeIdle()
	}
}

// movable reports whether the host is a name whose addresses may change.
func (t *target) movable() bool {
	_, err := netip.ParseAddr(t.url.Hostname())
	return err != nil && !strings.EqualFold(t.url.Hostname(), "localhost")
}

// watch starts or ends the work in the background.
func (t *target) watch(on bool) {
	switch {
	case !on && t.stop != nil:
		t.stop()
		t.stop = nil
	case on && t.stop == nil:
		var ctx context.Context
		ctx, t.stop = context.WithCancel(context.Background())
		if !t.movable() {
			t.list()[0].watch(ctx)
			return
		}
		first := newInstance(t, netip.Addr{})
		first.state.Store(notAsked) // requests wait for the first look-up
		t.closeIdle()
		t.instances.Store(&[]*instance{first})
		t.nextLookup.Store(new(make(chan struct{})))
		t.fleet.following.Go(func() {
			defer first.state.CompareAndSwap(notAsked, isReady)
			t.followName(ctx)
		})
	}
}

// followName keeps the instances equal to the addresses of the name until ctx ends.
func (t *target) followName(ctx context.Context) {
	defer func() { close(*t.nextLookup.Swap(nil)) }()
	watched := map[netip.Addr]*instance{}
	for failing := false; ctx.Err() == nil; {
		ended := t.nextLookup.Swap(new(make(chan struct{})))
		addresses, err := t.lookUp(ctx)
		if err != nil && !failing && ctx.Err() == nil {
			t.fleet.log.Warn("cannot look up the name of an upstream", "upstream", t.id.url, "cause", err)
		}
		failing = err != nil
		// A resolver that is down says nothing about the addresses. A name that is gone does:
		// its addresses may be given to another service.
		dns, _ := errors.AsType[*net.DNSError](err)
		if ctx.Err() == nil && (err == nil || len(watched) == 0 || dns != nil && dns.IsNotFound) {
			watched = t.setAddresses(ctx, watched, addresses)
		}
		close(*ended)
		if sleep(ctx, lookupPause) {
			select {
			case <-time.After(lookupEvery):
			case <-t.wake:
			case <-ctx.Done():
			}
		}
	}
}

// lookUp returns the addresses of the name, sorted.
func (t *target) lookUp(ctx context.Context) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTime)
	defer cancel()
	addresses, err := t.fleet.lookup(ctx, "ip", t.url.Hostname())
	for i, a := range addresses {
		addresses[i] = a.Unmap()
	}
	slices.SortFunc(addresses, netip.Addr.Compare)
	return slices.Compact(addresses), err
}

// setAddresses replaces the instances, and returns them by address. Requests in progress
// at a former instance run to their end.
func (t *target) setAddresses(ctx context.Context, former map[netip.Addr]*instance, addresses []netip.Addr) map[netip.Addr]*instance {
	if len(addresses) == 0 {
		addresses = []netip.Addr{{}}
	}
	now := map[netip.Addr]*instance{}
	var list []*instance
	for _, a := range addresses {
		if now[a] = former[a]; now[a] == nil {
			now[a] = newInstance(t, a)
			now[a].watch(ctx)
		}
		list = append(list, now[a])
	}
	if before := t.instances.Swap(&list); !slices.Equal(*before, list) && addresses[0].IsValid() {
		t.fleet.log.Info("the addresses of an upstream have changed", "upstream", t.id.url, "addresses", addresses)
	}
	for a, in := range former {
		if now[a] == nil {
			in.stop()
			in.send.closeIdle()
		}
	}
	return now
}

// askForLookup returns a channel that is closed after a new look-up of the name, or nil
// if the name is not followed.
func (t *target) askForLookup() <-chan struct{} {
	next := t.nextLookup.Load()
	if next == nil {
		return nil
	}
	select {
	case t.wake <- struct{}{}:
	default:
	}
	return *next
}

// sleep waits for d, and reports whether ctx has lasted that long.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
