package gatewayserver

import (
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/oncedtest"
)

// A gateway in its service's pod is ready with the service, whatever the cluster does.
func TestHealthWithTheUpstream(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	noCluster := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) })
	status := func(g *runningGateway, path string) int {
		res, err := http.Get("http://" + g.admin + path)
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		return res.StatusCode
	}

	var serves atomic.Bool
	c := newGatewayConfig(t, noCluster, func(w http.ResponseWriter, _ *http.Request) {
		if !serves.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}, `upstream-ready = "/ready"`)
	var g *runningGateway
	nodetest.ShortenTimeouts(time.Millisecond, func() { g = startGateway(t, c) }) // it waits for the cluster
	t.Parallel()
	if with, without := status(g, "/healthz?upstream"), status(g, "/healthz"); with != 503 || without != 200 {
		t.Errorf("while the service is not ready: /healthz?upstream = %d, /healthz = %d; want 503 and 200",
			with, without)
	}
	serves.Store(true)
	nodetest.Eventually(t, "the gateway is ready with its service", func() bool { return status(g, "/healthz?upstream") == 200 })

	address := nodetest.Address(nodetest.FreeBlock(t))
	c, err := loadConfigText(t, fmt.Sprintf("endpoints = [\"http://%s\"]\nupstream = \"http://%s\"", g.admin, address))
	if err != nil {
		t.Fatal(err)
	}
	g = startGateway(t, c)
	if got := status(g, "/healthz?upstream"); got != 503 {
		t.Errorf("while the service does not listen: /healthz?upstream = %d, want 503", got)
	}
	service, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer service.Close()
	nodetest.Eventually(t, "the gateway is ready with a service that listens", func() bool { return status(g, "/healthz?upstream") == 200 })
}

// blockingCluster counts its calls, and holds them back until resume is closed.
type blockingCluster struct {
	*oncedtest.Cluster
	calls  atomic.Int64
	resume chan struct{}
}

func (c *blockingCluster) RoundTrip(r *http.Request) (*http.Response, error) {
	c.calls.Add(1)
	<-c.resume
	return c.Cluster.RoundTrip(r)
}

func TestReadiness_SharesOneCallToASlowCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cluster := &blockingCluster{Cluster: oncedtest.New(t), resume: make(chan struct{})}
		guard, err := gateway.New(gateway.Config{Client: cluster.Client(client.WithTransport(cluster))})
		if err != nil {
			t.Fatal(err)
		}
		a := &adminServer{guard: guard}
		var balancers sync.WaitGroup
		for range 20 {
			balancers.Go(func() {
				if why := a.whyNotReady(t.Context()); why != "" {
					t.Errorf("readiness with a slow cluster: %q, want ready", why)
				}
			})
		}
		synctest.Wait()
		if calls := cluster.calls.Load(); calls != 1 {
			t.Errorf("20 concurrent readiness checks made %d calls to the cluster, want 1", calls)
		}
		close(cluster.resume)
		balancers.Wait()
	})
}
