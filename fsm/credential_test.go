package fsm

import (
	"crypto/sha256"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

func hashSecret(secret string) []byte {
	sum := sha256.Sum256([]byte(secret))
	return sum[:]
}

func newTestCredential(name string, role Role, secret string, namespaces ...string) *fsmpb.Credential {
	return &fsmpb.Credential{Name: name, Role: role, Namespaces: namespaces, Secrets: []*fsmpb.Secret{{Sha256: hashSecret(secret)}}}
}

func putCredentialCmd(p *fsmpb.Credential, version uint64) *Command {
	return &Command{Op: fsmpb.Op_OP_TOKEN_PUT, Grant: p, ExpectedVersion: version, Credential: "admin"}
}

func deleteCredentialCmd(name string, version uint64) *Command {
	return &Command{Op: fsmpb.Op_OP_TOKEN_DELETE, Grant: &fsmpb.Credential{Name: name}, ExpectedVersion: version, Credential: "admin"}
}

// A credential is valid from the entry that creates it to the one that removes it,
// and only for what it says.
func TestRule_CredentialIsValidInItsScopeUntilDeleted(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.mustApply(putCredentialCmd(newTestCredential("admin", RoleAdmin, "root", AllNamespaces), 0))
	tm.mustApply(putCredentialCmd(newTestCredential("gateway", RoleWrite, "one", "orders", "payments"), 0))
	c, ends := tm.m.Credentials().BySecret(sha256.Sum256([]byte("one")))
	if c == nil || c.Name != "gateway" || ends != 0 {
		t.Fatalf("BySecret = %v, ending at %v; want the credential gateway, without an end", c, ends)
	}

	for _, x := range []struct {
		role      Role
		namespace string
		may       bool
	}{
		{RoleRead, "orders", true},
		{RoleWrite, "payments", true},
		{RoleOperator, "orders", false},
		{RoleRead, "other", false},
		{RoleRead, "order", false},
		{RoleRead, AllNamespaces, false},
		{RoleRead, "", false},
	} {
		if got := c.May(x.role, x.namespace); got != x.may {
			t.Errorf("May(%v, %q) = %v, want %v", x.role, x.namespace, got, x.may)
		}
	}

	before := tm.m.Credentials()
	tm.mustApply(deleteCredentialCmd("gateway", c.Version))
	if c, _ := tm.m.Credentials().BySecret(sha256.Sum256([]byte("one"))); c != nil {
		t.Error("the secret of a deleted credential is still accepted")
	}
	if before.ByName("gateway") == nil {
		t.Error("the deletion has changed a set of credentials that was read before it")
	}
	if e := tm.m.Audit(0, 10); len(e) != 3 || e[2].Action != "token.rm" || e[2].Credential != "admin" ||
		e[2].Detail != "gateway write orders,payments" {
		t.Errorf("audit trail = %v, want 3 entries, the last a token.rm of gateway by admin", e)
	}
	assertIndexesAndCountsConsistent(t, tm.m)
}

// A repeated call changes nothing again, and a call that has seen another state
// changes nothing.
func TestRule_StaleOrConflictingCredentialChangesAreRefused(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	first := newTestCredential("admin", RoleAdmin, "root", AllNamespaces)
	tm.mustApply(putCredentialCmd(first, 0))
	if res := tm.apply(putCredentialCmd(first, 0)); res.Code != "" || res.Changed {
		t.Errorf("repeated put of a credential = %+v, want it accepted without a change", res)
	}

	other := newTestCredential("gateway", RoleWrite, "one", "orders")
	tm.mustApply(putCredentialCmd(other, 0))
	version := tm.m.Credentials().ByName("gateway").Version
	for name, x := range map[string]struct {
		c    *Command
		code idem.Code
	}{
		"name taken":         {putCredentialCmd(newTestCredential("gateway", RoleAdmin, "two", AllNamespaces), 0), idem.CodeCredentialConflict},
		"another's secret":   {putCredentialCmd(newTestCredential("third", RoleRead, "one", "orders"), 0), idem.CodeCredentialConflict},
		"changed meanwhile":  {putCredentialCmd(newTestCredential("gateway", RoleWrite, "two", "orders"), version-1), idem.CodeStaleVersion},
		"removed meanwhile":  {putCredentialCmd(newTestCredential("gone", RoleWrite, "two", "orders"), version), idem.CodeCredentialNotFound},
		"removal of another": {deleteCredentialCmd("gateway", version-1), idem.CodeStaleVersion},
		"last admin removed": {deleteCredentialCmd("admin", tm.m.Credentials().ByName("admin").Version), idem.CodeCredentialConflict},
		"last admin restricted": {
			putCredentialCmd(newTestCredential("admin", RoleAdmin, "root", "orders"), tm.m.Credentials().ByName("admin").Version),
			idem.CodeCredentialConflict,
		},
	} {
		before := tm.m.Credentials()
		if res := tm.apply(x.c); res.Code != x.code || tm.m.Credentials() != before {
			t.Errorf("%s: result = %+v, want %s and unchanged credentials", name, res, x.code)
		}
	}

	if res := tm.apply(deleteCredentialCmd("gone", 7)); res.Code != "" || res.Changed {
		t.Errorf("deletion of an absent credential = %+v, want it accepted without a change", res)
	}
}

// While two secrets are valid a third one is refused: otherwise one that somebody
// uses would end.
func TestCredentialRotationLeavesAtMostTwoValidSecrets(t *testing.T) {
	t.Parallel()
	c := &Credential{Credential: newTestCredential("gateway", RoleWrite, "one", "orders")}
	now := t0
	two, err := c.Rotated(hashSecret("two"), now, now.Add(time.Hour))
	if err != nil || len(two.Secrets) != 2 || Time(two.Secrets[0].EndsAtUs) != now.Add(time.Hour) ||
		two.Secrets[1].EndsAtUs != 0 {
		t.Fatalf("Rotated = %v, %v; want the old secret for an hour and the new one without an end", two, err)
	}
	if c.Secrets[0].EndsAtUs != 0 {
		t.Error("Rotated has changed the original credential")
	}
	c = &Credential{Credential: two}
	if _, err := c.Rotated(hashSecret("three"), now, now.Add(time.Hour)); err == nil ||
		!strings.Contains(err.Error(), "overlap") {
		t.Errorf("rotation while two secrets are valid: error = %v, want one about the overlap", err)
	}
	if p, err := c.Rotated(hashSecret("three"), now, now); err != nil || len(p.Secrets) != 1 ||
		!credentialHasSecretHash(p, hashSecret("three")) {
		t.Errorf("rotation without an overlap = %v, %v; want only the new secret", p, err)
	}
	later := now.Add(time.Hour)
	if p, err := c.Rotated(hashSecret("three"), later, later.Add(time.Hour)); err != nil || len(p.Secrets) != 2 ||
		credentialHasSecretHash(p, hashSecret("one")) {
		t.Errorf("rotation after the first secret has ended = %v, %v; want two secrets, without the first", p, err)
	}
}

func TestRule_OnlyNewCredentialsAreRefusedAtTheLimit(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	for i := range MaxCredentials - 1 { // without commands, each of which would compare all secrets
		name := "c" + strconv.Itoa(i)
		tm.m.putCredential(newTestCredential(name, RoleRead, name, "orders"))
	}
	tm.mustApply(putCredentialCmd(newTestCredential("last", RoleRead, "one", "orders"), 0))
	version := tm.m.Index()

	res := tm.apply(putCredentialCmd(newTestCredential("beyond", RoleRead, "two", "orders"), 0))
	if res.Code != idem.CodeCredentialConflict || len(tm.m.Credentials().List()) != MaxCredentials {
		t.Errorf("a credential beyond the limit: code = %q with %d credentials, want %s with %d",
			res.Code, len(tm.m.Credentials().List()), idem.CodeCredentialConflict, MaxCredentials)
	}
	if res := tm.apply(putCredentialCmd(newTestCredential("last", RoleRead, "three", "orders"), version)); !res.Changed {
		t.Errorf("a new secret at the limit: result = %+v, want a change", res)
	}
}

func TestCheckCredentialRefusesInvalidFields(t *testing.T) {
	t.Parallel()
	for field, p := range map[string]*fsmpb.Credential{
		"name":       newTestCredential("No", RoleRead, "s", "orders"),
		"role":       newTestCredential("a", 5, "s", "orders"),
		"namespaces": newTestCredential("a", RoleRead, "s"),
		"secrets":    {Name: "a", Role: RoleRead, Namespaces: []string{"orders"}, Secrets: []*fsmpb.Secret{{Sha256: []byte("short")}}},
	} {
		if err := CheckCredential(p); err == nil || !strings.HasPrefix(err.Error(), field) {
			t.Errorf("CheckCredential with invalid %s = %v, want an error that begins with that field", field, err)
		}
	}
	for _, namespaces := range [][]string{{"b", "a"}, {"a", "a"}, {"*", "a"}, {"A"}} {
		if CheckCredential(newTestCredential("a", RoleRead, "s", namespaces...)) == nil {
			t.Errorf("CheckCredential accepts the invalid list of namespaces %v", namespaces)
		}
	}
}
