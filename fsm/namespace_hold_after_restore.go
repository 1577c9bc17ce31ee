package fsm

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/onced/onced/idem"
)

// The reason of a hold after a restore is this prefix, the time of the last known decision, and
// this suffix.
const (
	restoreReasonPrefix = "restored, and what was decided after "
	restoreReasonSuffix = " is not known"
)

// holdAfterRestore holds a namespace whose decisions are known up to a time. If it is still
// held, what it lacked before is still missing: it keeps the start and the reason of that hold.
// An earlier start lets no key in, because mayHaveRunBeforeHold goes by the restore too.
func (ns *Namespace) holdAfterRestore(now Time, known string) {
	before := *ns
	reason := restoreReasonPrefix + known + restoreReasonSuffix
	if _, restored := before.UnknownAfter(); restored {
		reason = before.HoldReason
	} else if before.Held() {
		reason += "; it was held before: " + cmp.Or(before.HoldReason, "no reason was given")
	}
	ns.startHold(now, reason)
	ns.HeldSince = cmp.Or(before.HeldSince, ns.HeldSince)
}

// HoldFrom makes the holds of a restore name an earlier time, because another cluster has decided
// since then. Like FenceRestore, which comes first, it is for a state that no node has started on.
func (m *Machine) HoldFrom(forked time.Time) {
	m.sortedNamespaces.Copy().Scan(func(ns *Namespace) bool {
		if after, restored := ns.UnknownAfter(); restored && forked.Before(after) {
			n := *ns
			_, rest, _ := strings.Cut(n.HoldReason, restoreReasonSuffix)
			n.HoldReason = restoreReasonPrefix + idem.Timestamp(forked) + restoreReasonSuffix + rest
			m.putNamespace(&n)
		}
		return true
	})
	m.commitChangesToEngine()
}

// UnknownAfter returns the time of the last known decision, if a restore holds ns.
func (ns *Namespace) UnknownAfter() (time.Time, bool) {
	rest, restored := strings.CutPrefix(ns.HoldReason, restoreReasonPrefix)
	known, _, _ := strings.Cut(rest, restoreReasonSuffix)
	at, err := time.Parse(time.RFC3339, known)
	return at, restored && err == nil
}

// EachRecord calls visit with every record, without its response, until visit returns false.
// They come in the order of their namespaces.
func (m *Machine) EachRecord(visit func(*Record) bool) {
	m.store.engine.Scan(prefixSpan([]byte{kindRecord}), func(id, value []byte) bool {
		ns, key := splitRecordID(id[1:])
		return visit(unpackRecord(value, ns, string(key)))
	})
}

// SkipGenerations makes the next FenceRestore reach at least the clock's Unix seconds.
// A backup does not know of later restores, so counting alone would repeat their numbers.
func (m *Machine) SkipGenerations(clock Time) {
	m.generation = max(m.generation, uint64(max(0, clock.Std().Unix()-1)))
}

// RemovedBy counts the settled records whose retention ends after the machine's time,
// and no later than at, unless their namespace keeps them.
func (m *Machine) RemovedBy(at Time) (records int64) {
	m.sortedNamespaces.Scan(func(ns *Namespace) bool {
		m.store.engine.Scan(timeIndexID{kindRemoval, ns.Name}.span(), func(indexKey, value []byte) bool {
			_, due, key := splitTimeIndexKey(indexKey)
			x, until := decodeRemovalEntry(value), Time(due)
			if ns.mayBeRetainedAt(&x, until) {
				until = ns.RetainedUntil(m.store.readRecord(ns.Name, string(key), false), m.Level())
			}
			if m.now < until && until <= at && !ns.Policy.keepsStatusForever(x.status) {
				records++
			}
			return Time(due) <= at
		})
		return true
	})
	return records
}

// HeldNamespaces returns the live namespaces that are held. The one with most records
// comes first, because printed commands name it; then they go by name.
func (m *Machine) HeldNamespaces() (held []*Namespace) {
	m.sortedNamespaces.Scan(func(ns *Namespace) bool {
		if ns.Held() && !ns.Retired {
			held = append(held, ns)
		}
		return true
	})
	slices.SortStableFunc(held, func(a, b *Namespace) int {
		return cmp.Compare(m.namespaces[b.Name].records, m.namespaces[a.Name].records)
	})
	return held
}
