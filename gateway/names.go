package gateway

import (
	"net/http"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// names recognises headers and cookies by words in their names. Services use thousands
// of such names, so a list of complete names would always miss somebody's session, and
// another caller would see that session's answers.
type names struct{ words, except *wordList }

// wordList has words of two letters or more, by their first letter.
type wordList [256][]string

func wordsOf(words ...string) *wordList {
	l := new(wordList)
	for _, word := range words {
		l[word[0]] = append(l[word[0]], word)
	}
	return l
}

// in reports whether text contains one of the words.
func (l *wordList) in(text []byte) bool {
	for ; len(text) > 1; text = text[1:] {
		for _, word := range l[text[0]] {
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
	credentialNames = names{
		words: wordsOf(
			"auth", "token", "key", "secret", "password", "credential", "jwt", "assertion", "oidc", "cert",
			"sess", "sid", "login", "loggedin", "remember", "aspnetcorecookies",
			"user", "email", "identity", "principal", "consumer", "customer", "member",
		),
		// Values that change with each request, or do not identify the sender.
		except: wordsOf("idempotency", "csrf", "xsrf", "captcha", "useragent", "userip"),
	}
	// accountNames recognise headers that choose one of a caller's accounts.
	accountNames = names{
		words:  wordsOf("account", "tenant", "org", "project", "workspace", "merchant", "company", "behalf", "impersonat", "stripecontext"),
		except: wordsOf(),
	}
)

// ordinary are names that nearly every request has, and that need no search.
var ordinary = []string{"Accept", "Accept-Encoding", "Content-Length", "Content-Type", "Idempotency-Key", "User-Agent", correlationHeader}

// has reports whether a name contains one of the words, however it is written.
func (n names) has(name string) bool {
	if slices.Contains(ordinary, name) {
		return false
	}
	plain := appendPlain(make([]byte, 0, 64), name)
	return n.words.in(plain) && !n.except.in(plain) &&
		!strings.HasPrefix(http.CanonicalHeaderKey(name), "Sec-") // set by the browser
}

// appendPlain appends a name in lower case, without its separators.
func appendPlain(b []byte, name string) []byte {
	for _, r := range name {
		if r != '-' && r != '_' && r != '.' {
			b = utf8.AppendRune(b, unicode.ToLower(r))
		}
	}
	return b
}

// namesIn returns the names in h that match, sorted.
func namesIn(h http.Header, match func(name string) bool) (list []string) {
	for name := range h {
		if match(name) {
			list = append(list, name)
		}
	}
	slices.Sort(list)
	return list
}
