package server

import (
	"bufio"
	"bytes"
	"io"
	"log/slog"
	"net"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/internal/lab/nodetest"
)

// The node shares this process, so goroutines of the test can crowd it.
func TestOverloadedNodeSetsTheCrowdedHeaderAndQueuesClaims(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	api, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	i, err := Open(t.Context(), Options{
		Cluster: cluster.Config{
			NodeID: "n1", Listener: &neverAcceptingListener{closed: make(chan struct{})},
			OnHalt: func(e *cluster.HaltError) { t.Errorf("the node halted: %v", e) },
		},
		RequestTimeout: time.Second, Logger: slog.New(slog.DiscardHandler),
		ListenHTTP: func() (net.Listener, error) { return api, nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	defer i.Close(0)
	send := func(request string) net.Conn {
		c, err := net.Dial("tcp", api.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		_, _ = io.WriteString(c, request+" HTTP/1.1\r\nHost: x\r\n\r\n")
		return c
	}
	probe := func() (crowded bool) {
		res, err := http.ReadResponse(bufio.NewReader(send("GET /healthz")), nil)
		if err != nil {
			t.Fatal(err)
		}
		return res.Header.Get("Onced-Crowded") == "true"
	}
	for range 100 {
		probe()
	}

	var stop atomic.Bool
	var spinners sync.WaitGroup
	defer spinners.Wait()
	defer stop.Store(true)
	for range 64 * runtime.GOMAXPROCS(0) {
		spinners.Go(func() {
			for !stop.Load() {
				for began := time.Now(); time.Since(began) < 100*time.Microsecond; {
					continue
				}
				runtime.Gosched()
			}
		})
	}
	nodetest.Eventually(t, "a response has the header Onced-Crowded", probe)
	open := send("GET /healthz")
	go func() { _, _ = io.Copy(io.Discard, open) }()
	stacks := make([]byte, 4<<20)
	for _, queued := range []string{"(*Backlog).WaitBeforeRequest", "(*Backlog).WaitBeforeResponse"} {
		nodetest.Eventually(t, "a goroutine in "+queued, func() bool {
			_, _ = io.WriteString(open, strings.Repeat("GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n", 4))
			return bytes.Contains(stacks[:runtime.Stack(stacks, true)], []byte(queued))
		})
	}
	nodetest.Eventually(t, "claims that wait while a probe does not", func() bool {
		for range 10 {
			send("POST /v1/namespaces/default/reserve")
		}
		probe()
		waiting, _ := i.server.Admission()
		return waiting >= 20
	})
}
