package gatewayserver

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/oncedtest"
)

// A gateway in its service's pod is ready with the service, whatever the cluster does.
func TestUpstreamHealthCheckFollowsTheService(t *testing.T) {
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
	c := startBackendsAndLoadConfig(t, noCluster, func(w http.ResponseWriter, _ *http.Request) {
		if !serves.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}, `upstream-ready = "/ready"`)
	var g *runningGateway
	nodetest.WithShortTimeouts(time.Millisecond, func() { g = startGateway(t, c) }) // it waits for the cluster
	t.Parallel()
	if with, without := status(g, "/healthz?upstream"), status(g, "/healthz"); with != 503 || without != 200 {
		t.Errorf("while the service is not ready: /healthz?upstream = %d, /healthz = %d; want 503 and 200",
			with, without)
	}
	serves.Store(true)
	nodetest.Eventually(t, "the gateway is ready with its service", func() bool { return status(g, "/healthz?upstream") == 200 })

	address := nodetest.Address(nodetest.FreePortBlock(t))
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
		a := &adminServer{guard: guard, checkReadiness: guard.Check}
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

func TestAdmin_ExportsRouteAndUpstreamMetrics(t *testing.T) {
	a := newAdminServer()
	var err error
	a.guard, err = gateway.New(gateway.Config{
		Client: oncedtest.New(t).Client(),
		Rules:  []gateway.Rule{{Upstream: &url.URL{Scheme: "http", Host: "a.example"}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	a.recordRequestMetrics(gateway.Event{Rule: "/*", Outcome: "passed", Unguarded: true})
	a.recordRequestMetrics(gateway.Event{Rule: "/*", Outcome: "passed"})
	a.recordRequestMetrics(gateway.Event{Rule: "/*", Outcome: "committed", Omitted: true})
	a.recordRequestMetrics(gateway.Event{Rule: "/*", Outcome: "refused", Shed: true})
	w := httptest.NewRecorder()
	a.handler().ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	for _, line := range []string{
		`onced_gateway_shed_total{route="/*"} 1`,
		`onced_gateway_unguarded_total{route="/*"} 1`,
		`onced_gateway_omitted_total{route="/*"} 1`,
		`onced_gateway_upstream_up{upstream="http://a.example"} 1`,
	} {
		if !strings.Contains(w.Body.String(), line) {
			t.Errorf("/metrics lacks the line %s", line)
		}
	}
}

func TestAdmin_GaugeCountsUnrecordedOutcomes(t *testing.T) {
	cluster := oncedtest.New(t)
	c, registry := cluster.Client(client.WithSettleTimeout(time.Millisecond)), prometheus.NewRegistry()
	guard, err := gateway.New(gateway.Config{Client: c})
	if err != nil {
		t.Fatal(err)
	}
	registry.MustRegister(newUnrecordedOutcomesGauges(guard, c)...)
	client.Do(t.Context(), c, client.Call{Key: "order-0001", Operation: "pay", Request: 1}, func(context.Context, client.Attempt) (int, error) {
		cluster.SetDown(true)
		return 1, nil
	})
	if got, err := registry.Gather(); err != nil || got[0].Metric[0].Gauge.GetValue() != 1 || got[1].Metric[0].Gauge.GetValue() != 1 {
		t.Errorf("gauges of overdue and of unrecorded outcomes while the cluster is down = %v, %v; want 1 in each", got, err)
	}
	cluster.SetDown(false)
}
