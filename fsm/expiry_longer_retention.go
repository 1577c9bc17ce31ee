package fsm

// From KeepByDefaultLevel on, an outcome or a cancellation stays for the longer of its own retention and that
// of its namespace. A change of the policy touches no record: a sweep extends each when it comes due.

// RetainedUntil returns when a sweep at that feature level removes or keeps r, under the present policy of
// ns. It is 0 while r is pending, and once it is kept.
func (ns *Namespace) RetainedUntil(r *Record, level uint32) Time {
	if level < KeepByDefaultLevel || r.Kept || !canBeKeptForever(r.Status) {
		return r.RetainedUntil
	}
	return ns.endOfLongerRetention(r)
}

// endOfLongerRetention returns the later of the ends of the retention of r and of ns. A higher ttl extends
// only the records from before that change, because a later one may have asked for its short ttl.
func (ns *Namespace) endOfLongerRetention(r *Record) Time {
	expires := r.ExpiresAt
	if r.CreatedAt <= ns.ttlRaisedAt {
		expires = max(expires, r.SettledAt.Add(ns.Policy.TTL))
	}
	return max(r.RetainedUntil, expires.Add(ns.Policy.Retention))
}

// mayBeRetainedAt reports whether the record of a due entry in the removal index must be read, to see if ns
// retains it at now.
func (ns *Namespace) mayBeRetainedAt(x *removalIndexEntry, now Time) bool {
	until := x.expires.Add(ns.Policy.Retention)
	if x.created <= ns.ttlRaisedAt {
		until = until.Add(ns.Policy.TTL)
	}
	return canBeKeptForever(x.status) && now < until
}

// extendRetention gives a due record the retention of its namespace, and reports whether that lets it stay.
func (m *Machine) extendRetention(nsc *namespaceWithCounts, key []byte, x *removalIndexEntry) bool {
	if m.Level() < KeepByDefaultLevel || !nsc.ns.mayBeRetainedAt(x, m.now) {
		return false
	}
	until := nsc.ns.endOfLongerRetention(m.store.readRecord(nsc.ns.Name, string(key), false))
	if until <= m.now {
		return false
	}
	r := m.getRecordCopy(nsc, string(key))
	m.subtractFromHashAndCounts(nsc, r)
	r.Version++
	r.RetainedUntil = until
	m.putRecord(nsc, r)
	return true
}
