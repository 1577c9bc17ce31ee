package plainhttp

import (
	"bufio"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

func TestOverloadedServerDelaysOnlyNewConnections(t *testing.T) {
	t.Parallel()
	for name, secure := range map[string]bool{"TLS": true, "plaintext": false} {
		t.Run(name, func(t *testing.T) {
			own, pool := newTestCertificate(t)
			settings := &http.Server{Handler: http.NotFoundHandler()}
			if secure {
				settings.TLSConfig = &tls.Config{Certificates: []tls.Certificate{own}}
			}
			s := New(settings)
			s.Pause = func() time.Duration { return time.Hour }
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			go func() { _ = s.Serve(l) }()
			defer s.Close()

			connect := func() net.Conn {
				c := dialServer(t, l.Addr().String())
				_ = c.SetDeadline(time.Now().Add(time.Minute))
				if secure {
					return tls.Client(c, &tls.Config{RootCAs: pool, ServerName: "127.0.0.1"})
				}
				return c
			}
			reserve := func(c net.Conn) error {
				_, _ = io.WriteString(c, "POST /v1/namespaces/a/reserve HTTP/1.1\r\nHost: x\r\n\r\n")
				_, err := http.ReadResponse(bufio.NewReader(c), nil)
				return err
			}

			var open net.Conn
			for range maxUnpacedConns + 1 { // so few are never paced
				open = connect()
				if err := reserve(open); err != nil {
					t.Fatal(err)
				}
			}

			const newcomers, burst = 10, 4
			results := make(chan error, newcomers)
			for range newcomers {
				c := connect()
				go func() { results <- reserve(c) }()
			}
			for range burst {
				if err := nodetest.Receive(t, results); err != nil {
					t.Fatal(err)
				}
			}
			waitFor(t, "the connections beyond the burst to be queued", func() bool {
				waiting, _ := s.Admission()
				return waiting == newcomers-burst
			})

			if err := reserve(open); err != nil {
				t.Error("a request on an open connection failed while new ones are paced:", err)
			}
			if !secure {
				for _, header := range []string{"", "Te: x\r\n"} { // the second is served by net/http
					c := connect()
					_, _ = io.WriteString(c, "POST /v1/namespaces/a/commit HTTP/1.1\r\nHost: x\r\n"+header+"\r\n")
					if res, err := http.ReadResponse(bufio.NewReader(c), nil); err != nil || !res.Close {
						t.Errorf("an outcome must be served, and its connection closed: %v, %v", res, err)
					}
				}
			}

			if err := s.Shutdown(t.Context()); err != nil {
				t.Error(err)
			}
			for range newcomers - burst {
				if nodetest.Receive(t, results) == nil {
					t.Error("a connection beyond the burst was served, want it queued until the shutdown")
				}
			}
		})
	}
}

func TestHooksRunBeforeTheRequestAndTheResponse(t *testing.T) {
	t.Parallel()
	steps := make(chan string, 8)
	s := New(&http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { steps <- "handler" })})
	s.BeforeRequest = func(path string) { steps <- "request " + path }
	s.BeforeResponse = func(path string) { steps <- "response " + path }
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = s.Serve(l) }()
	defer s.Close()

	for header, want := range map[string][]string{
		"":          {"request /a", "handler", "response /a"},
		"Te: x\r\n": {"request /a", "handler"}, // net/http serves this one
	} {
		c := dialServer(t, l.Addr().String())
		_, _ = io.WriteString(c, "GET /a HTTP/1.1\r\nHost: x\r\n"+header+"\r\n")
		if _, err := http.ReadResponse(bufio.NewReader(c), nil); err != nil {
			t.Fatal(err)
		}

		var got []string
		for len(steps) > 0 {
			got = append(got, nodetest.Receive(t, steps))
		}
		if !slices.Equal(got, want) {
			t.Errorf("steps of a request with the header %q = %v, want %v", header, got, want)
		}
	}
}
