package fsm

// Due counts the records that a sweep would remove now, up to MaxSweep. It is for the member
// "remaining", which former releases had in the response to a sweep.
func (m *Machine) Due() (n int) {
	count := func(_, _ []byte) bool {
		n++
		return n < MaxSweep
	}
	for o, first := range m.store.firstTimes {
		if o.kind == kindRemoval && first <= m.now && n < MaxSweep {
			m.store.engine.Scan(Span{o.keyAtTime(int64(first)), o.keyAtTime(int64(m.now) + 1)}, count)
		}
	}
	m.visitNamespacesWithLapsingClaims(func(nsc *namespaceWithCounts, first LeaseTime) bool {
		if o := (timeIndexID{kindLapse, nsc.ns.Name}); first <= m.lease && n < MaxSweep {
			m.store.engine.Scan(Span{o.keyAtTime(int64(first)), o.keyAtTime(int64(m.lease) + 1)}, count)
		}
		return true
	})
	return n
}
