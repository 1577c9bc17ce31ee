package gateway

import (
	"net/http"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/onced/onced/gateway/internal/recording"
)

// headerNameMatcher recognises headers and cookies by words in their names. Services use thousands
// of such names, so a list of complete names would always miss somebody's session, and
// another caller would see that session's responses.
type headerNameMatcher struct{ words, except *substringMatcher }

// substringMatcher has words of two letters or more, indexed by their first letter.
type substringMatcher [256][]string

func newSubstringMatcher(words ...string) *substringMatcher {
	l := new(substringMatcher)
	for _, word := range words {
		l[word[0]] = append(l[word[0]], word)
	}
	return l
}

// occursIn reports whether text contains one of the words.
func (m *substringMatcher) occursIn(text []byte) bool {
	for ; len(text) > 1; text = text[1:] {
		for _, word := range m[text[0]] {
			if word[1] == text[1] && len(word) <= len(text) && word == string(text[:len(word)]) {
				return true
			}
		}
	}
	return false
}

var (
	// credentialNames recognise credentials if a rule names none. If a header is
	// recognised by mistake and its value changes between two tries, the second try is
	// refused.
	credentialNames = headerNameMatcher{
		words: newSubstringMatcher(
			"auth", "token", "key", "secret", "password", "credential", "jwt", "assertion", "oidc", "cert",
			"sess", "sid", "login", "loggedin", "remember", "aspnetcorecookies",
			"user", "email", "identity", "principal", "consumer", "customer", "member",
		),
		// Values that change with each request, or do not identify the sender.
		except: newSubstringMatcher("idempotency", "csrf", "xsrf", "captcha", "useragent", "userip"),
	}
	// accountNames recognise headers that choose one of a caller's accounts.
	accountNames = headerNameMatcher{
		words: newSubstringMatcher("account", "tenant", "org", "project", "workspace", "merchant", "company",
			"behalf", "impersonat", "stripecontext"),
		except: newSubstringMatcher(),
	}
)

// commonHeaders are names that nearly every request has, and that need no search.
var commonHeaders = []string{
	"Accept", "Accept-Encoding", "Content-Length", "Content-Type", "Idempotency-Key", "User-Agent", recording.CorrelationHeader,
}

// matches reports whether a name contains one of the words, however it is written.
func (n headerNameMatcher) matches(name string) bool {
	if slices.Contains(commonHeaders, name) {
		return false
	}
	plain := appendLowerWithoutSeparators(make([]byte, 0, 64), name)
	return n.words.occursIn(plain) && !n.except.occursIn(plain) &&
		!strings.HasPrefix(http.CanonicalHeaderKey(name), "Sec-") // set by the browser
}

// appendLowerWithoutSeparators appends a name in lower case, without its separators.
func appendLowerWithoutSeparators(b []byte, name string) []byte {
	for _, r := range name {
		if r != '-' && r != '_' && r != '.' {
			b = utf8.AppendRune(b, unicode.ToLower(r))
		}
	}
	return b
}

// matchingHeaderNames returns the names in h that match, sorted.
func matchingHeaderNames(h http.Header, match func(name string) bool) (list []string) {
	for name := range h {
		if match(name) {
			list = append(list, name)
		}
	}
	slices.Sort(list)
	return list
}
