package fsm

import "github.com/onced/onced/fsm/fsmpb"

// Basis is what a node relied on, from its own copy of the state, when it made the commands
// of a call. That copy may be old, so the leader compares the basis with its own state
// before the commands enter the log. A basis is never in the log itself. The zero value
// relies on nothing.
type Basis struct {
	Credential        string // the credential that allowed the call; "": none was needed
	CredentialVersion uint64
	Redaction         Redaction

	// Responses above MaxResponseBytes were left out of the commands, if AppliedResponseLimit is set.
	AppliedResponseLimit bool
	MaxResponseBytes     int64
}

// Redaction says how the responses in a call were treated.
type Redaction uint32

// The values of Redaction. They are sent between nodes.
const (
	RedactionUnused Redaction = iota // the call has no response
	RedactionOff
	RedactionOn
)

// RedactionOf returns the Redaction for a namespace's setting.
func RedactionOf(redact bool) Redaction {
	if redact {
		return RedactionOn
	}
	return RedactionOff
}

// Outdated returns why a command that was made on basis b must not enter the log, or "".
func (m *Machine) Outdated(b Basis, c *Command) string {
	switch {
	case m.hasCredentialChanged(b) && !m.isRepeatedCredentialPut(c):
		return "the caller's credential has changed"
	case m.hasRedactPolicyChanged(b, c.Namespace):
		return "the namespace's redaction policy has changed"
	case m.hasResponseLimitChanged(b, c):
		return "the namespace's maxResponseBytes has changed"
	case m.usesStaleEncryptionKey(c):
		return "the current encryption key has changed"
	case m.hasDigestWithoutHMAC(c):
		return "the digests of outcomes are now keyed"
	}
	return ""
}

func (m *Machine) hasCredentialChanged(b Basis) bool {
	if b.Credential == "" {
		return false
	}
	current := m.credentials[b.Credential]
	return current == nil || current.Version != b.CredentialVersion
}

// isRepeatedCredentialPut reports whether c stores a credential as it already is. A caller that has
// replaced its own token must learn that, even if the first response was lost.
func (m *Machine) isRepeatedCredentialPut(c *Command) bool {
	if c.Op != fsmpb.Op_OP_TOKEN_PUT {
		return false
	}
	current := m.credentials[c.Grant.GetName()]
	return current != nil && isSameCredential(current.Credential, c.Grant)
}

func (m *Machine) hasRedactPolicyChanged(b Basis, namespace string) bool {
	if b.Redaction == RedactionUnused {
		return false
	}
	ns, exists := m.Namespace(namespace)
	return exists && RedactionOf(ns.Policy.Redact) != b.Redaction
}

// hasResponseLimitChanged reports whether c may bring a response into the log that would not be
// stored, or lack one that would be.
func (m *Machine) hasResponseLimitChanged(b Basis, c *Command) bool {
	if !b.AppliedResponseLimit {
		return false
	}
	ns, exists := m.Namespace(c.Namespace)
	return exists && ns.Policy.MaxResponseBytes != b.MaxResponseBytes
}
