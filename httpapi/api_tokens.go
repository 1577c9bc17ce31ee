package httpapi

import (
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"encoding/json/jsontext"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// defaultRotationOverlap is how long the old secret stays valid after a rotation if the call does
// not say.
const (
	defaultRotationOverlap = 24 * time.Hour
	maxRotationOverlap     = 30 * 24 * time.Hour
)

type apiTokenList struct {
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

// serveAPITokenList lists the credentials that the caller may manage, in name order.
func (c *call) serveAPITokenList() *reply {
	list := &apiTokenList{Tokens: []idem.Credential{}}
	index, at, err := c.readStateMachine(fsm.ReadOptions{Strong: true}, func(m *fsm.Machine, now fsm.Moment) {
		for _, t := range m.Credentials().List() {
			if c.isAdminOfNamespaces(t.Namespaces) {
				list.Tokens = append(list.Tokens, toAPICredential(t.Credential, now.Time))
			}
		}
	})
	if err != nil {
		return c.errorReply(err)
	}
	return &reply{status: http.StatusOK, outcome: "ok", body: list, index: index, at: at}
}

// addAPIToken creates a credential. Its secret is in this response and nowhere else.
func (c *call) addAPIToken() *reply {
	var body addTokenBody
	err := c.decodeBody(&body, false)
	if err != nil {
		return c.errorReply(err)
	}

	credential := &fsmpb.Credential{Namespaces: slices.Compact(slices.Sorted(slices.Values(body.Namespaces)))}
	if body.Name != nil {
		credential.Name = *body.Name
	}
	if body.Role != nil {
		credential.Role, _ = fsm.RoleOf(*body.Role)
	}
	secret, sum, err := generateTokenOrParseHash(credential.Role, body.SecretHash)
	if err != nil {
		return c.errorReply(err)
	}
	credential.Secrets = []*fsmpb.Secret{{Sha256: sum}}

	if err := fsm.CheckCredential(credential); err != nil {
		return c.errorReply(invalidRequestError(err.Error()))
	}
	if !c.isAdminOfNamespaces(credential.Namespaces) { // before anything is looked up
		return c.errorReply(c.denyAccess(refusedForbidden, idem.CodeForbidden))
	}
	if err := c.checkAllNamespacesExist(credential.Namespaces); err != nil {
		return c.errorReply(err)
	}

	rep := c.putAPIToken(credential, 0, secret)
	if !rep.isProblem {
		rep.status = http.StatusCreated
	}
	return rep
}

// rotateAPIToken gives a credential a new secret. The previous one stays valid for the
// overlap.
func (c *call) rotateAPIToken() *reply {
	var body rotateTokenBody
	err := c.decodeBody(&body, true)
	if err != nil {
		return c.errorReply(err)
	}
	overlap, given, err := idem.ReadDuration("overlap", body.Overlap, 0, maxRotationOverlap)
	if err != nil {
		return c.errorReply(err)
	}
	if !given {
		overlap = defaultRotationOverlap
	}

	old, now, err := c.lookUpCredentialToManage()
	if err != nil {
		return c.errorReply(err)
	}
	secret, sum, err := generateTokenOrParseHash(old.Role, body.SecretHash)
	if err != nil {
		return c.errorReply(err)
	}

	if newest := old.Secrets[len(old.Secrets)-1]; slices.Equal(newest.Sha256, sum) { // this call has been repeated
		view := toAPICredential(old.Credential, now)
		return &reply{status: http.StatusOK, outcome: "done", body: &view}
	}

	rotated, fault := old.Rotated(sum, now, now.Add(overlap))
	if fault != nil {
		return c.errorReply(&idem.Error{Code: idem.CodeCredentialConflict, Detail: fault.Error()})
	}
	return c.putAPIToken(rotated, old.Version, secret)
}

// deleteAPIToken deletes a credential. Each node refuses it as soon as it has applied the
// log entry.
func (c *call) deleteAPIToken() *reply {
	old, _, err := c.lookUpCredentialToManage()
	if err != nil {
		return c.errorReply(err)
	}
	res, rep := c.proposeAdminCommand(&fsm.Command{
		Op: fsmpb.Op_OP_TOKEN_DELETE, Grant: &fsmpb.Credential{Name: old.Name}, ExpectedVersion: old.Version,
		CorrelationId: c.correlationID, Credential: c.callerCredentialName(),
	})
	if rep != nil {
		return rep
	}
	rep = res.toReply()
	rep.status = http.StatusNoContent
	return rep
}

// putAPIToken stores grant, and responds with secret, which may be "".
func (c *call) putAPIToken(grant *fsmpb.Credential, version uint64, secret string) *reply {
	res, rep := c.proposeAdminCommand(&fsm.Command{
		Op: fsmpb.Op_OP_TOKEN_PUT, Grant: grant, ExpectedVersion: version,
		CorrelationId: c.correlationID, Credential: c.callerCredentialName(),
	})
	if rep != nil {
		return rep
	}
	if version == 0 {
		grant.CreatedAtUs = int64(res.at)
	}
	view := toAPICredential(grant, res.at)
	view.Secret = secret
	rep = res.toReply()
	rep.body = &view
	return rep
}

// lookUpCredentialToManage returns the credential that the path names. One that the caller may not
// manage is reported as not found.
func (c *call) lookUpCredentialToManage() (old *fsm.Credential, now fsm.Time, err *idem.Error) {
	_, _, err = c.readStateMachine(fsm.ReadOptions{Strong: true}, func(m *fsm.Machine, at fsm.Moment) {
		old, now = m.Credentials().ByName(c.credentialName), at.Time
	})
	if err == nil && (old == nil || !c.isAdminOfNamespaces(old.Namespaces)) {
		err = &idem.Error{Code: idem.CodeCredentialNotFound}
	}
	return old, now, err
}

// isAdminOfNamespaces reports whether the caller may manage credentials for all of these
// namespaces.
func (c *call) isAdminOfNamespaces(namespaces []string) bool {
	return !slices.ContainsFunc(namespaces, func(ns string) bool { return !c.credential.May(fsm.RoleAdmin, ns) })
}

// checkAllNamespacesExist refuses a namespace that does not exist. It is most likely a typo:
// the credential would not work, and nobody would see why.
func (c *call) checkAllNamespacesExist(namespaces []string) (missing *idem.Error) {
	_, _, err := c.readStateMachine(fsm.ReadOptions{Strong: true}, func(m *fsm.Machine, _ fsm.Moment) {
		for _, name := range namespaces {
			if name == fsm.AllNamespaces || missing != nil {
				continue
			}
			if _, missing = lookUpNamespace(m, name); missing != nil {
				missing = &idem.Error{
					Code:   missing.Code,
					Detail: "namespaces: there is no " + name + "; make it first with PUT /v1/namespaces/" + name,
				}
			}
		}
	})
	if err != nil {
		return err
	}
	return missing
}

// generateTokenOrParseHash generates a token, or takes the hash of one that the caller has generated.
// Such a caller can repeat the call, and never sends the token itself.
func generateTokenOrParseHash(role fsm.Role, hash *string) (secret string, sum []byte, err *idem.Error) {
	if hash == nil {
		secret = NewSecret(role)
		return secret, fsm.HashSecret(secret), nil
	}
	sum, fault := ParseSecretHash(*hash)
	if fault != nil {
		return "", nil, invalidRequestError("secretHash " + fault.Error())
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

// toAPICredential returns a credential without its secrets. At most one secret has no end.
func toAPICredential(p *fsmpb.Credential, now fsm.Time) idem.Credential {
	v := idem.Credential{
		Name:       p.Name,
		Role:       fsm.RoleName(p.Role),
		Namespaces: p.Namespaces,
		CreatedAt:  formatTimestamp(fsm.Time(p.CreatedAtUs)),
	}
	for _, s := range p.Secrets {
		ends := fsm.Time(s.EndsAtUs)
		if ends != 0 && ends <= now {
			continue
		}
		v.Secrets++
		if ends != 0 {
			v.OlderEndsAt = formatTimestamp(ends)
		}
	}
	return v
}

// NewSecret generates a token: "onced_", the first letter of the role, "_", and 32
// random bytes. People and secret scanners recognise the prefix; access does not depend
// on it.
func NewSecret(role fsm.Role) string { return newSecretToken(fsm.RoleName(role)[:1]) }

// NewJoinToken generates a token with which a new node can join.
func NewJoinToken() string { return newSecretToken("j") }

func newSecretToken(kind string) string {
	var b [32]byte
	_, _ = rand.Read(b[:]) // never fails (crypto/rand)
	return "onced_" + kind + "_" + base64.RawURLEncoding.EncodeToString(b[:])
}
