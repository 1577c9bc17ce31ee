package gatewayserver

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/sync/singleflight"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/timeouts"
)

// readinessTimeout limits how long /readyz waits for the cluster.
const readinessTimeout = time.Second

// adminServer serves the second port of a gateway: health, readiness and metrics.
type adminServer struct {
	guard          *gateway.Guard
	checkReadiness func(context.Context) error
	stopping       atomic.Bool        // the gateway is about to stop; /readyz says so
	checks         singleflight.Group // concurrent requests for /readyz share one, so a slow cluster gets no more
	registry       *prometheus.Registry
	requests       *prometheus.CounterVec
	observed       *prometheus.CounterVec
	overhead       *prometheus.HistogramVec
	upstream       *prometheus.HistogramVec
	unguarded      *prometheus.CounterVec
	proxied        *prometheus.CounterVec
	omitted        *prometheus.CounterVec
	shed           *prometheus.CounterVec
	reloads        *prometheus.CounterVec

	reloadRefused prometheus.Gauge
	hasRunRequest atomic.Bool // a guarded request has reached the service
}

func newAdminServer() *adminServer {
	buckets := []float64{.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30}
	a := &adminServer{
		registry: prometheus.NewRegistry(),
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "onced_gateway_requests_total", Help: "Requests by route, outcome and error code.",
		}, []string{"route", "outcome", "code"}),
		observed: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "onced_gateway_observed_total",
			Help: "Requests on routes with mode = observe, " +
				"by the outcome and error code that enforcing would have given.",
		}, []string{"route", "would", "code"}),
		overhead: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "onced_gateway_overhead_seconds",
			Help:    "Latency that the gateway adds to guarded requests, excluding the upstream.",
			Buckets: buckets,
		}, []string{"route", "outcome"}),
		upstream: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "onced_gateway_upstream_seconds", Help: "Upstream latency of guarded requests.", Buckets: buckets,
		}, []string{"route"}),
		unguarded: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "onced_gateway_unguarded_total",
			Help: "Mutating requests that passed unguarded although they have Idempotency-Key, " +
				"or a similar header or field. A route with an exact path and methods = [] does not count.",
		}, []string{"route"}),
		proxied: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "onced_gateway_proxied_total",
			Help: "Guarded requests whose response came through a proxy behind the gateway. " +
				"If that proxy retries, a request can run twice.",
		}, []string{"route"}),
		omitted: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "onced_gateway_omitted_total", Help: "Responses that were too large, and are recorded without their body.",
		}, []string{"route"}),
		shed: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "onced_gateway_shed_total",
			Help: "Requests that got 503 at once, because too many others were waiting for the cluster.",
		}, []string{"route"}),
		reloads: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "onced_gateway_reloads_total", Help: "Configuration reloads by result: ok or refused.",
		}, []string{"result"}),
		reloadRefused: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "onced_gateway_reload_refused", Help: "1 from a reload or a start that has refused the file until a reload succeeds, else 0.",
		}),
	}

	a.registry.MustRegister(a.requests, a.observed, a.overhead, a.upstream, a.reloads, a.reloadRefused,
		a.unguarded, a.omitted, a.proxied, a.shed, upstreamHealthCollector{a},
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return a
}

// newUnrecordedOutcomesGauges reports the outcomes that guard and its client keep until the cluster accepts them.
// A busy route with respond-early always has some, so an alert needs those that are overdue.
func newUnrecordedOutcomesGauges(guard *gateway.Guard, c *client.Client) []prometheus.Collector {
	return []prometheus.Collector{
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "onced_gateway_unrecorded_outcomes",
			Help: "Outcomes that the cluster has not accepted yet, including those of early responses. They are lost if the gateway dies.",
		}, func() float64 { return float64(guard.Unrecorded()) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "onced_gateway_overdue_outcomes",
			Help: "The unrecorded outcomes that the cluster has refused, or has not accepted within 30 s. They are lost if the gateway stops.",
		}, func() float64 { return float64(c.Unrecorded()) }),
	}
}

// upstreamHealthCollector reports whether each upstream instance of the current rules is up.
type upstreamHealthCollector struct{ admin *adminServer }

var upstreamUpDesc = prometheus.NewDesc("onced_gateway_upstream_up",
	"1 if an instance passes upstream-ready and the last connect to it has not failed, else 0. "+
		"For a name: if one of its addresses does.", []string{"upstream"}, nil)

// Describe implements prometheus.Collector.
func (upstreamHealthCollector) Describe(to chan<- *prometheus.Desc) { to <- upstreamUpDesc }

// Collect implements prometheus.Collector.
func (c upstreamHealthCollector) Collect(to chan<- prometheus.Metric) {
	for upstream, up := range c.admin.guard.Upstreams() {
		value := 0.0
		if up {
			value = 1
		}
		to <- prometheus.MustNewConstMetric(upstreamUpDesc, prometheus.GaugeValue, value, upstream)
	}
}

func (a *adminServer) recordRequestMetrics(e gateway.Event) {
	if e.Unguarded {
		a.unguarded.WithLabelValues(e.Rule).Inc()
	}
	if e.Proxied {
		a.proxied.WithLabelValues(e.Rule).Inc()
	}
	if e.Shed {
		a.shed.WithLabelValues(e.Rule).Inc()
	}
	if e.Omitted {
		a.omitted.WithLabelValues(e.Rule).Inc()
	}

	if e.Would != "" {
		a.observed.WithLabelValues(e.Rule, e.Would, e.Code).Inc()
		e.Code = "" // it belongs to Would, not to what the caller got
	}
	a.requests.WithLabelValues(e.Rule, e.Outcome, e.Code).Inc()
	if e.Outcome == "passed" {
		return
	}

	a.overhead.WithLabelValues(e.Rule, e.Outcome).Observe((e.Duration - e.Upstream).Seconds())
	if e.Upstream > 0 {
		a.hasRunRequest.Store(true)
		a.upstream.WithLabelValues(e.Rule).Observe(e.Upstream.Seconds())
	}
}

// whyNotReady returns the reason why requests cannot be guarded, or "" if they can.
func (a *adminServer) whyNotReady(ctx context.Context) string {
	if a.stopping.Load() {
		return "the gateway is shutting down"
	}
	_, err, _ := a.checks.Do("", func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeouts.Of(readinessTimeout))
		defer cancel()
		return nil, a.checkReadiness(ctx)
	})
	if _, ok := errors.AsType[*gateway.PolicyError](err); ok || errors.Is(err, client.ErrWrongCluster) {
		return err.Error()
	}
	if err != nil {
		return fmt.Sprintf("%s: %v", describeClusterFault(err), err)
	}
	return ""
}

// serveLiveness says that the gateway runs. With ?upstream it also asks the services, for a
// gateway in its service's pod. It never asks the cluster.
func (a *adminServer) serveLiveness(w http.ResponseWriter, r *http.Request) {
	if r.URL.Query().Has("upstream") {
		if err := a.guard.CheckUpstreams(r.Context()); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
	}
	fmt.Fprintln(w, "ok")
}

func (a *adminServer) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", a.serveLiveness)
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) {
		if why := a.whyNotReady(r.Context()); why != "" {
			http.Error(w, why, http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ok")
	})
	mux.Handle("GET /metrics", promhttp.HandlerFor(a.registry, promhttp.HandlerOpts{}))
	return mux
}
