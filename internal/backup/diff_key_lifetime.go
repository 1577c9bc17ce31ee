package backup

import (
	"math"
	"time"

	"github.com/onced/onced/fsm"
)

const forever = fsm.Time(math.MaxInt64)

// keyLifetime says for how long a record keeps its key from running. It is zero if there is no record.
type keyLifetime struct {
	status         fsm.Status
	now            fsm.Time // of the record's state
	until          fsm.Time // for a pending record: if it were settled now
	ttl, retention time.Duration
	reruns         bool // the key may run again after the ttl
	kept           bool // for ever, once it has an outcome
}

func keyLifetimeOf(m *fsm.Machine, r *fsm.Record) keyLifetime {
	return lifetimeRulesOf(m, r.Namespace).lifetimeOf(r, m.Now())
}

// namespacePolicyOrDefault returns the policy of a namespace, or the one that it gets if it is created without flags.
func namespacePolicyOrDefault(m *fsm.Machine, namespace string) fsm.Policy {
	if ns, found := m.Namespace(namespace); found {
		return ns.Policy
	}
	policy, _ := fsm.Preset("strict")
	policy.KeepForever = m.Level() >= fsm.KeepByDefaultLevel
	return policy
}

// lifetimeRules are what decides, beside a record itself, how long it stays.
type lifetimeRules struct {
	ns    *fsm.Namespace
	level uint32
}

func lifetimeRulesOf(m *fsm.Machine, namespace string) lifetimeRules {
	ns, found := m.Namespace(namespace)
	if !found {
		ns = &fsm.Namespace{Policy: namespacePolicyOrDefault(m, namespace)}
	}
	return lifetimeRules{ns, m.Level()}
}

// retentionOf returns how long r stays after its ttl, under the present policy. For a pending or a released
// record, that is the retention of an outcome that it gets now.
func (rules lifetimeRules) retentionOf(r *fsm.Record, now fsm.Time) time.Duration {
	if r.Status == fsm.Pending || r.Status == fsm.Released {
		r = &fsm.Record{
			Status: fsm.Committed, CreatedAt: r.CreatedAt, SettledAt: now,
			ExpiresAt: now.Add(r.TTL), RetainedUntil: now.Add(r.TTL + r.Retention),
		}
	}
	return max(0, rules.ns.RetainedUntil(r, rules.level).Sub(r.ExpiresAt))
}

func (rules lifetimeRules) lifetimeOf(r *fsm.Record, now fsm.Time) keyLifetime {
	policy := &rules.ns.Policy
	l := keyLifetime{
		status: r.Status, now: now, ttl: r.TTL, retention: rules.retentionOf(r, now),
		reruns: r.RerunOnExpired && policy.RerunOnExpired, kept: r.Kept || policy.KeepForever,
	}
	switch r.Status {
	case fsm.Pending:
		l.until = l.expiryIfSettledAt(now)
	case fsm.Cancelled: // it has the policy of the cancellation, and is refused for as long as it is stored
		l.ttl = r.ExpiresAt.Sub(r.SettledAt)
		l.reruns = l.reruns && l.retention == 0
		l.until = l.expiryIfSettledAt(r.SettledAt)
	case fsm.Committed, fsm.Failed:
		l.until = l.expiryIfSettledAt(r.SettledAt)
	}
	return l
}

func (l keyLifetime) expiryIfSettledAt(t fsm.Time) fsm.Time {
	switch {
	case l.kept:
		return forever
	case l.reruns:
		return t.Add(l.ttl)
	}
	return t.Add(l.ttl + l.retention)
}

// ShortLifetimes counts the keys of a namespace that the newer state would have refused for longer
// than the baseline's cluster does after the import.
type ShortLifetimes struct {
	Keys    int64
	Example string
	// WithOwnTTL is how many of them have a record in the baseline that ends too early, and that no
	// retention of the namespace can extend far enough. Only KeepForever helps.
	WithOwnTTL int64
	// Policy is that of the baseline's namespace. Needed is the same, raised for these keys.
	Policy, Needed fsm.Policy

	namespace string
	now       fsm.Time // of the baseline
	extends   bool     // a longer retention covers the baseline's records
}

// WatchLifetimes returns the ShortLifetimes of a namespace, which the comparison fills in.
func (b *Baseline) WatchLifetimes(namespace string) *ShortLifetimes {
	m := b.reader.Machine()
	policy := namespacePolicyOrDefault(m, namespace)
	b.lifetimes = &ShortLifetimes{Policy: policy, Needed: policy, namespace: namespace, now: m.Now()}
	b.lifetimes.extends = m.Level() >= fsm.KeepByDefaultLevel
	return b.lifetimes
}

func (s *ShortLifetimes) watchesNamespace(namespace string) bool {
	return s != nil && s.namespace == namespace
}

// countIfTooShort counts a key if it would be forgotten too early. It follows the rules of an import in package fsm.
func (s *ShortLifetimes) countIfTooShort(key string, before, newer keyLifetime, imported bool) {
	now := max(s.now, newer.now) // the import is later than both states
	hasOutcome := before.status == fsm.Committed || before.status == fsm.Failed
	after := before
	hasOwnTTL := true
	switch {
	case !imported && before.status == fsm.Pending: // it is refused until somebody settles it
		return
	case !imported, hasOutcome && before.until > now:
	case before.status == 0, hasOutcome: // the import makes a new record
		after = keyLifetime{
			ttl:       s.Policy.TTL,
			retention: s.Policy.Retention,
			reruns:    s.Policy.RerunOnExpired,
			kept:      s.Policy.KeepForever,
		}
		after.until = after.expiryIfSettledAt(now)
		hasOwnTTL = false
	default: // the import settles the record that is there
		after.until = after.expiryIfSettledAt(now)
	}
	if newer.until <= max(after.until, now) {
		return
	}

	if s.Keys++; s.Keys == 1 {
		s.Example = key
	}
	s.Needed.RerunOnExpired = s.Needed.RerunOnExpired && newer.reruns && !newer.kept
	switch {
	case newer.kept:
		s.Needed.KeepForever = true
	case !hasOwnTTL:
		s.Needed.TTL = max(s.Needed.TTL, newer.ttl)
		s.Needed.Retention = max(s.Needed.Retention, min(newer.retention, fsm.MaxTTL))
		s.Needed.KeepForever = s.Needed.KeepForever || newer.retention > fsm.MaxTTL
	default:
		s.extendStoredRecord(after, newer.until)
	}
}

// extendStoredRecord raises the needed policy so that a record of the baseline refuses its key until then.
func (s *ShortLifetimes) extendStoredRecord(stored keyLifetime, until fsm.Time) {
	endOfTTL := stored.until
	if !stored.reruns {
		endOfTTL = stored.until.Add(-stored.retention)
	}
	switch retention := until.Sub(endOfTTL); {
	case retention <= stored.retention:
	case s.extends && retention <= fsm.MaxTTL:
		s.Needed.Retention = max(s.Needed.Retention, (retention + time.Hour - 1).Truncate(time.Hour))
	default:
		s.WithOwnTTL++
		return
	}
	s.Needed.RerunOnExpired = false
}
