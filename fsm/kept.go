package fsm

// Under keepForever a sweep does not remove an outcome or a cancellation, but rewrites it once
// in a smaller form (docs/SEMANTICS.md, section 6). A kept record is in no index, so it costs
// later sweeps nothing, and no later policy can remove it.

// keeps reports whether a sweep under p would keep a record of this status.
func (p *Policy) keeps(s Status) bool { return p.KeepForever && mayBeKept(s) }

func mayBeKept(s Status) bool { return isSettled(s) || s == Cancelled }

// Keeps reports whether r is kept for ever, or will be under the present policy of ns.
func (ns *Namespace) Keeps(r *Record) bool { return r.Kept || ns.Policy.keeps(r.Status) }

// pastRetention reports whether a sweep at now would remove r, which is not pending.
func pastRetention(ns *Namespace, r *Record, now Time) bool {
	return now >= r.RetainedUntil && !ns.Keeps(r)
}

// keptForm returns what stays of r for ever: what rules still read, and what people search by.
// It must not depend on whether this node has already erased the response. It lacks
// RerunOnExpired, so no later policy lets the key run again.
func keptForm(r *Record) Record {
	kept := Record{
		Namespace: r.Namespace, Key: r.Key, Kept: true,
		Status: r.Status, ErrorCode: r.ErrorCode, OutcomeDigest: shortDigest(r.OutcomeDigest),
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
	return kept
}

// shortDigest returns the end of an outcome's digest. That is enough for a kept record, where
// the digest only decides how a repeated commit is answered, and nothing changes either way.
func shortDigest(digest string) string {
	const characters = 8
	return digest[max(0, len(digest)-characters):]
}

// hasOutcome reports whether digest is that of the outcome of r.
func (r *Record) hasOutcome(digest string) bool {
	if r.Kept {
		digest = shortDigest(digest)
	}
	return r.OutcomeDigest == digest
}

// keep rewrites a due record in its kept form. The caller must have taken its share from the
// counts, and removes its place in the removal index. prepared is the packed kept form from
// that place. It is empty if the record was written under another policy, which replicas
// need not agree on: the result is the same.
func (m *Machine) keep(sp *namespaceState, key string, prepared packed) {
	kept := new(Record)
	if len(prepared) > 0 {
		unpackInto(kept, prepared, sp.ns.Name, key)
	} else {
		*kept = keptForm(m.store.read(sp.ns.Name, key, false))
	}
	kept.Version++
	x := m.store.replaceBlind(kept)
	x.removal = removalOf(kept, m.hashRecord(kept))
	m.count(sp, &x.removal, 1)
}

// keptCount is where namespaceState.count has the number of kept records. No record has this
// status, so the stored counts have the same format with and without them.
const keptCount = 0

// spacesWithKept returns the names of the namespaces that have kept records.
func (m *Machine) spacesWithKept() (names []string) {
	for name, sp := range m.spaces {
		if sp.count[keptCount] > 0 {
			names = append(names, name)
		}
	}
	return names
}
