package fsm

import (
	"cmp"
	"slices"
)

// SkipGenerations makes the next FenceRestore reach at least the clock's Unix seconds.
// A backup does not know of later restores, so counting alone would repeat their numbers.
func (m *Machine) SkipGenerations(clock Time) {
	m.generation = max(m.generation, uint64(max(0, clock.Std().Unix()-1)))
}

// RemovedBy counts the settled records whose retention ends after the machine's time,
// and no later than at.
func (m *Machine) RemovedBy(at Time) (records int64) {
	m.names.Scan(func(ns *Namespace) bool {
		m.store.engine.Scan(order{kindRemoval, ns.Name}.span(), func(place, _ []byte) bool {
			_, due, _ := splitTimed(place)
			if m.now < Time(due) && Time(due) <= at {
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
	m.names.Scan(func(ns *Namespace) bool {
		if ns.Held() && !ns.Retired {
			held = append(held, ns)
		}
		return true
	})
	slices.SortStableFunc(held, func(a, b *Namespace) int { return cmp.Compare(m.spaces[b.Name].records, m.spaces[a.Name].records) })
	return held
}
