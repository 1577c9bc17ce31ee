package fsm

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm/fsmpb"
)

// LaterChanges collects what a restore must not undo from the log entries after the restored state: the
// changes of credentials, and the redactions. Neither depends on the records, so the entries need no replay.
type LaterChanges struct {
	restored   *Credentials
	latest     *Machine // has only the credentials
	read       uint64   // the last entry that Read has seen
	missed     []indexRange
	redactions []*Command
}

type indexRange struct{ first, last uint64 }

// NewLaterChanges returns the changes after m, before any entry is read.
func NewLaterChanges(m *Machine) *LaterChanges {
	latest := New(NewMemory())
	latest.now, latest.level = m.now, m.level
	for _, c := range m.Credentials().List() {
		latest.putCredential(c.Credential)
	}
	latest.commitChangesToEngine()
	return &LaterChanges{restored: m.Credentials(), latest: latest, read: m.index}
}

// Read takes the next entry that is at hand. Entries before it may be missing.
func (lc *LaterChanges) Read(index uint64, e *Entry) {
	if index > lc.read+1 {
		lc.missed = append(lc.missed, indexRange{lc.read + 1, index - 1})
	}
	lc.read = index
	lc.latest.now = max(lc.latest.now, min(Time(e.GetTimeUs()), maxTime))

	for _, c := range e.GetCommands() {
		switch op := c.GetOp(); {
		case op == fsmpb.Op_OP_TOKEN_PUT || op == fsmpb.Op_OP_TOKEN_DELETE:
			lc.latest.Apply(index, &Entry{Commands: []*Command{lc.withKnownVersion(c)}})
		case op == fsmpb.Op_OP_REDACT && !isPastDeadline(c, lc.latest.now):
			lc.redactions = append(lc.redactions, &Command{
				Op: op, Namespace: strings.Clone(c.Namespace), Key: strings.Clone(c.Key),
				Actor: strings.Clone(c.Actor), Reason: strings.Clone(c.Reason),
				CorrelationId: strings.Clone(c.CorrelationId), Credential: strings.Clone(c.Credential),
			})
		}
	}
}

// withKnownVersion returns a copy of c. The version of a credential is the index of its last change. If that
// entry is missing, the copy expects the version that is known, so that a revocation after a gap counts.
func (lc *LaterChanges) withKnownVersion(c *Command) *Command {
	c = proto.CloneOf(c)
	isMissed := func(r indexRange) bool { return r.first <= c.ExpectedVersion && c.ExpectedVersion <= r.last }
	if slices.ContainsFunc(lc.missed, isMissed) {
		c.ExpectedVersion = 0
		if known := lc.latest.credentials[c.Grant.GetName()]; known != nil {
			c.ExpectedVersion = known.Version
		}
	}
	return c
}

// Redactions returns how many redactions the entries have.
func (lc *LaterChanges) Redactions() int { return len(lc.redactions) }

// Credentials returns the credentials after the last entry.
func (lc *LaterChanges) Credentials() *Credentials { return lc.latest.Credentials() }

// CredentialChange is a credential that differs. Before is nil if it was created, and After if it was revoked.
type CredentialChange struct {
	Name          string
	Before, After *Credential
}

// ChangedCredentials returns the credentials that differ from those of the restored state, by name.
func (lc *LaterChanges) ChangedCredentials() (changes []CredentialChange) {
	for _, before := range lc.restored.List() {
		if after := lc.Credentials().ByName(before.Name); after == nil || !isSameCredential(before.Credential, after.Credential) {
			changes = append(changes, CredentialChange{before.Name, before, after})
		}
	}
	for _, after := range lc.Credentials().List() {
		if lc.restored.ByName(after.Name) == nil {
			changes = append(changes, CredentialChange{after.Name, nil, after})
		}
	}
	slices.SortFunc(changes, func(a, b CredentialChange) int { return cmp.Compare(a.Name, b.Name) })
	return changes
}

// RepeatLaterRedactions erases the responses that the later entries have erased. Like FenceRestore, which
// comes first, it is for a state that no node has started on.
func (m *Machine) RepeatLaterRedactions(lc *LaterChanges) {
	for _, c := range lc.redactions {
		m.applyIdempotencyKeyCommand(c) // it refuses a key that has no outcome yet, and so no response
		m.commitChangesToEngine()
	}
}

// TakeLaterCredentials replaces the credentials by those after the later entries. It too comes after FenceRestore.
func (m *Machine) TakeLaterCredentials(lc *LaterChanges) {
	why := &Command{Reason: "the former cluster did this after the restored time"}
	for _, change := range lc.ChangedCredentials() {
		if change.After == nil {
			m.removeCredential(change.Name)
			m.addAuditEntry(why, "token.rm", describeCredential(change.Before.Credential))
			continue
		}

		p := proto.CloneOf(change.After.Credential)
		p.Version = m.index // the new cluster will use the later indexes again
		m.putCredential(p)
		action := "token.rotate"
		if change.Before == nil {
			action = "token.add"
		}
		m.addAuditEntry(why, action, describeCredential(p))
	}
	m.commitChangesToEngine()
}
