package events

import (
	"maps"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/onced/onced/fsm"
)

// counterLabels has the labels of a counter.
type counterLabels struct{ namespace, verdict string }

// uncertainKeyCounters counts what a gauge would miss: keys that became uncertain and were
// settled between two scrapes.
type uncertainKeyCounters struct {
	uncertain map[counterLabels]int64
	resolved  map[counterLabels]int64
}

func newUncertainKeyCounters() uncertainKeyCounters {
	return uncertainKeyCounters{map[counterLabels]int64{}, map[counterLabels]int64{}}
}

func (c *uncertainKeyCounters) countEvent(e *Event) {
	switch e.Kind {
	case Uncertain, Doubted:
		addToNamespaceMetric(c.uncertain, counterLabels{namespace: e.Namespace}, e.Count)
	case Resolved:
		addToNamespaceMetric(c.resolved, counterLabels{e.Namespace, e.Detail}, e.Count)
	}
}

// addToNamespaceMetric adds n to a counter. If there are too many namespaces, the others share one
// counter.
func addToNamespaceMetric(in map[counterLabels]int64, of counterLabels, n int64) {
	if _, ok := in[of]; !ok {
		of.namespace = strings.Clone(of.namespace) // otherwise the whole log entry would stay in memory
		if len(in) >= maxCountedNamespaces {
			of.namespace = fsm.OtherNamespaces
		}
	}
	in[of] += n
}

var (
	uncertainDesc = prometheus.NewDesc("onced_uncertain_total",
		"Keys that became uncertain since this node started. Every node counts all keys: aggregate with max.",
		[]string{"namespace"}, nil)
	resolvedDesc = prometheus.NewDesc("onced_resolved_total",
		"Uncertain keys resolved by an operator or a probe since this node started, by verdict. "+
			"Every node counts all keys: aggregate with max.",
		[]string{"namespace", "verdict"}, nil)
)

// Describe implements prometheus.Collector.
func (l *Log) Describe(to chan<- *prometheus.Desc) {
	to <- uncertainDesc
	to <- resolvedDesc
}

// Collect implements prometheus.Collector.
func (l *Log) Collect(to chan<- prometheus.Metric) {
	l.mu.Lock()
	uncertain, resolved := maps.Clone(l.totals.uncertain), maps.Clone(l.totals.resolved)
	l.mu.Unlock()
	for of, n := range uncertain {
		to <- prometheus.MustNewConstMetric(uncertainDesc, prometheus.CounterValue, float64(n), of.namespace)
	}
	for of, n := range resolved {
		to <- prometheus.MustNewConstMetric(resolvedDesc, prometheus.CounterValue, float64(n), of.namespace, of.verdict)
	}
}
