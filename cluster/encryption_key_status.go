package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/onced/onced/cluster/internal/keychoice"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/encryption"
	"github.com/onced/onced/internal/sleep"
)

// Responses are encrypted and decrypted in package httpapi. This file has what a node reports to others
// about its keys, and what it does without the current one (docs/security/encryption.md).

// readyCheckEncryptionKey is the check that fails while this node lacks the current key.
const readyCheckEncryptionKey = "encryptionKey"

const watchKeysEvery = 500 * time.Millisecond

// lacksCurrentEncryptionKey reports whether encryption is on, and this node cannot encrypt.
func (n *Node) lacksCurrentEncryptionKey() bool {
	current := encryption.ID(n.fsm.EncryptionKey())
	return current != 0 && !n.cfg.Keyring.Has(current)
}

// encryptionReadinessChecks returns the checks of readiness that encryption adds.
func (n *Node) encryptionReadinessChecks() []idem.Check {
	current := encryption.ID(n.fsm.EncryptionKey())
	switch {
	case current == 0:
		return nil
	case n.cfg.Keyring.Has(current):
		return []idem.Check{{Name: readyCheckEncryptionKey, OK: true}}
	}
	return []idem.Check{{
		Name: readyCheckEncryptionKey,
		Detail: "this node lacks the current encryption key " + current.String() + ": " +
			n.missingEncryptionKeyAdvice(),
	}}
}

// flagReservesIfEncryptionKeyMissing keeps the log from granting keys through a node that could not record
// their responses. The node must not refuse reserves itself: a caller that fails open would
// run a duplicate, and only the log knows for certain which calls are duplicates.
func (n *Node) flagReservesIfEncryptionKeyMissing(cmds []*fsm.Command) {
	if !n.lacksCurrentEncryptionKey() {
		return
	}
	for _, c := range cmds {
		c.LacksEncryptionKey = c.Op == fsmpb.Op_OP_RESERVE
	}
}

// watchEncryptionKeys posts which keys are needed, and keeps the warnings up to date.
func (n *Node) watchEncryptionKeys(ctx context.Context) {
	for lacked := false; !sleep.UntilBoundary(ctx, watchKeysEvery); {
		_, needed := n.neededEncryptionKeys()
		n.facts.keysNeeded.Set(needed)
		n.updateEncryptionWarnings()
		lacks := n.lacksCurrentEncryptionKey()
		switch {
		case lacks && !lacked:
			n.log.Error("this node lacks the current encryption key, so it grants no claim and records no response",
				"key_id", encryption.ID(n.fsm.EncryptionKey()).String())
		case lacked && !lacks:
			n.log.Info("this node has the current encryption key again")
		}
		lacked = lacks
	}
}

// neededEncryptionKeys returns the current key, and all keys that are current or needed.
func (n *Node) neededEncryptionKeys() (current encryption.ID, needed []fsm.EncryptionKey) {
	n.fsm.Read(func(m *fsm.Machine) {
		current, needed = encryption.ID(m.CurrentEncryptionKey()), m.EncryptionKeys(n.clock.EstimateNow(m.Now()))
	})
	return current, needed
}

// addEncryptionKeysToPong adds this node's keys to a pong. It does not wait for the state, which may hang.
func (n *Node) addEncryptionKeysToPong(p *peerpb.Pong) {
	n.updateEncryptionWarnings() // so that a status right after a change has no old warning
	p.LacksEncryptionKey = n.lacksCurrentEncryptionKey()
	for _, id := range n.cfg.Keyring.InFile() {
		p.EncryptionKeys = append(p.EncryptionKeys, uint64(id))
	}
}

func (n *Node) updateEncryptionWarnings() {
	if n.cfg.Keyring != nil || n.fsm.EncryptionKey() != 0 {
		n.SetWarnings("encryption", n.encryptionWarnings()...)
	}
}

func (n *Node) encryptionWarnings() (warnings []idem.Warning) {
	ring := n.cfg.Keyring
	fault := ring.Fault()
	if fault != nil {
		warnings = append(warnings, idem.Warning{
			Kind: "encryption_key_file_unusable", Summary: "unusable encryption key file",
			Detail: "the node still has its keys, and would not start again: " + fault.Error(),
			Remedy: "do not restart the node; repair the file, or copy it from another node",
		})
	}

	current := encryption.ID(n.fsm.EncryptionKey())
	needed := n.facts.keysNeeded.Get()
	if current == 0 && n.caughtUp.Load() {
		warnings = append(warnings, idem.Warning{
			Kind: "encryption_off", Summary: "encryption is off",
			Detail: "the node has a key file, but no key is current, so responses are stored in clear",
			Remedy: "run onced encryption activate",
		})
	}
	if last := keychoice.ToActivate(ring.InFile(), current, needed); last != 0 && n.caughtUp.Load() {
		warnings = append(warnings, newInactiveEncryptionKeyWarning(last, current, ring.Has(current)))
	}

	for _, k := range needed {
		id := encryption.ID(k.ID)
		missing := idem.Warning{
			Kind:    "encryption_key_missing",
			Summary: "an encryption key is missing",
			Remedy:  n.missingEncryptionKeyAdvice(),
		}
		switch {
		case !ring.Has(id) && id == current:
			missing.Detail = "without the current key " + id.String() + " the node grants no claim, and records no response"
		case !ring.Has(id):
			missing.Detail = "without the key " + id.String() + " the node cannot replay responses that last until " +
				idem.Timestamp(k.NeededUntil.Std())
		case fault == nil && !slices.Contains(ring.InFile(), id):
			missing.Detail = "the key " + id.String() +
				" is still needed, but is no longer in the key file, so a restart would lose it"
		default:
			continue
		}
		warnings = append(warnings, missing)
	}
	return warnings
}

// newInactiveEncryptionKeyWarning says that the key file ends with last. A node without the current key
// cannot distinguish a restore from a missed rotation, and after the latter, activating last would undo
// the rotation.
func newInactiveEncryptionKeyWarning(last, current encryption.ID, hasCurrent bool) idem.Warning {
	warning := idem.Warning{
		Kind: "encryption_key_not_current", Summary: "the last encryption key is not current",
		Detail: "the key file ends with " + last.String() + ", but new responses are encrypted with " + current.String(),
	}
	activate := "run onced encryption activate " + last.String()
	if hasCurrent {
		warning.Detail += ", as after a restore from before a rotation"
		warning.Remedy = "if that is your newest key, " + activate +
			"; otherwise give the node a key file that ends with the current key"
		return warning
	}
	warning.Detail += ", which the node lacks: it has missed a rotation, or the cluster was restored from before one"
	warning.Remedy = "give the node a key file with the current key; " +
		"only after a restore, and if the file ends with your newest key, " + activate
	return warning
}

func (n *Node) missingEncryptionKeyAdvice() string {
	if n.cfg.Keyring == nil {
		return "restart the node with the setting encryption-key-file"
	}
	return "add that key to the node's key file; no restart is needed"
}

// addEncryptionToStatus completes a status. pongs has the reply of each of its nodes, or nil.
func (n *Node) addEncryptionToStatus(st *idem.ClusterStatus, pongs []*peerpb.Pong) {
	current, keys := n.neededEncryptionKeys()
	canEncrypt := false // whether any node can encrypt
	for i, p := range pongs {
		x := &st.Nodes[i]
		x.LacksEncryptionKey = p.GetLacksEncryptionKey()
		canEncrypt = canEncrypt || p != nil && !p.LacksEncryptionKey
		for _, id := range p.GetEncryptionKeys() {
			x.EncryptionKeys = x.EncryptionKeys.With(encryption.ID(id).String())
			if !slices.ContainsFunc(keys, func(k fsm.EncryptionKey) bool { return k.ID == id }) {
				keys = append(keys, fsm.EncryptionKey{ID: id})
			}
		}
	}
	if len(keys) == 0 {
		return
	}

	st.Encryption = &idem.Encryption{}
	if current != 0 {
		st.Encryption.CurrentKey = current.String()
	}
	if current != 0 && !canEncrypt {
		st.NewKeysRefused = "no node has the current encryption key " + current.String()
	}
	for _, k := range keys {
		st.Encryption.Keys = append(st.Encryption.Keys, encryptionKeyStatus(k, pongs))
	}
}

func encryptionKeyStatus(k fsm.EncryptionKey, pongs []*peerpb.Pong) idem.EncryptionKey {
	s := idem.EncryptionKey{ID: encryption.ID(k.ID).String()}
	if k.NeededUntil != 0 {
		s.NeededUntil = idem.Timestamp(k.NeededUntil.Std())
	}
	for _, p := range pongs {
		if p != nil && !slices.Contains(p.EncryptionKeys, k.ID) {
			s.MissingOn = append(s.MissingOn, p.NodeId)
		}
	}
	slices.Sort(s.MissingOn)
	return s
}
