package fsm

import "github.com/onced/onced/idem"

// Under keepForever a sweep does not remove an outcome or a cancellation, but rewrites it once
// in a smaller form (docs/reference/semantics.md, section 6). A kept record is in no index, so it costs
// later sweeps nothing, and only a forget removes it.

// keepsStatusForever reports whether a sweep under p would keep a record of this status.
func (p *Policy) keepsStatusForever(s Status) bool { return p.KeepForever && canBeKeptForever(s) }

func canBeKeptForever(s Status) bool { return isCommittedOrFailed(s) || s == Cancelled }

// Keeps reports whether r is kept for ever, or will be under the present policy of ns.
func (ns *Namespace) Keeps(r *Record) bool { return r.Kept || ns.Policy.keepsStatusForever(r.Status) }

// isPastRetention reports whether a sweep would now remove r, which is not pending.
func (m *Machine) isPastRetention(ns *Namespace, r *Record) bool {
	return m.now >= ns.RetainedUntil(r, m.Level()) && !ns.Keeps(r)
}

// shrinkToKeepForever returns what stays of r for ever: what rules still read, and what people
// search by. It must not depend on whether this node has already erased the response. It lacks
// RerunOnExpired, so no later policy lets the key run again.
func shrinkToKeepForever(r *Record) Record {
	kept := Record{
		Namespace: r.Namespace, Key: r.Key, Kept: true,
		Status: r.Status, ErrorCode: r.ErrorCode, OutcomeDigest: digestSuffixKeptForever(r.OutcomeDigest),
		Operation: r.Operation, CorrelationID: r.CorrelationID,
		Token: r.Token, Attempt: r.Attempt, Version: r.Version,
		CreatedAt: r.CreatedAt, ClaimedAt: r.ClaimedAt, LeaseExpiresAt: r.LeaseExpiresAt,
		SettledAt: r.SettledAt, ExpiresAt: r.ExpiresAt, TTL: r.TTL,
		Replays: r.Replays, LastReplayedAt: r.LastReplayedAt,
		CallerEpoch: r.CallerEpoch, Fingerprint: r.Fingerprint,
	}
	if r.Status == Cancelled { // its last holder may still settle it
		kept.Effect = r.Effect
	}
	if r.Erased {
		kept.CorrelationID = ""
		if r.Operation != "" { // a record without one counts as imported
			kept.Operation = idem.RedactedOperation
		}
	}
	return kept
}

// digestSuffixKeptForever returns the end of an outcome's digest. That is enough for a kept record, where
// the digest only decides the response to a repeated commit, and nothing changes either way.
func digestSuffixKeptForever(digest string) string {
	const characters = 8
	return digest[max(0, len(digest)-characters):]
}

// hasOutcomeDigest reports whether digest is that of the outcome of r.
func (r *Record) hasOutcomeDigest(digest string) bool {
	if r.Kept {
		digest = digestSuffixKeptForever(digest)
	}
	return r.OutcomeDigest == digest
}

// keepRecordForever rewrites a due record in its kept form. The caller must have subtracted it
// from the counts, and removes its entry in the removal index. prepared is the packed kept form
// from that entry. It is empty if the record was written under another policy, which replicas
// need not agree on: the result is the same.
func (m *Machine) keepRecordForever(nsc *namespaceWithCounts, key string, prepared packedRecord) {
	kept := new(Record)
	if len(prepared) > 0 {
		unpackRecordInto(kept, prepared, nsc.ns.Name, key)
	} else {
		*kept = shrinkToKeepForever(m.store.readRecord(nsc.ns.Name, key, false))
	}
	kept.Version++
	m.uncountKeptBytesFromFirstRecord(nsc)
	x := m.store.replaceWithoutReading(kept)
	x.removal = newRemovalEntry(nsc.ns, kept, m.hashRecord(kept))
	m.adjustStateHashAndCounts(nsc, &x.removal, 1)
}

// keptCount is where namespaceWithCounts.count has the number of kept records. No record has this
// status, so the stored counts have the same format with and without them.
const keptCount = 0

// namespacesWithKeptForeverRecords returns the names of the namespaces that have kept records.
func (m *Machine) namespacesWithKeptForeverRecords() (names []string) {
	for name, nsc := range m.namespaces {
		if nsc.count[keptCount] > 0 {
			names = append(names, name)
		}
	}
	return names
}
