package fsm

import "strconv"

// fingerprintKey returns the key that a fingerprint stands for now
// (docs/SEMANTICS.md, section 9). That is the key of its latest claim, if that is
// pending, uncertain or was settled less than the window ago. So a retry in the
// next minute is still a duplicate. A release that keeps its effect counts like a
// settlement, so that the retry gets the same effect id. Otherwise it is the key with
// the present minute.
func (m *Machine) fingerprintKey(sp *namespaceState, text string) string {
	if key, ok := m.latestClaim(sp.ns.Name, text); ok {
		if r := m.get(sp, key); r != nil {
			if r.Status == Pending || (r.Settled() || m.keepsEffect(r)) && m.now < r.SettledAt.Add(sp.ns.Policy.FingerprintWindow) {
				return key
			}
		}
	}
	return keyOfMinute(text, m.now)
}

func keyOfMinute(text string, now Time) string {
	return text + ":" + strconv.FormatInt(int64(now/minute), 10)
}

// latestClaim returns the key that a fingerprint points to.
func (m *Machine) latestClaim(ns, text string) (key string, ok bool) {
	id := appendID([]byte{kindFingerprint}, ns, text)
	if key, ok = m.pointers[string(id)]; ok {
		return key, key != ""
	}
	b, ok := m.store.engine.Get(id, nil)
	return string(b), ok
}

// pointFingerprint makes r the latest claim of its fingerprint.
func (m *Machine) pointFingerprint(r *Record) { m.moveFingerprint(r.Namespace, r.Fingerprint, r.Key) }

// dropFingerprint removes the pointer to r. If the fingerprint already points to a
// later claim, it stays.
func (m *Machine) dropFingerprint(r *Record) {
	if key, ok := m.latestClaim(r.Namespace, r.Fingerprint); ok && key == r.Key {
		m.moveFingerprint(r.Namespace, r.Fingerprint, "")
	}
}

// moveFingerprint makes a fingerprint point to key, or removes its pointer if key
// is empty.
func (m *Machine) moveFingerprint(ns, text, key string) {
	if old, ok := m.latestClaim(ns, text); ok {
		m.countFingerprint(m.spaces[ns], text, old, -1)
	}
	id := appendID([]byte{kindFingerprint}, ns, text)
	m.pointers[string(id)] = key
	if key == "" {
		m.store.set(id, nil)
		return
	}
	m.store.set(id, []byte(key))
	m.countFingerprint(m.spaces[ns], text, key, 1)
}

// countFingerprint adds the pointer's hash n times; n is 1 or -1.
func (m *Machine) countFingerprint(sp *namespaceState, text, key string, n int64) {
	hash := uint64(n) * m.hashFingerprint(sp.ns.Name, text, key)
	m.sum += hash
	sp.sum += hash
}

func (m *Machine) hashFingerprint(ns, text, key string) uint64 {
	m.scratch = appendFingerprint(m.scratch[:0], ns, text, key)
	return hashOf(m.scratch)
}
