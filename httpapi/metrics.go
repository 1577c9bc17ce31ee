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

// metrics are the metrics of the HTTP server. They count answers as they are sent, so a
// replay of the log counts nothing twice.
type metrics struct {
	requests   *prometheus.CounterVec
	durations  *prometheus.HistogramVec
	counters   copyOnWriteMap[series, prometheus.Counter]
	histograms copyOnWriteMap[string, prometheus.Observer]
	namespaces names
	blocked    *blocked
	handler    http.Handler
}

func newMetrics(reg *prometheus.Registry, version string) *metrics {
	m := &metrics{
		requests: register(reg, prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "onced_requests_total",
			Help: "Responses by operation, outcome or error code, and namespace. Each item of a batch counts as its own operation. Beyond 1,000 namespaces, the least used are grouped as _other.",
		}, []string{"operation", "outcome", "namespace"})),
		durations: register(reg, prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "onced_request_duration_seconds",
			Help:    "Request latency by operation, from the headers to the response, excluding time spent waiting for another attempt.",
			Buckets: []float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 60},
		}, []string{"operation"})),
		blocked: newBlocked(reg),
		handler: promhttp.HandlerFor(reg, promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError}),
	}
	info := register(reg, prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "onced_build_info", Help: "Always 1, labelled with the running version.",
	}, []string{"version"}))
	info.WithLabelValues(version).Set(1)
	return m
}

// register registers c, or returns the collector that is already registered: several
// servers of one process may share a registry.
func register[C prometheus.Collector](reg *prometheus.Registry, c C) C {
	var there prometheus.AlreadyRegisteredError
	if err := reg.Register(c); errors.As(err, &there) {
		if old, ok := there.ExistingCollector.(C); ok {
			return old
		}
	}
	return c
}

// count adds one answer. A namespace becomes a label only once it is known to exist, so
// that callers cannot create series.
func (m *metrics) count(operation, outcome, namespace string) {
	k := series{operation, outcome, m.namespaces.label(namespace)}
	c, ok := m.counters.get(k)
	if !ok {
		c = m.requests.WithLabelValues(k.operation, k.outcome, k.namespace)
		m.counters.put(k, c)
	}
	c.Inc()
}

func (m *metrics) observe(operation string, took time.Duration) {
	h, ok := m.histograms.get(operation)
	if !ok {
		h = m.durations.WithLabelValues(operation)
		m.histograms.put(operation, h)
	}
	h.Observe(took.Seconds())
}

// series are the labels of one counter.
type series struct{ operation, outcome, namespace string }

// forget removes a namespace that no longer exists, and its series.
func (m *metrics) forget(namespace string) {
	if m.namespaces.forget(namespace) {
		m.drop(namespace)
	}
}

// drop deletes the series of namespaces.
func (m *metrics) drop(namespaces ...string) {
	for _, name := range namespaces {
		m.requests.DeletePartialMatch(prometheus.Labels{"namespace": name})
	}
	if len(namespaces) > 0 {
		m.counters.clear()
	}
}

// serveMetrics answers in the Prometheus text format.
func (c *call) serveMetrics() *reply {
	if err := c.watches(); err != nil {
		return c.refuse(err)
	}
	c.srv.metrics.drop(c.srv.metrics.namespaces.rank()...)
	c.refreshBlocked()
	c.headers(c.w.Header())
	c.status, c.outcome, c.sent = http.StatusOK, "ok", true
	c.srv.metrics.handler.ServeHTTP(c.w, c.r)
	return nil
}

// names are the namespaces that are known to exist. The most used ones have series of
// their own, and the others share one: with a hundred thousand namespaces /metrics
// would have 60 MB.
type names struct {
	mu    sync.RWMutex
	apart int // namespaces with series of their own
	known map[string]*usage
}

type usage struct {
	calls atomic.Uint64 // recent ones: rank reduces the count
	apart bool
}

func (n *names) knows(name string) bool {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return n.known[name] != nil
}

func (n *names) learn(name string) {
	if n.knows(name) {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.known == nil {
		n.known = map[string]*usage{}
	}
	if n.known[name] == nil {
		u := &usage{apart: n.apart < fsm.NamespacesApart}
		if u.apart {
			n.apart++
		}
		n.known[name] = u
	}
}

// forget removes a namespace, and reports whether it had series of its own.
func (n *names) forget(name string) (had bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	u := n.known[name]
	if u == nil {
		return false
	}
	delete(n.known, name)
	if u.apart {
		n.apart--
	}
	return u.apart
}

// label counts a call and returns its namespace label: the name, OtherNamespaces for
// those that share a series, or "" if the namespace is not known to exist.
func (n *names) label(name string) string {
	n.mu.RLock()
	defer n.mu.RUnlock()
	u := n.known[name]
	if u == nil {
		return ""
	}
	u.calls.Add(1)
	if !u.apart {
		return fsm.OtherNamespaces
	}
	return name
}

// rank gives the most used namespaces series of their own, and returns the namespaces
// that have lost theirs. A namespace replaces another only if it has more than twice as
// many calls, so that series do not come and go. Each rank reduces the weight of
// earlier calls.
func (n *names) rank() (lost []string) {
	order := n.byCalls()
	if len(order) <= fsm.NamespacesApart {
		return nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	idle := len(order) // behind the least used namespace that may still lose its series
	for _, busy := range order[:fsm.NamespacesApart] {
		if busy.apart || n.known[busy.name] != busy.usage {
			continue
		}
		if n.apart >= fsm.NamespacesApart {
			for idle--; idle > 0 && !order[idle].apart; idle-- {
			}
			least := order[idle]
			if busy.lately <= 2*least.lately {
				break
			}
			if n.known[least.name] == least.usage {
				least.apart = false
				n.apart--
				lost = append(lost, least.name)
			}
		}
		busy.apart = true
		n.apart++
	}
	return lost
}

type ranked struct {
	*usage
	name   string
	lately uint64
}

// byCalls returns all namespaces, the most used first. Calls may be counted at the same
// time.
func (n *names) byCalls() []ranked {
	n.mu.RLock()
	order := make([]ranked, 0, len(n.known))
	for name, u := range n.known {
		order = append(order, ranked{u, name, u.calls.Load()})
	}
	n.mu.RUnlock()
	for _, r := range order {
		r.calls.Add(-(r.lately / 8))
	}
	slices.SortFunc(order, func(a, b ranked) int {
		return cmp.Or(cmp.Compare(b.lately, a.lately), cmp.Compare(a.name, b.name))
	})
	return order
}
