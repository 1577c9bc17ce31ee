package apicall

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

func TestDialTriesTheNextAddressAfterAQuarterSecond(t *testing.T) {
	for name, c := range map[string]struct {
		addrs string // a letter for each address: drops packets, refuses, slow or live
		took  time.Duration
		ok    bool
	}{
		"first is live":     {"lll", 0, true},
		"first is silent":   {"dl", nextAddressDelay, true},
		"two are silent":    {"ddl", 2 * nextAddressDelay, true},
		"first refuses":     {"rl", 0, true},
		"slow, then silent": {"sd", time.Second, true},
		"all are silent":    {"dd", 2*time.Second + nextAddressDelay, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := racingDialer{timeout: 2 * time.Second}
				d.lookup = func(context.Context, string, string) (found []netip.Addr, _ error) {
					for i := range c.addrs {
						found = append(found, netip.AddrFrom4([4]byte{127, 0, 0, byte(i)}))
					}
					return found, nil
				}
				d.dial = func(ctx context.Context, _, address string) (net.Conn, error) {
					switch c.addrs[netip.MustParseAddrPort(address).Addr().As4()[3]] {
					case 'd':
						<-ctx.Done()
						return nil, ctx.Err()
					case 'r':
						return nil, errors.New("refused")
					case 's':
						time.Sleep(time.Second)
					}
					conn, _ := net.Pipe()
					return conn, nil
				}

				began := time.Now()
				_, err := d.DialContext(t.Context(), "tcp", "onced.test:4747")
				if took := time.Since(began); took != c.took || (err == nil) != c.ok {
					t.Errorf("the dial ended after %s with %v, want %s and connected: %t", took, err, c.took, c.ok)
				}
			})
		})
	}
}
