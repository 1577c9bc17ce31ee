package fsm

// From KeepByDefaultLevel on, kept records count towards no quota. The counts have their number, but at
// lower levels their bytes went into one sum with all others. So sweeps go through such a namespace once, and
// take them out. Namespace.keptFreeBelow says how far they have come, so the sum always follows from
// the hashed state.

// afterAllKeys is higher than every key, because it is not UTF-8.
const afterAllKeys = "\xff"

// countedBytes returns what r counts towards the maxBytes of ns.
func (ns *Namespace) countedBytes(r *Record) int64 {
	if r.Kept && r.Key < ns.keptFreeBelow {
		return 0
	}
	return Size(r)
}

// countedRecords returns how many records of a namespace count towards its maxRecords.
func (m *Machine) countedRecords(nsc *namespaceWithCounts) int64 {
	if m.Level() < KeepByDefaultLevel {
		return nsc.records
	}
	return nsc.records - nsc.count[keptCount]
}

// hasKeptBytesToUncount reports whether sweeps still have to go through the namespace.
func (m *Machine) hasKeptBytesToUncount(nsc *namespaceWithCounts) bool {
	return m.Level() >= KeepByDefaultLevel && nsc.count[keptCount] > 0 && nsc.ns.keptFreeBelow != afterAllKeys
}

// uncountKeptBytesFromFirstRecord spares the sweeps a namespace whose first record is about to be kept.
func (m *Machine) uncountKeptBytesFromFirstRecord(nsc *namespaceWithCounts) {
	if m.Level() >= KeepByDefaultLevel && nsc.count[keptCount] == 0 && nsc.ns.keptFreeBelow != afterAllKeys {
		m.setKeptFreeBelow(nsc, afterAllKeys)
	}
}

// firstNamespaceWithKeptBytesToUncount returns the first by name, or nil.
func (m *Machine) firstNamespaceWithKeptBytesToUncount() (first *namespaceWithCounts) {
	for name, nsc := range m.namespaces {
		if m.hasKeptBytesToUncount(nsc) && (first == nil || name < first.ns.Name) {
			first = nsc
		}
	}
	return first
}

// uncountKeptBytes is the part of a sweep that reads up to left records of one such namespace.
func (m *Machine) uncountKeptBytes(left int, res *Result) {
	nsc := m.firstNamespaceWithKeptBytesToUncount()
	if nsc != nil && left > 0 {
		next, more := m.store.visitRecordsFrom(nsc.ns.Name, nsc.ns.keptFreeBelow, left, func(r *Record) {
			res.Revised++
			if r.Kept {
				nsc.bytes -= Size(r)
			}
		})
		if !more {
			next = afterAllKeys
		}
		m.setKeptFreeBelow(nsc, next)
		m.markCountsDirty(nsc)
		nsc = m.firstNamespaceWithKeptBytesToUncount()
	}
	res.More = res.More || nsc != nil
}

func (m *Machine) setKeptFreeBelow(nsc *namespaceWithCounts, key string) {
	ns := *nsc.ns
	ns.keptFreeBelow = key
	m.putNamespace(&ns)
}
