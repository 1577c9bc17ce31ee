package gateway

import (
	"slices"
	"strings"
)

// secretNames recognise the headers whose value is a credential. Unlike credentialNames they leave
// out those that only name a user, such as X-User-Id and X-Auth-Request-User.
var secretNames = newSubstringMatcher(
	"authorization", "authentication", "token", "key", "secret", "passw", "credential", "jwt", "bearer",
	"assertion", "signature", "sess", "cookie",
)

// looksLikeCredential reports whether a header or cookie seems to be a credential.
func (r *Rule) looksLikeCredential(name string) bool {
	lower := strings.ToLower(name)
	return r.isSelfAuthenticatingHeader(name) || secretNames.occursIn(appendLowerWithoutSeparators(make([]byte, 0, 64), name)) ||
		strings.HasSuffix(lower, "auth") || strings.HasSuffix(lower, "sid")
}

// isCallerIDSecret reports whether the caller's identity in n seems to be a credential. A
// function may have taken it from any header or cookie.
func (c *claim) isCallerIDSecret(n callerScopedKey) bool {
	if n.callerRule.Kind != CallerFunction {
		return n.callerRule.Kind == CallerHeader && c.rule.looksLikeCredential(n.callerRule.Name)
	}
	isIdentity := func(line string) bool { // also after a scheme, such as Bearer
		return line == n.identity || line[strings.LastIndexByte(line, ' ')+1:] == n.identity
	}
	for name, lines := range c.in.HTTP.Header {
		if slices.ContainsFunc(lines, isIdentity) && c.rule.looksLikeCredential(name) && !c.rule.readsKeyFromHeader(name) {
			return true
		}
	}
	return slices.ContainsFunc(parseCookies(c.in.HTTP), func(cookie [2]string) bool {
		return cookie[1] == n.identity && c.rule.looksLikeCredential(cookie[0])
	})
}

// unhashedKeyToStore returns the key as it was sent, if the record should show it beside its digest. names
// has the key under each caller rule. With the sent key, a credential could be guessed from any of
// them.
func (c *claim) unhashedKeyToStore(names []callerScopedKey) string {
	if c.rule.Mode == Observe || !slices.ContainsFunc(names, func(n callerScopedKey) bool { return isHashedKey(n.key) }) {
		return ""
	}
	keep := !slices.ContainsFunc(names, c.isCallerIDSecret)
	if c.rule.KeepSentKey != nil {
		keep = *c.rule.KeepSentKey
	}
	if !keep {
		return ""
	}
	return c.requestKey.sent
}

// isHashedKey reports whether idem.StoredKey has replaced a key with its digest.
func isHashedKey(key string) bool {
	return strings.HasPrefix(key, "sent:") || strings.HasPrefix(key, "caller:")
}
