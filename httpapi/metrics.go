package httpapi

import (
	"cmp"
	"errors"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/onced/onced/fsm"
)

// metrics are the metrics of the HTTP server. They count responses as they are sent, so a replay of
// the log counts nothing twice.
type metrics struct {
	requests     *prometheus.CounterVec
	durations    *prometheus.HistogramVec
	counters     copyOnWriteMap[responseCounterLabels, prometheus.Counter]
	histograms   copyOnWriteMap[string, prometheus.Observer]
	namespaces   namespaceLabelSet
	blockingKeys *blockingUncertainKeyTracker
	handler      http.Handler
}

func newMetrics(reg *prometheus.Registry, version string) *metrics {
	m := &metrics{
		requests: registerCollector(reg, prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "onced_requests_total",
			Help: "Responses by operation, outcome or error code, and namespace. " +
				"Each item of a batch counts as its own operation. " +
				"Beyond 1,000 namespaces, the least used are grouped as _other.",
		}, []string{"operation", "outcome", "namespace"})),
		durations: registerCollector(reg, prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "onced_request_duration_seconds",
			Help: "Request latency by operation, from the headers to the response, " +
				"excluding time spent waiting for another attempt.",
			Buckets: []float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 60},
		}, []string{"operation"})),
		blockingKeys: newBlockingUncertainKeyTracker(reg),
		handler:      promhttp.HandlerFor(reg, promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError}),
	}
	info := registerCollector(reg, prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "onced_build_info", Help: "Always 1, labelled with the running version.",
	}, []string{"version"}))
	info.WithLabelValues(version).Set(1)
	return m
}

// registerCollector registers c, or returns the collector that is already registered: several
// servers of one process may share a registry.
func registerCollector[C prometheus.Collector](reg *prometheus.Registry, c C) C {
	var there prometheus.AlreadyRegisteredError
	if err := reg.Register(c); errors.As(err, &there) {
		if old, ok := there.ExistingCollector.(C); ok {
			return old
		}
	}
	return c
}

// countResponse counts one response. A namespace becomes a label only once it is known to exist, so
// that callers cannot create series.
func (m *metrics) countResponse(operation, outcome, namespace string) {
	k := responseCounterLabels{operation, outcome, m.namespaces.countCallAndGetLabel(namespace)}
	c, ok := m.counters.get(k)
	if !ok {
		c = m.requests.WithLabelValues(k.operation, k.outcome, k.namespace)
		m.counters.put(k, c)
	}
	c.Inc()
}

func (m *metrics) observeLatency(operation string, took time.Duration) {
	h, ok := m.histograms.get(operation)
	if !ok {
		h = m.durations.WithLabelValues(operation)
		m.histograms.put(operation, h)
	}
	h.Observe(took.Seconds())
}

type responseCounterLabels struct{ operation, outcome, namespace string }

// forgetNamespace removes a namespace that no longer exists, and its series.
func (m *metrics) forgetNamespace(namespace string) {
	if m.namespaces.remove(namespace) {
		m.deleteNamespaceSeries(namespace)
	}
}

func (m *metrics) deleteNamespaceSeries(namespaces ...string) {
	for _, name := range namespaces {
		m.requests.DeletePartialMatch(prometheus.Labels{"namespace": name})
	}
	if len(namespaces) > 0 {
		m.counters.clear()
	}
}

// serveMetrics responds in the Prometheus text format.
func (c *call) serveMetrics() *reply {
	if err := c.authorizeMonitoring(); err != nil {
		return c.errorReply(err)
	}
	c.srv.metrics.deleteNamespaceSeries(c.srv.metrics.namespaces.reassignSeriesByUsage()...)
	c.refreshBlockingKeysGauge()
	c.setCommonHeaders(c.w.Header())
	c.status, c.outcome, c.sent = http.StatusOK, "ok", true
	c.srv.metrics.handler.ServeHTTP(c.w, c.r)
	return nil
}

// namespaceLabelSet holds the namespaces that are known to exist. The most used ones have series of
// their own, and the others share one: with a hundred thousand namespaces /metrics would have 60
// MB.
type namespaceLabelSet struct {
	mu            sync.RWMutex
	withOwnSeries int // namespaces with series of their own
	known         map[string]*namespaceMetricsUsage
}

type namespaceMetricsUsage struct {
	calls        atomic.Uint64 // recent ones: sortedByUsage reduces the count
	hasOwnSeries bool
}

func (n *namespaceLabelSet) contains(name string) bool {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return n.known[name] != nil
}

func (n *namespaceLabelSet) add(name string) {
	if n.contains(name) {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.known == nil {
		n.known = map[string]*namespaceMetricsUsage{}
	}
	if n.known[name] == nil {
		u := &namespaceMetricsUsage{hasOwnSeries: n.withOwnSeries < fsm.NamespacesApart}
		if u.hasOwnSeries {
			n.withOwnSeries++
		}
		n.known[name] = u
	}
}

// remove removes a namespace, and reports whether it had series of its own.
func (n *namespaceLabelSet) remove(name string) (had bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	u := n.known[name]
	if u == nil {
		return false
	}
	delete(n.known, name)
	if u.hasOwnSeries {
		n.withOwnSeries--
	}
	return u.hasOwnSeries
}

// countCallAndGetLabel counts a call and returns its namespace label: the name, OtherNamespaces for
// those that share a series, or "" if the namespace is not known to exist.
func (n *namespaceLabelSet) countCallAndGetLabel(name string) string {
	n.mu.RLock()
	defer n.mu.RUnlock()
	u := n.known[name]
	if u == nil {
		return ""
	}
	u.calls.Add(1)
	if !u.hasOwnSeries {
		return fsm.OtherNamespaces
	}
	return name
}

// reassignSeriesByUsage gives the most used namespaces series of their own, and returns the
// namespaces that have lost theirs. A namespace replaces another only if it has more than twice as
// many calls, so that series do not come and go. Each reassignment reduces the weight of earlier
// calls.
func (n *namespaceLabelSet) reassignSeriesByUsage() (lost []string) {
	order := n.sortedByUsage()
	if len(order) <= fsm.NamespacesApart {
		return nil
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	idle := len(order) // one past the least used namespace that may still lose its series
	for _, busy := range order[:fsm.NamespacesApart] {
		if busy.hasOwnSeries || n.known[busy.name] != busy.namespaceMetricsUsage {
			continue
		}
		if n.withOwnSeries >= fsm.NamespacesApart {
			for idle--; idle > 0 && !order[idle].hasOwnSeries; idle-- {
			}
			least := order[idle]
			if busy.recentCalls <= 2*least.recentCalls {
				break
			}
			if n.known[least.name] == least.namespaceMetricsUsage {
				least.hasOwnSeries = false
				n.withOwnSeries--
				lost = append(lost, least.name)
			}
		}
		busy.hasOwnSeries = true
		n.withOwnSeries++
	}
	return lost
}

type namespaceWithCallCount struct {
	*namespaceMetricsUsage
	name        string
	recentCalls uint64
}

// sortedByUsage returns all namespaces, the most used first. Calls may be counted at the same
// time.
func (n *namespaceLabelSet) sortedByUsage() []namespaceWithCallCount {
	n.mu.RLock()
	order := make([]namespaceWithCallCount, 0, len(n.known))
	for name, u := range n.known {
		order = append(order, namespaceWithCallCount{u, name, u.calls.Load()})
	}
	n.mu.RUnlock()
	for _, r := range order {
		r.calls.Add(-(r.recentCalls / 8))
	}
	slices.SortFunc(order, func(a, b namespaceWithCallCount) int {
		return cmp.Or(cmp.Compare(b.recentCalls, a.recentCalls), cmp.Compare(a.name, b.name))
	})
	return order
}
