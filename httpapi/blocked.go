package httpapi

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/onced/onced/fsm"
)

// blocked remembers the uncertain keys for which this node has refused a reserve, so that an
// alert can tell a key that somebody waits for from one that nobody has retried. A counter
// could not do that: its alert would clear between the retries of a webhook, and stay after
// the key is settled.
type blocked struct {
	gauge *prometheus.GaugeVec

	mu   sync.Mutex
	keys map[string][]blockedKey // by the label of their namespace; the greatest age first
}

type blockedKey struct {
	namespace, key string
	token          uint64
	age            time.Duration // for which it had been uncertain at the last refusal
}

// mostBlocked is how many keys are remembered for one label. Another key returns with its next retry.
const mostBlocked = 16

func newBlocked(reg *prometheus.Registry) *blocked {
	return &blocked{keys: map[string][]blockedKey{}, gauge: register(reg, prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "onced_blocking_uncertain_seconds",
		Help: "How long a key had needed an operator when this node refused a reserve for it, also as a conflict. The highest value among the keys that still need one; absent if there is none.",
	}, []string{"namespace"}))}
}

// noteBlocked takes the record for which a reserve was refused.
func (m *metrics) noteBlocked(r *fsm.Record, now fsm.Moment) {
	if r == nil || !r.UncertainAt(now.Lease) {
		return
	}
	since := r.UncertainSince()
	if r.Effect != nil && r.Effect.Until <= now.Time { // until then a retry could settle it
		since = max(since, r.Effect.Until)
	}
	m.blocked.add(m.namespaces.label(r.Namespace), blockedKey{r.Namespace, r.Key, r.Token, max(0, now.Time.Sub(since))})
}

func (b *blocked) add(label string, key blockedKey) {
	b.mu.Lock()
	defer b.mu.Unlock()
	keys := slices.DeleteFunc(b.keys[label], func(k blockedKey) bool { return k.namespace == key.namespace && k.key == key.key })
	keys = append(keys, key)
	slices.SortFunc(keys, func(k, l blockedKey) int { return cmp.Compare(l.age, k.age) })
	b.keys[label] = keys[:min(len(keys), mostBlocked)]
}

// refreshBlocked forgets the keys that need no operator any more, and sets the gauge.
func (c *call) refreshBlocked() {
	b := c.srv.metrics.blocked
	for _, label := range b.labels() {
		keys := b.of(label)
		_, _, err := c.read(fsm.ReadOptions{}, func(m *fsm.Machine, now fsm.Moment) {
			keys = slices.DeleteFunc(keys, func(k blockedKey) bool { return k.needsOperator(m, now) })
		})
		if err != nil {
			return
		}
		b.publish(label, keys)
	}
}

func (k blockedKey) needsOperator(m *fsm.Machine, now fsm.Moment) bool {
	r, ok := m.Record(k.namespace, k.key)
	if !ok || r.Token != k.token || !r.UncertainAt(now.Lease) {
		return false
	}
	_, _, takeover := m.ViewStatus(r, now)
	return !takeover && !m.Redrivable(r, now)
}

func (b *blocked) labels() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Collect(maps.Keys(b.keys))
}

func (b *blocked) of(label string) []blockedKey {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.keys[label])
}

// publish sets the gauge of a label, without the keys that are over.
func (b *blocked) publish(label string, over []blockedKey) {
	b.mu.Lock()
	defer b.mu.Unlock()
	keys := slices.DeleteFunc(b.keys[label], func(k blockedKey) bool { return slices.Contains(over, k) })
	if len(keys) == 0 {
		delete(b.keys, label)
		b.gauge.DeleteLabelValues(label)
		return
	}
	b.keys[label] = keys
	b.gauge.WithLabelValues(label).Set(keys[0].age.Seconds())
}
