package upstream

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/pki"
)

func TestMain(m *testing.M) {
	nodetest.LengthenTimeouts()
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction(nodetest.HTTPLinger))
}

const blueIP, greenIP, unreachableIP = "127.0.0.2", "127.0.0.3", "127.0.0.4"

// serviceBehindFakeDNS is a service with instances at blueIP and greenIP, under a name that the test resolves.
type serviceBehindFakeDNS struct {
	t         *testing.T
	url       *url.URL
	fleet     *Fleet
	pool      *Pool
	unreadyIP atomic.Value // the address that fails its readiness check

	mu        sync.Mutex // guards all below
	addresses []string
	err       error
}

// startServiceBehindFakeDNS starts the service with TLS, so that each request also shows that the name is verified.
func startServiceBehindFakeDNS(t *testing.T, readyPath string, addresses ...string) *serviceBehindFakeDNS {
	t.Parallel()
	authority, own, err := pki.NewAuthority("shop", time.Now())
	requireNoError(t, err)
	pair, err := authority.Issue(pki.Node, "shop", []string{"shop.test"}, time.Now())
	requireNoError(t, err)
	cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
	requireNoError(t, err)
	caFile := filepath.Join(t.TempDir(), "ca.crt")
	requireNoError(t, os.WriteFile(caFile, own.Cert, 0o600))

	s, port := &serviceBehindFakeDNS{t: t, addresses: addresses}, "0"
	for _, address := range []string{blueIP, greenIP} {
		l, err := tls.Listen("tcp", net.JoinHostPort(address, port), &tls.Config{Certificates: []tls.Certificate{cert}})
		if err != nil && port == "0" {
			t.Skip("this system has one loopback address:", err)
		}
		requireNoError(t, err)
		_, port, _ = net.SplitHostPort(l.Addr().String())
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if !strings.HasPrefix(r.Host, "shop.test:") || r.URL.Path == "/ready" && s.unreadyIP.Load() == address {
				w.WriteHeader(503)
				return
			}
			fmt.Fprint(w, address)
		})}
		go func() { _ = server.Serve(l) }()
		t.Cleanup(func() { server.Close() })
	}
	s.url = &url.URL{Scheme: "https", Host: "shop.test:" + port}
	s.fleet = NewFleet(slog.New(slog.DiscardHandler))
	s.fleet.lookup = s.lookup
	s.pool, err = s.fleet.NewPool(Service{URLs: []*url.URL{s.url}, ReadyPath: readyPath, Idle: time.Hour, TLS: pki.Files{CA: caFile}})
	requireNoError(t, err)
	s.fleet.SetPools([]*Pool{s.pool})
	s.fleet.SetMonitoring(true)
	t.Cleanup(func() { s.fleet.SetMonitoring(false); s.fleet.CloseIdle() })
	return s
}

func requireNoError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (s *serviceBehindFakeDNS) lookup(context.Context, string, string) (found []netip.Addr, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range s.addresses {
		found = append(found, netip.MustParseAddr(a))
	}
	return found, s.err
}

func (s *serviceBehindFakeDNS) setDNSResult(err error, addresses ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addresses, s.err = addresses, err
}

// triggerAndAwaitLookup waits for a look-up that begins after the call.
func (s *serviceBehindFakeDNS) triggerAndAwaitLookup() {
	nodetest.Receive(s.t, s.pool.targets[0].requestDNSLookup())
}

// sampleServingIPs sends four requests, and returns who has served them.
func (s *serviceBehindFakeDNS) sampleServingIPs() string {
	s.t.Helper()
	var by []string
	for range 4 {
		req, _ := http.NewRequestWithContext(s.t.Context(), "POST", s.url.String(), nil)
		res, err := s.pool.NewRoundTripper(0).RoundTrip(req)
		requireNoError(s.t, err)
		body, _ := io.ReadAll(res.Body)
		res.Body.Close()
		by = append(by, string(body))
	}
	slices.Sort(by)
	return strings.Join(slices.Compact(by), " ")
}

func (s *serviceBehindFakeDNS) assertServedBy(by string) {
	s.t.Helper()
	if got := s.sampleServingIPs(); got != by {
		s.t.Fatalf("requests were served by the instances %q, want %q", got, by)
	}
}

// waitUntilServedBy keeps sending requests until they are served as wanted.
func (s *serviceBehindFakeDNS) waitUntilServedBy(by string) {
	s.t.Helper()
	patience, cancel := nodetest.WithElasticTimeout(context.Background(), 30*time.Second)
	defer cancel()
	for ; s.sampleServingIPs() != by; <-time.After(50 * time.Millisecond) {
		if patience.Err() != nil {
			s.t.Fatalf("timed out waiting until requests are served by exactly the instances %q", by)
		}
	}
}

func TestDNS_TrafficFollowsAChangedAddress(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	s := startServiceBehindFakeDNS(t, "", blueIP)
	s.assertServedBy(blueIP)
	s.setDNSResult(nil, greenIP)
	s.waitUntilServedBy(greenIP)
}

func TestDNS_RequestsAlternateBetweenAddresses(t *testing.T) {
	s := startServiceBehindFakeDNS(t, "", greenIP, unreachableIP, blueIP, blueIP)
	s.waitUntilServedBy(blueIP + " " + greenIP)
	if !s.fleet.UpByURL()[s.url.String()] {
		t.Errorf("UpByURL with one dead address of three = %v, want the name up", s.fleet.UpByURL())
	}
}

func TestDNS_UnreadyAddressGetsNoTraffic(t *testing.T) {
	s := startServiceBehindFakeDNS(t, "/ready", blueIP, greenIP)
	s.waitUntilServedBy(blueIP + " " + greenIP)
	s.unreadyIP.Store(blueIP)
	s.waitUntilServedBy(greenIP)
}

func TestDNS_FailedConnectTriggersALookup(t *testing.T) {
	s := startServiceBehindFakeDNS(t, "", unreachableIP)
	s.triggerAndAwaitLookup()
	s.setDNSResult(nil, greenIP)
	s.assertServedBy(greenIP)
}

func TestDNS_FailedLookupKeepsAddressesUnlessNotFound(t *testing.T) {
	s := startServiceBehindFakeDNS(t, "", blueIP)
	s.assertServedBy(blueIP)
	s.setDNSResult(errors.New("the resolver is down"))
	s.triggerAndAwaitLookup()
	s.assertServedBy(blueIP)

	s.setDNSResult(&net.DNSError{IsNotFound: true})
	s.triggerAndAwaitLookup()
	if list := s.pool.targets[0].currentInstances(); len(list) != 1 {
		t.Errorf("a name that DNS no longer knows has %d instances, want 1", len(list))
	} else if list[0].dialer.address.IsValid() {
		t.Errorf("a name that DNS no longer knows has the address %s, want one instance without an address",
			list[0].dialer.address)
	}
	s.setDNSResult(nil, greenIP)
	s.triggerAndAwaitLookup()
	s.assertServedBy(greenIP)
}

// No request pays for finding out whether a failed instance is back.
func TestFailedInstanceIsTriedLastUntilACheckReachesIt(t *testing.T) {
	s := startServiceBehindFakeDNS(t, "", blueIP, greenIP, unreachableIP)
	s.triggerAndAwaitLookup()
	all := s.pool.targets[0].currentInstances()
	for _, in := range all[1:] {
		in.failed.Store(new(time.Now().Add(-time.Hour)))
	}
	s.waitUntilServedBy(blueIP + " " + greenIP)
	all[2].failed.Store(new(time.Now().Add(-time.Hour)))
	for range all {
		if list, _ := s.pool.instancesToTry(nil); list[2] != all[2] {
			t.Fatalf("the instance %s is tried last, want the one that no check has reached", list[2].dialer.address)
		}
	}
}
