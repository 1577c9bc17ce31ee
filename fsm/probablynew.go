package fsm

import "sync/atomic"

// probablyNew has the hashes of ids that were read ahead lately, and not found. Until the machine
// has its filter, each search for a new key costs more than deciding it, and a leader would search
// four times. This saves the two searches that may be left out: that for a replay, and the entry's
// own reading ahead. The entry still asks the engine, so a wrong hash costs time and nothing else.
type probablyNew [1 << 13]atomic.Uint64

func (p *probablyNew) place(hash uint64) *atomic.Uint64 { return &p[hash%uint64(len(p))] }

func (p *probablyNew) add(id []byte) {
	hash := hashOf(id)
	p.place(hash).Store(hash)
}

func (p *probablyNew) has(id []byte) bool {
	hash := hashOf(id)
	return p.place(hash).Load() == hash
}

// isProbablyNew reports whether the engine need not be asked for a replay of this key.
func (s *store) isProbablyNew(namespace, key string) bool {
	if s.absent != nil {
		return false
	}
	var room [256 + 64]byte
	id := appendID(room[:0], namespace, key)
	if !s.unfound.has(id) {
		return false
	}
	_, made := s.recent.get(id)
	return !made
}
