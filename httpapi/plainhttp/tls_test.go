package plainhttp

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

// newTestCertificate returns a certificate for 127.0.0.1, and the pool that trusts it.
func newTestCertificate(t *testing.T) (tls.Certificate, *x509.CertPool) {
	t.Helper()
	s := httptest.NewTLSServer(nil)
	defer s.Close()
	pool := x509.NewCertPool()
	pool.AddCert(s.Certificate())
	return s.TLS.Certificates[0], pool
}

// startTLSServer serves h over TLS and returns a TLS configuration for clients.
func startTLSServer(t *testing.T, h http.Handler, set ...func(*http.Server)) (string, *Server, *tls.Config) {
	t.Helper()
	own, pool := newTestCertificate(t)
	addr, s := startTestServer(t, h, false, append(set, func(s *http.Server) {
		s.TLSConfig = &tls.Config{
			Certificates: []tls.Certificate{own}, NextProtos: []string{"http/1.1"}, ClientAuth: tls.RequestClientCert,
		}
	})...)
	return addr, s, &tls.Config{RootCAs: pool, Certificates: []tls.Certificate{own}, ServerName: "127.0.0.1", NextProtos: []string{"h2", "http/1.1"}}
}

// Plain and other requests are served as without TLS, and all of them have the client's
// certificate.
func TestTLSRequestsCarryTheClientCertificate(t *testing.T) {
	t.Parallel()
	addr, s, config := startTLSServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, readHere := w.(*responseWriter)
		switch {
		case r.TLS == nil:
			_, _ = io.WriteString(w, "no TLS")
		default:
			fmt.Fprintf(w, "%t %d %s", readHere, len(r.TLS.PeerCertificates), r.TLS.NegotiatedProtocol)
		}
	}))

	c := tls.Client(dialServer(t, addr), config)
	in := bufio.NewReader(c)
	ask := func(target string) string {
		t.Helper()
		fmt.Fprintf(c, "GET %s HTTP/1.1\r\nHost: x\r\n\r\n", target)
		res, err := http.ReadResponse(in, nil)
		if err != nil {
			t.Fatal(err)
		}
		b, err := io.ReadAll(res.Body)
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}

	for _, x := range []struct{ target, want string }{
		{"/", "true 1 http/1.1"}, {"/", "true 1 http/1.1"}, {"/?q=1", "false 1 http/1.1"}, {"/", "false 1 http/1.1"},
	} {
		if got := ask(x.target); got != x.want {
			t.Errorf("GET %s: served by plainhttp, client certificates and protocol = %s, want %s",
				x.target, got, x.want)
		}
	}

	_ = c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), nodetest.WaitLimit)
	defer cancel()
	if err := s.Shutdown(ctx); err != nil {
		t.Error(err)
	}
}

// A caller that disconnects ends its call with TLS too.
func TestTLSDisconnectCancelsTheCall(t *testing.T) {
	t.Parallel()
	inside, ended := make(chan struct{}), make(chan struct{})
	addr, _, config := startTLSServer(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		close(inside)
		<-r.Context().Done()
		close(ended)
	}))
	c := tls.Client(dialServer(t, addr), config)
	fmt.Fprint(c, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
	nodetest.Receive(t, inside)
	_ = c.Close()
	select {
	case <-ended:
	case <-time.After(nodetest.WaitLimit):
		t.Error("the call's context did not end when its TLS caller disconnected")
	}
}

// A caller without TLS is told to use https, or is served if that is allowed.
func TestPlaintextOnATLSPortIsServedOnlyIfAllowed(t *testing.T) {
	t.Parallel()
	h := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.TLS == nil) })
	for _, allowed := range []bool{false, true} {
		own, _ := newTestCertificate(t)
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		s := New(&http.Server{Handler: h, TLSConfig: &tls.Config{Certificates: []tls.Certificate{own}}})
		s.PlaintextToo = allowed
		served := make(chan error)
		go func() { served <- s.Serve(l) }()
		for _, target := range []string{"/", "/?q=1"} {
			c := dialServer(t, l.Addr().String())
			fmt.Fprintf(c, "GET %s HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n", target)
			b, _ := io.ReadAll(c)
			if got := string(b); allowed && !strings.HasSuffix(got, "true") ||
				!allowed && !strings.Contains(got, "https://") {
				t.Errorf("PlaintextToo %t: GET %s without TLS = %s, want it served if allowed, else a hint to use https",
					allowed, target, got)
			}
		}
		_ = s.Close()
		nodetest.Receive(t, served)
	}
}

// An incomplete handshake keeps a connection no longer than an incomplete request does.
func TestTLSHandshakeThatStallsTimesOut(t *testing.T) {
	t.Parallel()
	addr, _, _ := startTLSServer(t, sampleResponsesHandler, func(s *http.Server) { s.ReadHeaderTimeout = 50 * time.Millisecond })
	for _, say := range []string{"", "\x16", "\x16\x03\x01\x02\x00\x01"} {
		c := dialServer(t, addr)
		_, _ = io.WriteString(c, say)
		if _, err := io.Copy(io.Discard, c); err != nil && strings.Contains(err.Error(), "timeout") {
			t.Errorf("a connection that sent only %q is still open after the handshake timeout", say)
		}
	}
}
