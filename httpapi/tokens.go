package httpapi

import (
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// usualOverlap is how long the old secret stays valid after a rotation if the call does
// not say.
const (
	usualOverlap   = 24 * time.Hour
	longestOverlap = 30 * 24 * time.Hour
)

type tokenList struct {
	Tokens []idem.Credential `json:"tokens"`
}

type addTokenBody struct {
	Name       *string           `json:"name"`
	Role       *string           `json:"role"`
	Namespaces idem.List[string] `json:"namespaces"`
	SecretHash *string           `json:"secretHash"`
}

type rotateTokenBody struct {
	Overlap    jsontext.Value `json:"overlap"`
	SecretHash *string        `json:"secretHash"`
}

// serveTokens lists the credentials that the caller may manage, in name order.
func (c *call) serveTokens() *reply {
	list := &tokenList{Tokens: []idem.Credential{}}
	index, at, err := c.read(fsm.ReadOptions{Strong: true}, func(m *fsm.Machine, now fsm.Moment) {
		for _, t := range m.Credentials().List() {
			if c.manages(t.Namespaces) {
				list.Tokens = append(list.Tokens, tokenView(t.Credential, now.Time))
			}
		}
	})
	if err != nil {
		return c.refuse(err)
	}
	return &reply{status: http.StatusOK, outcome: "ok", body: list, index: index, at: at}
}

// addToken creates a credential. Its secret is in this answer and nowhere else.
func (c *call) addToken() *reply {
	var body addTokenBody
	err := c.decodeBody(&body, false)
	if err != nil {
		return c.refuse(err)
	}
	grant := &fsmpb.Credential{Namespaces: slices.Compact(slices.Sorted(slices.Values(body.Namespaces)))}
	if body.Name != nil {
		grant.Name = *body.Name
	}
	if body.Role != nil {
		grant.Role, _ = fsm.RoleOf(*body.Role)
	}
	secret, sum, err := newSecret(grant.Role, body.SecretHash)
	if err != nil {
		return c.refuse(err)
	}
	grant.Secrets = []*fsmpb.Secret{{Sha256: sum}}
	if err := fsm.CheckCredential(grant); err != nil {
		return c.refuse(invalid(err.Error()))
	}
	if !c.manages(grant.Namespaces) { // before anything is looked up
		return c.refuse(c.denied(refusedForbidden, idem.CodeForbidden))
	}
	if err := c.namespacesExist(grant.Namespaces); err != nil {
		return c.refuse(err)
	}
	rep := c.putToken(grant, 0, secret)
	if !rep.problem {
		rep.status = http.StatusCreated
	}
	return rep
}

// rotateToken gives a credential a new secret. The previous one stays valid for the
// overlap.
func (c *call) rotateToken() *reply {
	var body rotateTokenBody
	err := c.decodeBody(&body, true)
	if err != nil {
		return c.refuse(err)
	}
	overlap, given, err := idem.ReadDuration("overlap", body.Overlap, 0, longestOverlap)
	if err != nil {
		return c.refuse(err)
	}
	if !given {
		overlap = usualOverlap
	}
	old, now, err := c.managed()
	if err != nil {
		return c.refuse(err)
	}
	secret, sum, err := newSecret(old.Role, body.SecretHash)
	if err != nil {
		return c.refuse(err)
	}
	if newest := old.Secrets[len(old.Secrets)-1]; slices.Equal(newest.Sha256, sum) { // this call has been repeated
		view := tokenView(old.Credential, now)
		return &reply{status: http.StatusOK, outcome: "done", body: &view}
	}
	grant, fault := old.Rotated(sum, now, now.Add(overlap))
	if fault != nil {
		return c.refuse(&idem.Error{Code: idem.CodeCredentialConflict, Detail: fault.Error()})
	}
	return c.putToken(grant, old.Version, secret)
}

// deleteToken deletes a credential. Each node refuses it as soon as it has applied the
// log entry.
func (c *call) deleteToken() *reply {
	old, _, err := c.managed()
	if err != nil {
		return c.refuse(err)
	}
	res, rep := c.decideOne(&fsm.Command{
		Op: fsmpb.Op_OP_TOKEN_DELETE, Grant: &fsmpb.Credential{Name: old.Name}, ExpectedVersion: old.Version,
		CorrelationId: c.correlation, Credential: c.credential(),
	})
	if rep != nil {
		return rep
	}
	rep = res.reply()
	rep.status = http.StatusNoContent
	return rep
}

// putToken stores grant, and answers with secret, which may be "".
func (c *call) putToken(grant *fsmpb.Credential, version uint64, secret string) *reply {
	res, rep := c.decideOne(&fsm.Command{
		Op: fsmpb.Op_OP_TOKEN_PUT, Grant: grant, ExpectedVersion: version,
		CorrelationId: c.correlation, Credential: c.credential(),
	})
	if rep != nil {
		return rep
	}
	if version == 0 {
		grant.CreatedAtUs = int64(res.at)
	}
	view := tokenView(grant, res.at)
	view.Secret = secret
	rep = res.reply()
	rep.body = &view
	return rep
}

// managed returns the credential that the path names. One that the caller may not
// manage is reported as not found.
func (c *call) managed() (old *fsm.Credential, now fsm.Time, err *idem.Error) {
	_, _, err = c.read(fsm.ReadOptions{Strong: true}, func(m *fsm.Machine, at fsm.Moment) {
		old, now = m.Credentials().ByName(c.credentialName), at.Time
	})
	if err == nil && (old == nil || !c.manages(old.Namespaces)) {
		err = &idem.Error{Code: idem.CodeCredentialNotFound}
	}
	return old, now, err
}

// manages reports whether the caller may manage credentials for all of these
// namespaces.
func (c *call) manages(namespaces []string) bool {
	return !slices.ContainsFunc(namespaces, func(ns string) bool { return !c.by.May(fsm.RoleAdmin, ns) })
}

// namespacesExist refuses a namespace that does not exist. It is most likely a typo:
// the credential would not work, and nobody would see why.
func (c *call) namespacesExist(namespaces []string) (missing *idem.Error) {
	_, _, err := c.read(fsm.ReadOptions{Strong: true}, func(m *fsm.Machine, _ fsm.Moment) {
		for _, name := range namespaces {
			if name == fsm.AllNamespaces || missing != nil {
				continue
			}
			if _, missing = namespaceError(m, name); missing != nil {
				missing = &idem.Error{Code: missing.Code, Detail: "namespaces: there is no " + name + "; make it first with PUT /v1/namespaces/" + name}
			}
		}
	})
	if err != nil {
		return err
	}
	return missing
}

// newSecret generates a token, or takes the hash of one that the caller has generated.
// Such a caller can repeat the call, and never sends the token itself.
func newSecret(role fsm.Role, hash *string) (secret string, sum []byte, err *idem.Error) {
	if hash == nil {
		secret = NewSecret(role)
		return secret, fsm.HashSecret(secret), nil
	}
	sum, fault := ParseSecretHash(*hash)
	if fault != nil {
		return "", nil, invalid("secretHash " + fault.Error())
	}
	return "", sum, nil
}

// ParseSecretHash decodes the SHA-256 of a token from hexadecimal.
func ParseSecretHash(s string) ([]byte, error) {
	sum, err := hex.DecodeString(s)
	if err != nil || len(sum) != len(fsm.HashSecret("")) {
		return nil, errors.New("must be the SHA-256 of a token: 64 hexadecimal digits")
	}
	return sum, nil
}

// tokenView returns a credential without its secrets. At most one secret has no end.
func tokenView(p *fsmpb.Credential, now fsm.Time) idem.Credential {
	v := idem.Credential{Name: p.Name, Role: fsm.RoleName(p.Role), Namespaces: p.Namespaces, CreatedAt: stamp(fsm.Time(p.CreatedAtUs))}
	for _, s := range p.Secrets {
		ends := fsm.Time(s.EndsAtUs)
		if ends != 0 && ends <= now {
			continue
		}
		v.Secrets++
		if ends != 0 {
			v.OlderEndsAt = stamp(ends)
		}
	}
	return v
}

// NewSecret generates a token: "onced_", the first letter of the role, "_", and 32
// random bytes. People and secret scanners recognise the prefix; access does not depend
// on it.
func NewSecret(role fsm.Role) string { return newToken(fsm.RoleName(role)[:1]) }

// NewJoinToken generates a token with which a new node can join.
func NewJoinToken() string { return newToken("j") }

func newToken(kind string) string {
	var b [32]byte
	_, _ = rand.Read(b[:]) // never fails (crypto/rand)
	return "onced_" + kind + "_" + base64.RawURLEncoding.EncodeToString(b[:])
}
