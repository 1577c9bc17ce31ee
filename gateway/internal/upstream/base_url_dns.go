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
	"github.com/onced/onced/internal/sleep"
)

const (
	// lookupEvery is the pause between two lookups of a name. Go's resolver does not report
	// the TTL, and has no cache of its own.
	lookupEvery = 2 * time.Second
	// lookupPause is the shortest such pause, while requests ask for lookups.
	lookupPause = 100 * time.Millisecond
	// lookupTimeout leaves a resolver the time to turn to its second server.
	lookupTimeout = 15 * time.Second
)

// upstreamBaseURL is one base URL of a service. If its host is a name, each address of that name
// is an instance. While no address is known, there is one instance that connects by name.
type upstreamBaseURL struct {
	fleet        *Fleet
	id           connectionSharingKey
	url          *url.URL
	certificates *pki.Source // nil: the system's authorities, and no client certificate

	instances atomic.Pointer[[]*upstreamInstance] // never empty
	wake      chan struct{}                       // asks for a lookup
	// nextLookup is closed when the next lookup to begin has ended. nil: pollDNS is not running.
	nextLookup atomic.Pointer[chan struct{}]
	stop       func() // ends the work in the background; nil: there is none. Guarded by Fleet.mu
}

func newUpstreamBaseURL(f *Fleet, id connectionSharingKey, u *url.URL, certificates *pki.Source) *upstreamBaseURL {
	t := &upstreamBaseURL{fleet: f, id: id, url: u, certificates: certificates, wake: make(chan struct{}, 1)}
	t.instances.Store(&[]*upstreamInstance{newInstance(t, netip.Addr{})})
	return t
}

func (u *upstreamBaseURL) currentInstances() []*upstreamInstance { return *u.instances.Load() }

func (u *upstreamBaseURL) isUp() bool {
	return slices.ContainsFunc(u.currentInstances(), (*upstreamInstance).isUp)
}

func (u *upstreamBaseURL) closeIdle() {
	for _, in := range u.currentInstances() {
		in.transport.closeIdle()
	}
}

// hostIsDNSName reports whether the host is a name whose addresses may change.
func (u *upstreamBaseURL) hostIsDNSName() bool {
	_, err := netip.ParseAddr(u.url.Hostname())
	return err != nil && !strings.EqualFold(u.url.Hostname(), "localhost")
}

// setDNSAndHealthPolling starts or ends the work in the background.
func (u *upstreamBaseURL) setDNSAndHealthPolling(on bool) {
	switch {
	case !on && u.stop != nil:
		u.stop()
		u.stop = nil
	case on && u.stop == nil:
		var ctx context.Context
		ctx, u.stop = context.WithCancel(context.Background())
		if !u.hostIsDNSName() {
			u.currentInstances()[0].startHealthChecks(ctx)
			return
		}
		first := newInstance(u, netip.Addr{})
		first.state.Store(stateUnchecked) // requests wait for the first lookup
		u.closeIdle()
		u.instances.Store(&[]*upstreamInstance{first})
		u.nextLookup.Store(new(make(chan struct{})))
		u.fleet.background.Go(func() {
			defer first.state.CompareAndSwap(stateUnchecked, stateReady)
			u.pollDNS(ctx)
		})
	}
}

// pollDNS keeps the instances equal to the addresses of the name until ctx ends.
func (u *upstreamBaseURL) pollDNS(ctx context.Context) {
	defer func() { close(*u.nextLookup.Swap(nil)) }()
	watched := map[netip.Addr]*upstreamInstance{}
	for failing := false; ctx.Err() == nil; {
		ended := u.nextLookup.Swap(new(make(chan struct{})))
		addresses, err := u.resolveHost(ctx)
		if err != nil && !failing && ctx.Err() == nil {
			u.fleet.log.Warn("cannot look up the name of an upstream", "upstream", u.id.url, "cause", err)
		}
		failing = err != nil

		// A resolver that is down says nothing about the addresses. A name that is gone does:
		// its addresses may be given to another service.
		dns, _ := errors.AsType[*net.DNSError](err)
		if ctx.Err() == nil && (err == nil || len(watched) == 0 || dns != nil && dns.IsNotFound) {
			watched = u.replaceInstancesByAddress(ctx, watched, addresses)
		}
		close(*ended)

		if sleep.For(ctx, lookupPause) == nil {
			select {
			case <-time.After(lookupEvery):
			case <-u.wake:
			case <-ctx.Done():
			}
		}
	}
}

// resolveHost returns the addresses of the name, sorted.
func (u *upstreamBaseURL) resolveHost(ctx context.Context) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	addresses, err := u.fleet.lookup(ctx, "ip", u.url.Hostname())
	for i, a := range addresses {
		addresses[i] = a.Unmap()
	}
	slices.SortFunc(addresses, netip.Addr.Compare)
	return slices.Compact(addresses), err
}

// replaceInstancesByAddress replaces the instances, and returns them by address. Requests in progress
// at a former instance run to their end.
func (u *upstreamBaseURL) replaceInstancesByAddress(
	ctx context.Context, former map[netip.Addr]*upstreamInstance, addresses []netip.Addr,
) map[netip.Addr]*upstreamInstance {
	if len(addresses) == 0 {
		addresses = []netip.Addr{{}}
	}

	now := map[netip.Addr]*upstreamInstance{}
	var list []*upstreamInstance
	for _, a := range addresses {
		if now[a] = former[a]; now[a] == nil {
			now[a] = newInstance(u, a)
			now[a].startHealthChecks(ctx)
		}
		list = append(list, now[a])
	}

	if before := u.instances.Swap(&list); !slices.Equal(*before, list) && addresses[0].IsValid() {
		u.fleet.log.Info("the addresses of an upstream have changed", "upstream", u.id.url, "addresses", addresses)
	}
	for a, in := range former {
		if now[a] == nil {
			in.stop()
			in.transport.closeIdle()
		}
	}
	return now
}

// requestDNSLookup returns a channel that is closed after a new lookup of the name, or nil
// if pollDNS is not running.
func (u *upstreamBaseURL) requestDNSLookup() <-chan struct{} {
	next := u.nextLookup.Load()
	if next == nil {
		return nil
	}
	select {
	case u.wake <- struct{}{}:
	default:
	}
	return *next
}
