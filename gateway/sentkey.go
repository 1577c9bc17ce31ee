package gateway

import (
	"slices"
	"strings"
)

// secretNames recognise the headers whose value is a credential. Unlike credentialNames they leave
// out those that only name a user, such as X-User-Id and X-Auth-Request-User.
var secretNames = wordsOf(
	"authorization", "authentication", "token", "key", "secret", "passw", "credential", "jwt", "bearer",
	"assertion", "signature", "sess", "cookie",
)

// looksSecret reports whether a header or cookie seems to be a credential.
func (r *Rule) looksSecret(name string) bool {
	lower := strings.ToLower(name)
	return r.isSecret(name) || secretNames.in(appendPlain(make([]byte, 0, 64), name)) ||
		strings.HasSuffix(lower, "auth") || strings.HasSuffix(lower, "sid")
}

// namedBySecret reports whether the caller's identity in a name seems to be a credential. A
// function may have taken it from any header or cookie.
func (c *claim) namedBySecret(n named) bool {
	if n.by.Kind != CallerFunction {
		return n.by.Kind == CallerHeader && c.rule.looksSecret(n.by.Name)
	}
	isIdentity := func(line string) bool { // also after a scheme, such as Bearer
		return line == n.who || line[strings.LastIndexByte(line, ' ')+1:] == n.who
	}
	for name, lines := range c.in.r.Header {
		if slices.ContainsFunc(lines, isIdentity) && c.rule.looksSecret(name) && !c.rule.readsKeyFrom(name) {
			return true
		}
	}
	return slices.ContainsFunc(cookiesOf(c.in.r), func(cookie [2]string) bool {
		return cookie[1] == n.who && c.rule.looksSecret(cookie[0])
	})
}

// sentKey returns the key as it was sent, if the record should show it beside its digest. names are
// the key under each caller rule. With the sent key, a credential could be guessed from any of them.
func (c *claim) sentKey(names []named) string {
	if c.rule.Mode == Observe || !slices.ContainsFunc(names, func(n named) bool { return isDigest(n.key) }) {
		return ""
	}
	keep := !slices.ContainsFunc(names, c.namedBySecret)
	if c.rule.KeepSentKey != nil {
		keep = *c.rule.KeepSentKey
	}
	if !keep {
		return ""
	}
	return c.id.sent
}

// isDigest reports whether idem.StoredKey has replaced a key with its digest.
func isDigest(key string) bool {
	return strings.HasPrefix(key, "sent:") || strings.HasPrefix(key, "caller:")
}
