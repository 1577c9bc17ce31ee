package bench

import (
	"bufio"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/httpapi"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/memnode"
)

// inMemoryNode is a cluster of one without a log: the rules of the product behind
// its HTTP API.
type inMemoryNode struct{ *memnode.Node }

func (n *inMemoryNode) Status(context.Context) idem.ClusterStatus {
	leader := "n1"
	return idem.ClusterStatus{Leader: &leader, Nodes: []idem.NodeStatus{{ID: "n1", HTTPAddress: "http://127.0.0.1:1"}}}
}

// startInMemoryNode serves the product's API on a state machine of its own. wrap may be nil.
func startInMemoryNode(t *testing.T, wrap func(http.Handler) http.Handler) (endpoint string) {
	t.Helper()
	node := memnode.New(new(sync.Mutex), fsm.New(fsm.NewMemory()), func() fsm.Moment { return memnode.At(time.Now()) },
		func([]*fsm.Command) error { return nil })
	ids := 0
	var mu sync.Mutex // guards ids
	var h http.Handler = httpapi.NewHTTPServer(httpapi.New(httpapi.Options{
		Node: &inMemoryNode{node}, Logger: slog.New(slog.DiscardHandler), Registry: prometheus.NewRegistry(),
		Version: "test", Now: time.Now,
		NewID: func() string {
			mu.Lock()
			defer mu.Unlock()
			ids++
			return fmt.Sprintf("attempt-%020d", ids)
		},
	})).Handler
	if wrap != nil {
		h = wrap(h)
	}
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	return s.URL
}

// startFixedResponseServer serves the same response to every call.
func startFixedResponseServer(t *testing.T, status int, body string) (endpoint string) {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", strconv.Itoa(len(body)))
		w.WriteHeader(status)
		_, _ = w.Write([]byte(body))
	}))
	t.Cleanup(s.Close)
	return s.URL
}

// startScriptedServer serves each connection with the responses that script returns for it, one
// for each request, and then closes it.
func startScriptedServer(t *testing.T, script func(connection int) []string) (address string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for n := 0; ; n++ {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				r := bufio.NewReader(c)
				for _, answer := range script(n) {
					req, err := http.ReadRequest(r)
					if err != nil {
						return
					}
					_, _ = r.Discard(int(req.ContentLength))
					_, _ = c.Write([]byte(answer))
				}
			}()
		}
	}()
	return l.Addr().String()
}
