package gatewayserver

import (
	"fmt"
	"net"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/onced/onced/internal/nodetest"
)

// A gateway in its service's pod is ready with the service, whatever the cluster does.
func TestHealthWithTheUpstream(t *testing.T) {
	t.Parallel()
	noCluster := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) })
	status := func(g *running, path string) int {
		res, err := http.Get("http://" + g.admin + path)
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		return res.StatusCode
	}

	var serves atomic.Bool
	g := start(t, configure(t, noCluster, func(w http.ResponseWriter, _ *http.Request) {
		if !serves.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}, `upstream-ready = "/ready"`))
	if with, without := status(g, "/healthz?upstream"), status(g, "/healthz"); with != 503 || without != 200 {
		t.Errorf("while the service is not ready: %d with it, %d without", with, without)
	}
	serves.Store(true)
	nodetest.Eventually(t, "the gateway is ready with its service", func() bool { return status(g, "/healthz?upstream") == 200 })

	address := nodetest.Address(nodetest.FreeBlock(t))
	c, err := loadText(t, fmt.Sprintf("endpoints = [\"http://%s\"]\nupstream = \"http://%s\"", g.admin, address))
	if err != nil {
		t.Fatal(err)
	}
	g = start(t, c)
	if got := status(g, "/healthz?upstream"); got != 503 {
		t.Errorf("while the service does not listen: %d", got)
	}
	service, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer service.Close()
	nodetest.Eventually(t, "the gateway is ready with a service that listens", func() bool { return status(g, "/healthz?upstream") == 200 })
}
