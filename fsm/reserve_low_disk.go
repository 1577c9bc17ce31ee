package fsm

import (
	"slices"

	"github.com/onced/onced/fsm/fsmpb"
)

// NeedsRoom reports whether c would begin something new at now: a claim of a key that
// nobody holds, or an import. A leader whose disks run short does not propose those. It
// decides nothing, and errs towards true.
func (m *Machine) NeedsRoom(c *Command, now Time) bool {
	nsc, _ := m.findLiveNamespace(c.Namespace)
	if nsc == nil || c.Op != fsmpb.Op_OP_RESERVE {
		return nsc != nil && c.Op == fsmpb.Op_OP_SETTLE
	}
	stands := func(key string) bool {
		if c.Fingerprint != "" {
			key, _ = m.lookUpFingerprint(c.Namespace, key)
		}
		switch r := m.store.readRecord(c.Namespace, key, false); {
		case r == nil || r.Status == Released:
			return false
		case c.Fingerprint != "" && r.Settled():
			return now < r.SettledAt.Add(nsc.ns.Policy.FingerprintWindow) || now/minute == r.CreatedAt/minute
		default:
			return !isTTLOver(r, now) || !canRerunAfterTTL(r, nsc.ns)
		}
	}
	return !stands(c.Key+c.Fingerprint) && !slices.ContainsFunc(c.FormerKeys, stands)
}

// RecordCount returns the number of records in all namespaces.
func (m *Machine) RecordCount() (n int64) {
	for _, nsc := range m.namespaces {
		n += nsc.records
	}
	return n
}
