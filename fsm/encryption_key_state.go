package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// Nodes encrypt a response before it enters the log (docs/security/encryption.md). The machine sees
// only its bytes, the id of its key and its length in clear. It knows which key is current,
// and for how long each key is needed.

// EncryptionLevel is the feature level that encryption needs.
const EncryptionLevel = 5

// KeyedDigestLevel is the feature level from which nodes key the digest of an outcome whose
// response they encrypt. The machine compares digests as bytes in either form.
const KeyedDigestLevel = 6

// EncryptionKey is a key that is current, or has encrypted a response.
type EncryptionKey struct {
	ID          uint64
	NeededUntil Time // the latest end of the ttl of its responses; 0: it has none
}

// encryptionKeyState is empty until the first key becomes current.
type encryptionKeyState struct {
	current uint64
	keys    []EncryptionKey // by id
	changed bool            // by the present entry
}

// CurrentEncryptionKey returns the id of the key for new responses; 0: encryption is off.
func (m *Machine) CurrentEncryptionKey() uint64 { return m.encryption.current }

// EncryptionKeys returns the current key, and those that a response still needs at now.
func (m *Machine) EncryptionKeys(now Time) []EncryptionKey {
	return slices.DeleteFunc(slices.Clone(m.encryption.keys), func(k EncryptionKey) bool {
		return k.ID != m.encryption.current && k.NeededUntil <= now
	})
}

// activateEncryptionKey makes a key current. No command turns encryption off again.
func (m *Machine) activateEncryptionKey(c *Command) Result {
	e := &m.encryption
	switch c.EncryptionKey {
	case 0:
		return refuse(idem.CodeInvalidRequest, "key: is empty")
	case e.current:
		return Result{Outcome: OutcomeDone}
	}
	detail := fmt.Sprintf("turned on with key %016x", c.EncryptionKey)
	if e.current != 0 {
		detail = fmt.Sprintf("rotated from key %016x to %016x", e.current, c.EncryptionKey)
	}
	if c.Force {
		detail += ", forced"
	}
	e.current, e.changed = c.EncryptionKey, true
	e.keys = m.EncryptionKeys(m.now)
	e.markKeyNeededUntil(c.EncryptionKey, 0)
	m.addAuditEntry(c, "encryption", detail)
	return Result{Outcome: OutcomeDone, Changed: true}
}

// markKeyNeededUntil records that a key is needed at least until the given time.
func (e *encryptionKeyState) markKeyNeededUntil(id uint64, until Time) {
	i, known := slices.BinarySearchFunc(e.keys, id, func(k EncryptionKey, id uint64) int { return cmp.Compare(k.ID, id) })
	switch {
	case !known:
		e.keys, e.changed = slices.Insert(e.keys, i, EncryptionKey{id, until}), true
	case until > e.keys[i].NeededUntil:
		e.keys[i].NeededUntil, e.changed = until, true
	}
}

// plaintextResponseSize returns the length of the response of c as its caller sent it.
func plaintextResponseSize(c *Command) int64 {
	if c.EncryptionKey != 0 {
		return c.ClearSize
	}
	return int64(len(c.Response))
}

// usesStaleEncryptionKey reports whether c has a response that is not under the current key. While
// encryption is on, that includes clear text.
func (m *Machine) usesStaleEncryptionKey(c *Command) bool {
	current := m.encryption.current
	if len(c.Response) > 0 && c.EncryptionKey != current {
		return true
	}
	return slices.ContainsFunc(c.Settlements, func(s *fsmpb.Settlement) bool {
		return len(s.GetResponse()) > 0 && s.EncryptionKey != current
	})
}

// hasDigestWithoutHMAC reports whether c has a plain digest of a response, although encryption
// requires a keyed one.
func (m *Machine) hasDigestWithoutHMAC(c *Command) bool {
	if m.encryption.current == 0 || m.Level() < KeyedDigestLevel {
		return false
	}
	if c.HasResponse && strings.HasPrefix(c.OutcomeDigest, sha256Scheme) {
		return true
	}
	return slices.ContainsFunc(c.Settlements, func(s *fsmpb.Settlement) bool {
		return s.GetHasResponse() && strings.HasPrefix(s.OutcomeDigest, sha256Scheme)
	})
}

// commandUsesEncryption reports whether c has an operation or a field of encryption.
func commandUsesEncryption(c *Command) bool {
	return c.Op == fsmpb.Op_OP_ENCRYPTION_KEY || c.EncryptionKey != 0 || c.ClearSize != 0 || c.LacksEncryptionKey ||
		slices.ContainsFunc(c.Settlements, func(s *fsmpb.Settlement) bool {
			return s.GetEncryptionKey() != 0 || s.GetClearSize() != 0
		})
}

// refuseMissingEncryptionKey refuses a claim through a node that could not encrypt its response.
func refuseMissingEncryptionKey() Result {
	return refuse(idem.CodeUnavailable, "this node lacks the current encryption key, so it grants no claim: ask another node")
}

// toProto returns e as it is stored in an engine and in a snapshot, or nil if it is empty.
func (e *encryptionKeyState) toProto() *fsmpb.Encryption {
	if len(e.keys) == 0 {
		return nil
	}
	p := &fsmpb.Encryption{CurrentKey: e.current}
	for _, k := range e.keys {
		p.Keys = append(p.Keys, &fsmpb.EncryptionKey{Id: k.ID, NeededUntilUs: int64(k.NeededUntil)})
	}
	return p
}

// loadFromProto takes the state from what toProto returned.
func (e *encryptionKeyState) loadFromProto(p *fsmpb.Encryption) error {
	if p == nil {
		return nil
	}
	if hasUnknownFields(p) || slices.ContainsFunc(p.Keys, func(k *fsmpb.EncryptionKey) bool { return hasUnknownFields(k) }) {
		return fmt.Errorf("%w: %w", ErrUnknownFormat, damagedSnapshotError("a field is unknown"))
	}
	e.current = p.CurrentKey
	for _, k := range p.Keys {
		e.markKeyNeededUntil(k.Id, Time(k.NeededUntilUs))
	}
	return nil
}

func (m *Machine) loadEncryptionKeyState(_, value []byte) error {
	p := new(fsmpb.Encryption)
	if err := unmarshalProtoStrictly(value, p); err != nil {
		return err
	}
	return m.encryption.loadFromProto(p)
}

// save buffers the state for the engine, if the entry has changed it.
func (e *encryptionKeyState) save(s *recordStore) {
	if e.changed {
		s.bufferEngineChange([]byte{kindEncryption}, mustMarshal(e.toProto()))
		e.changed = false
	}
}

// appendHashInput appends the share of e in the state hash: nothing while it is empty.
func (e *encryptionKeyState) appendHashInput(b []byte) []byte {
	if e.current == 0 && len(e.keys) == 0 {
		return b
	}
	b = appendUint(append(b, 'E'), e.current)
	for _, k := range e.keys {
		b = appendTime(appendUint(b, k.ID), k.NeededUntil)
	}
	return b
}
