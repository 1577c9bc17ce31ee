package fsm

// Due counts the records that a sweep would remove now, up to MaxSweep. It is for the
// member "remaining", which former releases had in the answer of a sweep.
func (m *Machine) Due() (n int) {
	count := func(_, _ []byte) bool {
		n++
		return n < MaxSweep
	}
	for o, first := range m.store.firsts {
		if o.kind == kindRemoval && first <= m.now && n < MaxSweep {
			m.store.engine.Scan(Span{o.at(int64(first)), o.at(int64(m.now) + 1)}, count)
		}
	}
	m.lapsing(func(sp *namespaceState, first LeaseTime) bool {
		if o := (order{kindLapse, sp.ns.Name}); first <= m.lease && n < MaxSweep {
			m.store.engine.Scan(Span{o.at(int64(first)), o.at(int64(m.lease) + 1)}, count)
		}
		return true
	})
	return n
}
