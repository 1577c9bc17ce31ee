package fsm

import "strconv"

// keyForFingerprint returns the key that a fingerprint stands for now
// (docs/reference/semantics.md, section 9). That is the key of its latest claim, if that is
// pending, uncertain or was settled less than the window ago. So a retry in the
// next minute is still a duplicate. A release that keeps its effect counts like a
// settlement, so that the retry gets the same effect id. Otherwise it is the key with
// the present minute.
func (m *Machine) keyForFingerprint(nsc *namespaceWithCounts, text string) string {
	if key, ok := m.lookUpFingerprint(nsc.ns.Name, text); ok {
		if r := m.getRecordCopy(nsc, key); r != nil {
			if r.Status == Pending ||
				(r.Settled() || m.keepsEffectIDAfterRelease(r)) &&
					m.now < r.SettledAt.Add(nsc.ns.Policy.FingerprintWindow) {
				return key
			}
		}
	}
	return fingerprintKeyForMinute(text, m.now)
}

func fingerprintKeyForMinute(text string, now Time) string {
	return text + ":" + strconv.FormatInt(int64(now/minute), 10)
}

// lookUpFingerprint returns the key that a fingerprint points to.
func (m *Machine) lookUpFingerprint(ns, text string) (key string, ok bool) {
	id := appendRecordID([]byte{kindFingerprint}, ns, text)
	if key, ok = m.fingerprintKeys[string(id)]; ok {
		return key, key != ""
	}
	b, ok := m.store.engine.Get(id, nil)
	return string(b), ok
}

// linkFingerprintToRecord makes r the latest claim of its fingerprint.
func (m *Machine) linkFingerprintToRecord(r *Record) {
	m.setFingerprintKey(r.Namespace, r.Fingerprint, r.Key)
}

// unlinkFingerprint removes the pointer to r. If the fingerprint already points to a
// later claim, it stays.
func (m *Machine) unlinkFingerprint(r *Record) {
	if key, ok := m.lookUpFingerprint(r.Namespace, r.Fingerprint); ok && key == r.Key {
		m.setFingerprintKey(r.Namespace, r.Fingerprint, "")
	}
}

// setFingerprintKey makes a fingerprint point to key, or removes its pointer if key
// is empty.
func (m *Machine) setFingerprintKey(ns, text, key string) {
	if old, ok := m.lookUpFingerprint(ns, text); ok {
		m.addFingerprintToStateHash(m.namespaces[ns], text, old, -1)
	}
	id := appendRecordID([]byte{kindFingerprint}, ns, text)
	m.fingerprintKeys[string(id)] = key
	if key == "" {
		m.store.bufferEngineChange(id, nil)
		return
	}
	m.store.bufferEngineChange(id, []byte(key))
	m.addFingerprintToStateHash(m.namespaces[ns], text, key, 1)
}

// addFingerprintToStateHash adds the pointer's hash n times; n is 1 or -1.
func (m *Machine) addFingerprintToStateHash(nsc *namespaceWithCounts, text, key string, n int64) {
	hash := uint64(n) * m.hashFingerprint(nsc.ns.Name, text, key)
	m.sum += hash
	nsc.sum += hash
}

func (m *Machine) hashFingerprint(ns, text, key string) uint64 {
	m.scratch = appendFingerprintHashInput(m.scratch[:0], ns, text, key)
	return xxh64(m.scratch)
}
