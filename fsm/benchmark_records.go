package fsm

// Plant adds a settled record without a command, several times faster than a reserve and a
// commit. The next entry saves it. It is for benchmarks that need hundreds of millions of
// records in a state that no node uses yet.
//
// Its namespace must exist, its key must be new, and it must have no fingerprint and no
// encrypted response. Plant sets the size and the hash of its response, and does not keep r.
func (m *Machine) Plant(r *Record) {
	if r.HasResponse {
		r.ResponseSize, r.ResponseHash = int64(len(r.Response)), xxh64(r.Response)
	}
	x := stagedRecord{id: r.Namespace + "\x00" + r.Key, now: r, removal: newRemovalEntry(m.namespaces[r.Namespace].ns, r, m.hashRecord(r))}
	m.adjustStateHashAndCounts(m.namespaces[r.Namespace], &x.removal, 1)
	m.store.bufferRecordAndIndexChanges(&x, m.now)
}
