package apicall

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"time"

	"github.com/onced/onced/internal/pki"
)

// nextAddressDelay is how long a connection attempt runs alone, as in RFC 8305.
const nextAddressDelay = 250 * time.Millisecond

// NewTransport returns a transport for calls to nodes. dialTime limits the name lookup, and then
// each connection attempt; 0: only the call's own deadline does. TLS offers the protocols after
// HTTP/1.1.
func NewTransport(certificates *pki.Source, dialTime time.Duration, protocols ...string) *http.Transport {
	t := http.DefaultTransport.(*http.Transport).Clone()
	plain := &net.Dialer{KeepAlive: 15 * time.Second}
	d := &racingDialer{dialTime, net.DefaultResolver.LookupNetIP, plain.DialContext}
	t.DialContext = d.DialContext
	certificates.Use(t, d, protocols...)
	if proxy := t.Proxy; proxy != nil {
		t.Proxy = func(r *http.Request) (*url.URL, error) {
			if isLocalOnlyHost(r.URL.Host) { // such an endpoint may get an API token without TLS
				return nil, nil
			}
			return proxy(r)
		}
	}
	return t
}

// racingDialer connects to the first address of a name that accepts. net.Dialer tries
// them in turn, and spends a short timeout entirely on one that drops packets.
type racingDialer struct {
	timeout time.Duration
	lookup  func(ctx context.Context, network, host string) ([]netip.Addr, error)
	dial    func(ctx context.Context, network, address string) (net.Conn, error)
}

func (d *racingDialer) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if d.timeout == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, d.timeout)
}

// DialContext starts the next address when one has failed, or after nextAddressDelay.
func (d *racingDialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	addresses, err := d.resolve(ctx, address)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	type attempt struct {
		conn net.Conn
		err  error
	}
	ended, over := make(chan attempt), make(chan struct{})
	defer close(over)
	try := func(address string) {
		ctx, cancel := d.withTimeout(ctx)
		defer cancel()
		conn, err := d.dial(ctx, network, address)
		select {
		case ended <- attempt{conn, err}:
		case <-over:
			if err == nil {
				_ = conn.Close()
			}
		}
	}

	for running := 0; running > 0 || len(addresses) > 0; {
		var next <-chan time.Time
		if len(addresses) > 0 {
			go try(addresses[0])
			running, addresses, next = running+1, addresses[1:], time.After(nextAddressDelay)
		}
		select {
		case <-next:
		case a := <-ended:
			if a.err == nil {
				return a.conn, nil
			}
			running, err = running-1, cmp.Or(err, a.err)
		}
	}
	return nil, err
}

// resolve returns at least one address, or an error.
func (d *racingDialer) resolve(ctx context.Context, address string) (addresses []string, err error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	if _, err := netip.ParseAddr(host); err == nil {
		return []string{address}, nil
	}
	ctx, cancel := d.withTimeout(ctx)
	defer cancel()
	found, err := d.lookup(ctx, "ip", host)
	if err == nil && len(found) == 0 {
		err = &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	}
	for _, ip := range found {
		addresses = append(addresses, net.JoinHostPort(ip.Unmap().String(), port))
	}
	return addresses, err
}
