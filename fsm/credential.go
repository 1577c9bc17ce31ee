package fsm

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// Role is what a credential may do. Each role includes those before it.
type Role = fsmpb.Role

// The roles.
const (
	RoleRead     = fsmpb.Role_ROLE_READ
	RoleWrite    = fsmpb.Role_ROLE_WRITE
	RoleOperator = fsmpb.Role_ROLE_OPERATOR
	RoleAdmin    = fsmpb.Role_ROLE_ADMIN
)

// AllNamespaces, as a credential's namespace, stands for every namespace, including
// future ones.
const AllNamespaces = "*"

// Limits of credentials.
const (
	MaxCredentials          = 10_000
	MaxCredentialNamespaces = 100
	maxSecrets              = 2 // two, so that callers can change from one to the next
)

// Credential is a credential of the cluster. It is never changed, only replaced.
type Credential struct {
	*fsmpb.Credential
	hash uint64
}

// May reports whether c has role in namespace, or in all namespaces if namespace is
// AllNamespaces.
func (c *Credential) May(role Role, namespace string) bool {
	return c.Role >= role && c.Covers(namespace)
}

// Covers reports whether c is valid for namespace.
func (c *Credential) Covers(namespace string) bool {
	for _, ns := range c.Namespaces {
		if ns == namespace || ns == AllNamespaces {
			return true
		}
	}
	return false
}

// Credentials is an immutable set of all credentials, which needs no lock. nil is
// the empty set.
type Credentials struct {
	list     []*Credential // by name
	bySecret map[[sha256.Size]byte]credentialWithExpiry
}

type credentialWithExpiry struct {
	credential *Credential
	ends       Time
}

// BySecret returns the credential whose token has this SHA-256, or nil. ends is
// when that token expires; 0: never.
func (cs *Credentials) BySecret(sum [sha256.Size]byte) (c *Credential, ends Time) {
	if cs == nil {
		return nil, 0
	}
	found := cs.bySecret[sum]
	return found.credential, found.ends
}

// ByName returns the credential with that name, or nil.
func (cs *Credentials) ByName(name string) *Credential {
	list := cs.List()
	i, ok := slices.BinarySearchFunc(list, name, func(c *Credential, name string) int { return strings.Compare(c.Name, name) })
	if !ok {
		return nil
	}
	return list[i]
}

// List returns all credentials, by name. The list is shared and must not be
// changed.
func (cs *Credentials) List() []*Credential {
	if cs == nil {
		return nil
	}
	return cs.list
}

// HasAdmin reports whether a credential may do everything. Once there is one, there
// always is: the last one cannot be removed.
func (cs *Credentials) HasAdmin() bool {
	return slices.ContainsFunc(cs.List(), func(c *Credential) bool { return c.May(RoleAdmin, AllNamespaces) })
}

// Credentials returns the credentials as of the last applied entry.
func (m *Machine) Credentials() *Credentials { return m.credentialSet }

// HashSecret returns the SHA-256 of a token. The cluster stores only that.
func HashSecret(token string) []byte {
	sum := sha256.Sum256([]byte(token))
	return sum[:]
}

// rebuildCredentialsBySecret builds the set that Credentials returns.
func (m *Machine) rebuildCredentialsBySecret() {
	s := &Credentials{bySecret: make(map[[sha256.Size]byte]credentialWithExpiry, len(m.credentials))}
	for _, c := range m.credentials {
		s.list = append(s.list, c)
		for _, secret := range c.Secrets {
			s.bySecret[[sha256.Size]byte(secret.Sha256)] = credentialWithExpiry{c, Time(secret.EndsAtUs)}
		}
	}
	slices.SortFunc(s.list, func(a, b *Credential) int { return strings.Compare(a.Name, b.Name) })
	m.credentialSet, m.credentialsChanged = s, false
}

// putCredential stores p in place of the credential with its name.
func (m *Machine) putCredential(p *fsmpb.Credential) {
	m.removeCredential(p.Name)
	m.setCredentialInMemory(p)
	m.sum += m.credentials[p.Name].hash
	m.store.bufferEngineChange(credentialEngineKey(p.Name), mustMarshal(p))
}

func (m *Machine) setCredentialInMemory(p *fsmpb.Credential) {
	m.scratch = appendCredentialHashInput(m.scratch[:0], p)
	m.credentials[p.Name] = &Credential{p, xxh64(m.scratch)}
	m.credentialsChanged = true
}

func (m *Machine) removeCredential(name string) {
	old := m.credentials[name]
	if old == nil {
		return
	}
	m.sum -= old.hash
	delete(m.credentials, name)
	m.credentialsChanged = true
	m.store.bufferEngineChange(credentialEngineKey(name), nil)
}

func credentialEngineKey(name string) []byte { return append([]byte{kindCredential}, name...) }

// applyCredentialPut creates a credential, or replaces the version that the caller has seen.
func (m *Machine) applyCredentialPut(c *Command) Result {
	if err := CheckCredential(c.Grant); err != nil {
		return refuseInvalidField(err)
	}

	old := m.credentials[c.Grant.Name]
	switch {
	case old != nil && isSameCredential(old.Credential, c.Grant): // a repeat of this call
		return Result{Outcome: OutcomeDone}
	case old == nil && c.ExpectedVersion != 0:
		return refuse(idem.CodeCredentialNotFound, "")
	case old == nil && len(m.credentials) >= MaxCredentials:
		return refuse(idem.CodeCredentialConflict,
			fmt.Sprintf("there are %d credentials already, and no more are kept: remove some first", MaxCredentials))
	case old != nil && c.ExpectedVersion == 0:
		return refuse(idem.CodeCredentialConflict,
			"name: "+old.Name+" is taken; give it a new secret with rotate, or remove it first")
	case old != nil && c.ExpectedVersion != old.Version:
		return refuse(idem.CodeStaleVersion, versionMismatchText(c.ExpectedVersion, old.Version))
	case old != nil && !isAdminOfAllNamespaces(c.Grant) && m.isLastAdmin(old):
		return refuseRemovingLastAdmin()
	case m.isSecretUsedByOtherCredential(c.Grant):
		return refuse(idem.CodeCredentialConflict, "secretHash: another credential has this secret")
	}

	p := proto.CloneOf(c.Grant)
	p.Version, p.CreatedAtUs = m.index, int64(m.now)
	action := "token.add"
	if old != nil {
		p.CreatedAtUs, action = old.CreatedAtUs, "token.rotate"
	}
	m.putCredential(p)
	m.addAuditEntry(c, action, describeCredential(p))
	return Result{Outcome: OutcomeDone, Changed: true}
}

// applyCredentialDelete removes a credential with all its secrets.
func (m *Machine) applyCredentialDelete(c *Command) Result {
	old := m.credentials[c.Grant.GetName()]
	switch {
	case old == nil:
		return Result{Outcome: OutcomeDone}
	case c.ExpectedVersion != old.Version:
		return refuse(idem.CodeStaleVersion, versionMismatchText(c.ExpectedVersion, old.Version))
	case m.isLastAdmin(old):
		return refuseRemovingLastAdmin()
	}
	m.removeCredential(old.Name)
	m.addAuditEntry(c, "token.rm", describeCredential(old.Credential))
	return Result{Outcome: OutcomeDone, Changed: true}
}

func refuseRemovingLastAdmin() Result {
	return refuse(idem.CodeCredentialConflict,
		"nobody else is admin of all namespaces: add another first, or nobody could manage the cluster any more")
}

// isLastAdmin reports whether c is the only credential that may do everything.
func (m *Machine) isLastAdmin(c *Credential) bool {
	if !isAdminOfAllNamespaces(c.Credential) {
		return false
	}
	for name, other := range m.credentials {
		if name != c.Name && isAdminOfAllNamespaces(other.Credential) {
			return false
		}
	}
	return true
}

// isSecretUsedByOtherCredential reports whether a secret of p belongs to another credential.
func (m *Machine) isSecretUsedByOtherCredential(p *fsmpb.Credential) bool {
	for name, other := range m.credentials {
		isShared := func(s *fsmpb.Secret) bool { return credentialHasSecretHash(p, s.Sha256) }
		if name != p.Name && slices.ContainsFunc(other.Secrets, isShared) {
			return true
		}
	}
	return false
}

func isAdminOfAllNamespaces(p *fsmpb.Credential) bool {
	return p.Role == RoleAdmin && slices.Contains(p.Namespaces, AllNamespaces)
}

func credentialHasSecretHash(p *fsmpb.Credential, sum []byte) bool {
	return slices.ContainsFunc(p.Secrets, func(s *fsmpb.Secret) bool { return bytes.Equal(s.Sha256, sum) })
}

// isSameCredential compares the fields that callers set.
func isSameCredential(a, b *fsmpb.Credential) bool {
	return a.Role == b.Role && slices.Equal(a.Namespaces, b.Namespaces) &&
		slices.EqualFunc(a.Secrets, b.Secrets, func(a, b *fsmpb.Secret) bool { return proto.Equal(a, b) })
}

// CheckCredential returns a *FieldError if p must not be stored.
func CheckCredential(p *fsmpb.Credential) error {
	wrong := func(field, text string) error { return &FieldError{field, text} }
	switch {
	case !namespaceName.MatchString(p.GetName()):
		return wrong("name", "must be 1 to 63 of a-z, 0-9, '.', '_', '-', and begin with a letter or digit")
	case p.Role < RoleRead || p.Role > RoleAdmin:
		return wrong("role", "must be read, write, operator or admin")
	case len(p.Namespaces) == 0:
		return wrong("namespaces", `is empty: name those that it is for, or "*" for all`)
	case len(p.Namespaces) > MaxCredentialNamespaces:
		return wrong("namespaces", fmt.Sprintf(`has more than %d: take "*", or a second credential`, MaxCredentialNamespaces))
	case len(p.Secrets) == 0 || len(p.Secrets) > maxSecrets || p.Secrets[len(p.Secrets)-1].GetEndsAtUs() != 0:
		return wrong("secrets", "must be one or two, the newest last and without an end")
	}

	for i, ns := range p.Namespaces {
		switch {
		case ns == AllNamespaces && len(p.Namespaces) > 1:
			return wrong("namespaces", `has "*" beside others: that is all of them already`)
		case ns != AllNamespaces && !namespaceName.MatchString(ns):
			return wrong("namespaces", "has one that is no name of a namespace")
		case i > 0 && ns <= p.Namespaces[i-1]:
			return wrong("namespaces", "must be sorted, each there once")
		}
	}

	for i, s := range p.Secrets {
		if len(s.GetSha256()) != sha256.Size || i > 0 && bytes.Equal(s.Sha256, p.Secrets[0].Sha256) {
			return wrong("secrets", "must be SHA-256 sums of different tokens")
		}
	}
	return nil
}

// Rotated returns c with a new secret, whose SHA-256 is sum. The present secret
// stays valid until ends, and ends at once if that is not after now. A secret that
// is already about to expire is kept, so a third one is refused until then.
func (c *Credential) Rotated(sum []byte, now, ends Time) (*fsmpb.Credential, error) {
	p := proto.CloneOf(c.Credential)
	p.Secrets = p.Secrets[len(p.Secrets)-1:]
	if ends <= now {
		p.Secrets[0] = &fsmpb.Secret{Sha256: sum}
		return p, nil
	}
	if older := c.Secrets[0]; len(c.Secrets) > 1 && Time(older.EndsAtUs) > now {
		return nil, &FieldError{
			"overlap",
			"two secrets are in use until " + idem.Timestamp(Time(older.EndsAtUs).Std()) +
				": rotate after that, or with overlap 0s to end both now",
		}
	}
	p.Secrets[0].EndsAtUs = int64(ends)
	p.Secrets = append(p.Secrets, &fsmpb.Secret{Sha256: sum})
	return p, nil
}

// describeCredential describes a credential in the audit trail.
func describeCredential(p *fsmpb.Credential) string {
	return p.Name + " " + RoleName(p.Role) + " " + strings.Join(p.Namespaces, ",")
}

// RoleName returns a role as callers write it.
func RoleName(r Role) string {
	return strings.Map(toLowerASCII, strings.TrimPrefix(r.String(), "ROLE_"))
}

func toLowerASCII(c rune) rune {
	if 'A' <= c && c <= 'Z' {
		return c - 'A' + 'a'
	}
	return c
}

// RoleOf parses what RoleName returns.
func RoleOf(name string) (Role, bool) {
	for r := RoleRead; r <= RoleAdmin; r++ {
		if RoleName(r) == name {
			return r, true
		}
	}
	return 0, false
}
