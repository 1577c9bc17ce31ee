package transport

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	lookupPatience   = 50 * time.Millisecond // then a dial uses the addresses of the last lookup
	lookupTimeout    = 10 * time.Second
	nextAddressDelay = 100 * time.Millisecond // then the next address of a name is dialled, too
)

// dnsCache resolves the host names of other nodes, and keeps the last result. So an
// election needs no name server, which may have failed together with the leader. An
// outdated address does no harm, because the handshake says who responds. The zero value
// is ready for use.
type dnsCache struct {
	lookup func(ctx context.Context, host string) ([]netip.Addr, error) // for tests; nil: the system's resolver

	mu    sync.Mutex // guards hosts and its values
	hosts map[string]*dnsCacheEntry
}

type dnsCacheEntry struct {
	addresses  []netip.Addr  // from the last lookup that succeeded
	err        error         // of the last lookup
	lookupDone chan struct{} // closed when the lookup in progress ends; nil: there is none
}

// resolveHost returns the addresses of host. A lookup outlives the dial that started it, so
// that even a slow name server brings a changed address to the next dial.
func (n *Network) resolveHost(ctx context.Context, host string) ([]netip.Addr, error) {
	cache := &n.dns
	cache.mu.Lock()
	if cache.hosts == nil {
		cache.hosts = map[string]*dnsCacheEntry{}
	}
	entry := cmp.Or(cache.hosts[host], &dnsCacheEntry{})
	cache.hosts[host] = entry
	if entry.lookupDone == nil && n.startGoroutine(func() { cache.refresh(n.ctx, host, entry) }) {
		entry.lookupDone = make(chan struct{})
	}
	lookupDone := entry.lookupDone
	var useCached <-chan time.Time
	if len(entry.addresses) > 0 {
		useCached = time.After(lookupPatience)
	}
	cache.mu.Unlock()

	select {
	case <-lookupDone:
	case <-useCached:
	case <-ctx.Done():
	}

	cache.mu.Lock()
	defer cache.mu.Unlock()
	if len(entry.addresses) > 0 {
		return entry.addresses, nil
	}
	return nil, cmp.Or[error](entry.err,
		&net.DNSError{Name: host, Err: "the name server did not respond in time", IsTimeout: true})
}

func (c *dnsCache) refresh(ctx context.Context, host string, name *dnsCacheEntry) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	var addresses []netip.Addr
	var err error
	if c.lookup != nil {
		addresses, err = c.lookup(ctx, host)
	} else {
		addresses, err = net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if name.err = err; err == nil {
		name.addresses = addresses
	}
	close(name.lookupDone)
	name.lookupDone = nil
}

// resolveAndDialTCP opens a TCP connection to another node.
func (n *Network) resolveAndDialTCP(ctx context.Context, addr string) (net.Conn, error) {
	if n.cfg.Dial != nil {
		return n.cfg.Dial(ctx, addr)
	}
	host, port, err := net.SplitHostPort(addr)
	if _, notIP := netip.ParseAddr(host); err != nil || host == "" || notIP == nil {
		return dialTCP(ctx, addr)
	}
	addresses, err := n.resolveHost(ctx, host)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	return dialFirstReachable(ctx, addresses, port)
}

// dialFirstReachable returns the first connection that one of the addresses accepts. An address
// that drops packets must not use up the time of the others.
func dialFirstReachable(ctx context.Context, addresses []netip.Addr, port string) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	conns, errs := make([]net.Conn, len(addresses)), make([]error, len(addresses))
	var dials sync.WaitGroup
	for i, ip := range addresses {
		ended := make(chan struct{})
		dials.Go(func() {
			defer close(ended)
			if conns[i], errs[i] = dialTCP(ctx, net.JoinHostPort(ip.Unmap().String(), port)); errs[i] == nil {
				cancel()
			}
		})
		select {
		case <-ended:
		case <-time.After(nextAddressDelay):
		}
	}
	dials.Wait()

	conns = slices.DeleteFunc(conns, func(c net.Conn) bool { return c == nil })
	if len(conns) == 0 {
		return nil, errs[0]
	}
	for _, spare := range conns[1:] {
		_ = spare.Close()
	}
	return conns[0], nil
}

func dialTCP(ctx context.Context, addr string) (net.Conn, error) {
	d := net.Dialer{Control: limitTCPSegmentSize, KeepAliveConfig: net.KeepAliveConfig{
		Enable: true, Idle: 5 * time.Second, Interval: 2 * time.Second, Count: 3,
	}}
	return d.DialContext(ctx, "tcp", addr)
}
