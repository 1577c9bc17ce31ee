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

// blockingUncertainKeyTracker remembers the uncertain keys for which this node has refused a
// reserve, so that an alert can tell a key that somebody waits for from one that nobody has
// retried. A counter could not do that: its alert would clear between the retries of a webhook, and
// stay after the key is settled.
type blockingUncertainKeyTracker struct {
	gauge *prometheus.GaugeVec

	mu   sync.Mutex
	keys map[string][]blockingUncertainKey // by the label of their namespace; the greatest age first
}

type blockingUncertainKey struct {
	namespace, key string
	token          uint64
	age            time.Duration // for which it had been uncertain at the last refusal
}

// maxBlockingKeysPerLabel is how many keys are remembered for one label. Another key returns with
// its next retry.
const maxBlockingKeysPerLabel = 16

func newBlockingUncertainKeyTracker(reg *prometheus.Registry) *blockingUncertainKeyTracker {
	gauge := registerCollector(reg, prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "onced_blocking_uncertain_seconds",
		Help: "How long a key had needed an operator when this node refused a reserve for it, also as a conflict. " +
			"The highest value among the keys that still need one; absent if there is none.",
	}, []string{"namespace"}))
	return &blockingUncertainKeyTracker{keys: map[string][]blockingUncertainKey{}, gauge: gauge}
}

// trackBlockingUncertainKey remembers r, for which a reserve was refused, if it is uncertain.
func (m *metrics) trackBlockingUncertainKey(r *fsm.Record, now fsm.Moment) {
	if r == nil || !r.UncertainAt(now.Lease) {
		return
	}
	since := r.UncertainSince()
	if r.Effect != nil && r.Effect.Until <= now.Time { // until then a retry could settle it
		since = max(since, r.Effect.Until)
	}
	m.blockingKeys.add(m.namespaces.countCallAndGetLabel(r.Namespace),
		blockingUncertainKey{r.Namespace, r.Key, r.Token, max(0, now.Time.Sub(since))})
}

func (b *blockingUncertainKeyTracker) add(label string, key blockingUncertainKey) {
	b.mu.Lock()
	defer b.mu.Unlock()
	keys := slices.DeleteFunc(b.keys[label], func(k blockingUncertainKey) bool {
		return k.namespace == key.namespace && k.key == key.key
	})
	keys = append(keys, key)
	slices.SortFunc(keys, func(k, l blockingUncertainKey) int { return cmp.Compare(l.age, k.age) })
	b.keys[label] = keys[:min(len(keys), maxBlockingKeysPerLabel)]
}

// refreshBlockingKeysGauge forgets the keys that need no operator any more, and sets the gauge.
func (c *call) refreshBlockingKeysGauge() {
	b := c.srv.metrics.blockingKeys
	for _, label := range b.namespaceLabels() {
		keys := b.keysForLabel(label)
		_, _, err := c.readStateMachine(fsm.ReadOptions{}, func(m *fsm.Machine, now fsm.Moment) {
			keys = slices.DeleteFunc(keys, func(k blockingUncertainKey) bool { return k.needsOperator(m, now) })
		})
		if err != nil {
			return
		}
		b.updateGauge(label, keys)
	}
}

func (k blockingUncertainKey) needsOperator(m *fsm.Machine, now fsm.Moment) bool {
	r, ok := m.Record(k.namespace, k.key)
	if !ok || r.Token != k.token || !r.UncertainAt(now.Lease) {
		return false
	}
	_, _, takeover := m.ViewStatus(r, now)
	return !takeover && !m.Redrivable(r, now)
}

func (b *blockingUncertainKeyTracker) namespaceLabels() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Collect(maps.Keys(b.keys))
}

func (b *blockingUncertainKeyTracker) keysForLabel(label string) []blockingUncertainKey {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.keys[label])
}

// updateGauge sets the gauge of a label, after it has dropped the keys that no longer need an
// operator.
func (b *blockingUncertainKeyTracker) updateGauge(label string, unblocked []blockingUncertainKey) {
	b.mu.Lock()
	defer b.mu.Unlock()
	keys := slices.DeleteFunc(b.keys[label], func(k blockingUncertainKey) bool { return slices.Contains(unblocked, k) })
	if len(keys) == 0 {
		delete(b.keys, label)
		b.gauge.DeleteLabelValues(label)
		return
	}
	b.keys[label] = keys
	b.gauge.WithLabelValues(label).Set(keys[0].age.Seconds())
}
