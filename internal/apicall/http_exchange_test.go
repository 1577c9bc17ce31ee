package apicall

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/internal/lab/testio"
)

func TestATimeoutKeepsItsConnectionAndACancellationClosesIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := testio.NewPipeListener()
		node := &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { time.Sleep(2 * time.Second) })}
		go node.Serve(network)
		defer node.Close()
		var opened atomic.Int64
		dial := func(context.Context, string, string) (net.Conn, error) {
			near, far := net.Pipe()
			opened.Add(1)
			network.Connect(far)
			return near, nil
		}
		s, _ := New([]string{"n1"}, Config{Transport: &http.Transport{DialContext: dial}, Token: &Token{}, Connections: 4, Log: slog.Default()})
		defer s.Close()
		ask := func(ctx context.Context) error {
			defer time.Sleep(2 * time.Second)
			_, err := s.sendOnce(ctx, s.endpoints.preferred, &Request{Method: http.MethodGet, Path: "/"}, time.Time{}, time.Second)
			return err
		}
		for range 5 {
			if err := ask(t.Context()); !errors.Is(err, context.DeadlineExceeded) || wasNeverSent(err) {
				t.Fatalf("a try with a late response: error = %v, want a timeout of a request that was sent", err)
			}
		}
		if n := opened.Load(); n != 2 { // the first timeout shows that the node is late
			t.Errorf("five late responses took %d connections, want 2", n)
		}
		ctx, leave := context.WithCancel(t.Context())
		time.AfterFunc(time.Millisecond, leave)
		_, _ = ask(ctx), ask(t.Context())
		if n := opened.Load(); n != 3 {
			t.Errorf("%d connections were opened after a cancelled try and one more, want 3", n)
		}
	})
}

func TestATryThatEndsInItsHandshakeWasNotSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		transport := &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
			<-t.Context().Done()
			return nil, t.Context().Err()
		}}
		s, _ := New([]string{"n1"}, Config{Transport: transport, Token: &Token{}, Connections: 4, Log: slog.Default()})
		defer s.Close()
		for _, try := range []string{"the first", "one at a node that is known to be late"} {
			_, err := s.sendOnce(t.Context(), s.endpoints.preferred, &Request{Method: http.MethodPost, Path: "/"}, time.Time{}, time.Second)
			if !errors.Is(err, context.DeadlineExceeded) || !wasNeverSent(err) {
				t.Errorf("a try that ends while it dials (%s): error = %v, want a timeout that says never sent",
					try, err)
			}
		}
	})
}
