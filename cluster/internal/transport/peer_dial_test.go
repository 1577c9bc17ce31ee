package transport

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

func TestDialUsesTheLastKnownAddressWhileDNSFails(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	_, port, _ := net.SplitHostPort(l.Addr().String())
	type nameServer func(context.Context) ([]netip.Addr, error)
	var server atomic.Value
	ctx, cancel := context.WithCancel(t.Context())
	n := &Network{ctx: ctx}
	defer n.tasks.Wait()
	defer cancel()
	n.dns.lookup = func(ctx context.Context, _ string) ([]netip.Addr, error) { return server.Load().(nameServer)(ctx) }
	dial := func() error {
		ctx, cancel := nodetest.WithElasticTimeout(t.Context(), 5*time.Second)
		defer cancel()
		c, err := n.resolveAndDialTCP(ctx, "n2.test:"+port)
		if err == nil {
			c.Close()
		}
		return err
	}
	here, elsewhere := netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr("::1")
	failure := &net.DNSError{Err: "server misbehaving"}
	fails := nameServer(func(context.Context) ([]netip.Addr, error) { return nil, failure })

	server.Store(fails)
	if err := dial(); !errors.Is(err, failure) {
		t.Fatalf("dialling a name that was never resolved: err = %v, want the name server's error", err)
	}
	server.Store(nameServer(func(context.Context) ([]netip.Addr, error) { return []netip.Addr{elsewhere, here}, nil }))
	if err := dial(); err != nil {
		t.Fatalf("dialling a name whose first address is dead: %v, want the second address to be used", err)
	}
	server.Store(fails)
	if err := dial(); err != nil {
		t.Fatalf("dialling while the name server fails: %v, want the last known address to be used", err)
	}
	respond := make(chan struct{})
	server.Store(nameServer(func(ctx context.Context) ([]netip.Addr, error) {
		select {
		case <-respond:
			return []netip.Addr{elsewhere}, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}))
	if err := dial(); err != nil {
		t.Fatalf("dialling while the name server is silent: %v, want the last known address to be used", err)
	}
	close(respond)
	nodetest.Eventually(t, "the new address replaces the old one", func() bool { return dial() != nil })
}
