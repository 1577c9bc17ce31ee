package gateway

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/onced/onced/idem"
)

// Credential is a header or cookie that identifies the sender of a request.
type Credential struct {
	Kind string // header or cookie
	Name string
}

// UnmarshalText parses a name such as "header:X-Api-Key" or "cookie:session".
func (c *Credential) UnmarshalText(b []byte) error {
	kind, name, _ := strings.Cut(strings.TrimSpace(string(b)), ":")
	read := Credential{kind, name}
	if kind == "header" {
		read.Name = http.CanonicalHeaderKey(name)
	}
	if err := read.validate(); err != nil {
		return err
	}
	*c = read
	return nil
}

func (c Credential) validate() error {
	switch {
	case c.Kind != "header" && c.Kind != "cookie":
		return fmt.Errorf("%q is not a credential: use header:NAME or cookie:NAME", c.Kind+":"+c.Name)
	case !idem.IsHeaderName(c.Name):
		return fmt.Errorf("%q is not a valid %s name", c.Name, c.Kind)
	case c.Kind == "header" && c.Name == "Cookie":
		return fmt.Errorf("cookies change between requests: use the name of the session cookie, as in cookie:session")
	}
	return nil
}

// secrets are headers that only their owner knows, so whoever sends one is its owner.
var secrets = []string{
	"Authorization", "Proxy-Authorization", "X-Api-Key", "Api-Key", "Apikey", "Api_key", "X-Auth-Token", "X-Access-Token",
	"X-Session-Token", "Private-Token", "X-Goog-Api-Key", "Ocp-Apim-Subscription-Key",
}

// isSecret reports whether a header is accepted from every address.
func (r *Rule) isSecret(header string) bool {
	if r.Credentials == nil {
		return slices.Contains(secrets, header)
	}
	return slices.Contains(r.Credentials, Credential{"header", header})
}

// compares reports whether a header or cookie belongs to the credentials of a request.
func (r *Rule) compares(kind, name string) bool {
	if r.Credentials == nil {
		return credentialNames.has(name)
	}
	return slices.ContainsFunc(r.Credentials, func(c Credential) bool {
		return c.Kind == kind && (kind == "header" && sameHeader(c.Name, name) || strings.EqualFold(c.Name, name))
	})
}

// credentialsOf returns the credentials of a request, each part with its length, or nil
// if there are none. In a middleware they include the client's TLS certificate.
func (r *Rule) credentialsOf(q *http.Request) (shown []byte) {
	add := func(name, value string) { shown = appendPart(appendPart(shown, name), value) }
	for _, name := range namesIn(q.Header, func(name string) bool { return r.compares("header", name) }) {
		for _, line := range q.Header[name] {
			add(name, line)
		}
	}
	for _, c := range cookiesOf(q) {
		if r.compares("cookie", c[0]) {
			add("cookie "+c[0], c[1])
		}
	}
	if q.TLS != nil && len(q.TLS.PeerCertificates) > 0 {
		add("certificate", string(q.TLS.PeerCertificates[0].Raw))
	}
	return shown
}

// cookiesOf returns the cookies of a request, sorted by name, each as it was sent.
// net/http would drop those with values that it does not accept, such as a JSON
// document.
func cookiesOf(q *http.Request) (cookies [][2]string) {
	for _, line := range q.Header["Cookie"] {
		for part := range strings.SplitSeq(line, ";") {
			name, value, _ := strings.Cut(part, "=")
			cookies = append(cookies, [2]string{strings.TrimSpace(name), strings.TrimSpace(value)})
		}
	}
	slices.SortStableFunc(cookies, func(a, b [2]string) int { return strings.Compare(a[0], b[0]) })
	return cookies
}

const (
	// passwordRounds makes it slow to guess a password from its digest. A token has too
	// many possible values to be guessed, however fast that is.
	passwordRounds = 20_000
	passwordAge    = time.Hour
	passwordsKept  = 10_000
)

// credentialHash returns the digest with which the cluster compares q's credentials, or ""
// if there are none. All gateways compute the same digest. It differs for each key, so
// that the log does not show which keys belong to the same caller. If the credentials
// include a password, the digest is slow to compute, so that nobody can find the
// password by guessing. salt is the namespace, except in missalted.
func (g *Guard) credentialHash(q *http.Request, shown []byte, namespace, salt, key string) string {
	if shown == nil {
		return ""
	}
	secret := sha256.Sum256(append([]byte("onced credentials 1\n"), shown...))
	if hasPassword(q) {
		salted := sha256.Sum256(append(secret[:], salt...))
		slow, known := g.passwords.get(salted)
		if !known {
			b, err := pbkdf2.Key(sha256.New, string(shown), []byte("onced password 1 "+salt), passwordRounds, sha256.Size)
			if err != nil {
				panic(err) // only for lengths that FIPS 140 does not allow, and these are allowed
			}
			slow = [sha256.Size]byte(b)
			g.passwords.put(salted, slow)
		}
		secret = slow
	}
	return hashFor(secret[:], namespace, key)
}

func hasPassword(q *http.Request) bool {
	scheme, _, _ := strings.Cut(q.Header.Get("Authorization"), " ")
	return strings.EqualFold(scheme, "Basic")
}

// mostMissalted limits the slow digests that a wrong password costs.
const mostMissalted = 8

// missalted returns the hashes that earlier versions may have stored for the caller. They
// salted a password with the namespace in which they had met it first.
func (c *claim) missalted() (hashes []string) {
	c.g.mu.Lock()
	salts := slices.Sorted(maps.Keys(c.g.namespaces))
	c.g.mu.Unlock()
	for _, key := range c.passwordKeys {
		for _, salt := range salts {
			if salt != c.ns.Namespace() && len(hashes) < mostMissalted {
				hashes = append(hashes, c.g.credentialHash(c.in.r, c.rule.credentialsOf(c.in.r), c.ns.Namespace(), salt, key))
			}
		}
	}
	return hashes
}

// identityHash replaces credentialHash when the caller's identity is known. It includes
// the caller rule: if a later rule gives another caller the same identity, that caller
// must not see these outcomes.
func identityHash(c Caller, id, key string) string {
	return hashFor([]byte("onced identity 1\n"+c.String()+"\n"+id), "", key)
}

func hashFor(secret []byte, namespace, key string) string {
	mac := hmac.New(sha256.New, secret)
	fmt.Fprintf(mac, "%d %s %s", len(namespace), namespace, key)
	return "sha256-" + hex.EncodeToString(mac.Sum(nil))
}
