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

// readsSecret reports whether c identifies callers by a header that looks like a credential.
func (r *Rule) readsSecret(c Caller) bool {
	if c.Kind != CallerHeader {
		return false
	}
	name := strings.ToLower(c.Name)
	return r.isSecret(c.Name) || secretNames.in(appendPlain(make([]byte, 0, 64), name)) ||
		strings.HasSuffix(name, "auth") || strings.HasSuffix(name, "-sid")
}

// sentKey returns the key as it was sent, if the record should show it beside its digest. names are
// the key under each caller rule. With the sent key, a credential could be guessed from any of them.
func (c *claim) sentKey(names []named) string {
	if c.rule.Mode == Observe || !slices.ContainsFunc(names, func(n named) bool { return isDigest(n.key) }) {
		return ""
	}
	keep := !slices.ContainsFunc(names, func(n named) bool { return c.rule.readsSecret(n.by) })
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
