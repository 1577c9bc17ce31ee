package idem

import (
	"encoding/json/jsontext"
	"fmt"
	"net/url"
	"strings"
)

// The kinds of a caller rule. It says how the gateways of a namespace identify callers.
const (
	CallerHeader   = "header"
	CallerWhoami   = "whoami"
	CallerFunction = "function"
	CallerNone     = "none"
)

// CheckCallerRule returns an error if the rule "kind:name", or a rule that consists of
// the kind alone, is not valid. With the empty rule callers are not told apart.
func CheckCallerRule(kind, name string) error {
	rule := kind
	if name != "" {
		rule += ":" + name
	}

	switch kind {
	case "", CallerNone, CallerFunction:
		if name != "" {
			return fmt.Errorf("%q: %s takes no name", rule, kind)
		}
		return nil
	case CallerHeader:
		if !IsHeaderName(name) {
			return fmt.Errorf("%q is not a header name such as X-User-Id", name)
		}
		for _, other := range []string{"Cookie", "Host", "Idempotency-Key"} {
			if strings.EqualFold(name, other) {
				return fmt.Errorf("%q: %s does not identify the caller: a request that is repeated could run again. "+
					"Use whoami:PATH#POINTER for users with cookies", rule, other)
			}
		}
		return nil
	case CallerWhoami:
		_, _, err := WhoamiQuestion(name)
		return err
	}
	return fmt.Errorf("%q is not a caller rule: use header:NAME, whoami:PATH#POINTER or none", rule)
}

// WhoamiQuestion returns where the rule "whoami:name" asks for the caller's identity, and where
// in the response the identity is.
func WhoamiQuestion(name string) (*url.URL, jsontext.Pointer, error) {
	const example = "as in whoami:/me#/id"
	where, pointer, ok := strings.Cut(name, "#")
	if !ok {
		return nil, "", fmt.Errorf("%q: name the path to ask and the JSON pointer to the identity, %s",
			CallerWhoami+":"+name, example)
	}
	if !strings.HasPrefix(pointer, "/") || !jsontext.Pointer(pointer).IsValid() {
		return nil, "", fmt.Errorf("%q is not a JSON pointer, %s", pointer, example)
	}
	u, err := url.Parse(where)
	if err != nil || u.User != nil ||
		(u.Host == "" || u.Scheme != "http" && u.Scheme != "https") &&
			(u.Host != "" || u.Scheme != "" || !strings.HasPrefix(u.Path, "/")) {
		return nil, "", fmt.Errorf("%q is neither a path nor a URL, %s", where, example)
	}
	return u, jsontext.Pointer(pointer), nil
}

// IsHeaderName reports whether s is valid as the name of an HTTP header.
func IsHeaderName(s string) bool {
	for i := range len(s) {
		c := s[i]
		alnum := c >= '0' && c <= '9' || c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z'
		if !alnum && !strings.ContainsRune("!#$%&'*+-.^_`|~", rune(c)) {
			return false
		}
	}
	return s != ""
}
