package chaos

import (
	"net"
	"net/netip"
	"testing"
)

func FuzzDNSResponse(f *testing.F) {
	query := "\x12\x34\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00\x02n1\x07cluster\x04test\x00\x00\x01\x00\x01"
	addresses := map[string]netip.Addr{"n1": netip.MustParseAddr("10.99.0.1")}
	if r := dnsResponse([]byte(query), addresses); net.IP(r[len(r)-4:]).String() != "10.99.0.1" {
		f.Fatalf("DNS response for n1 = %x, want the address 10.99.0.1", r)
	}
	f.Add([]byte(query))
	f.Add([]byte(query[:14]))
	f.Fuzz(func(t *testing.T, query []byte) {
		if r := dnsResponse(query, addresses); r != nil && string(r[:2]) != string(query[:2]) {
			t.Errorf("the response %x does not have the id of its query", r)
		}
	})
}
