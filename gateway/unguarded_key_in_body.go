package gateway

import (
	"bytes"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// Where keys are optional, a request with a key in a field that the route does not read passes
// unguarded. This file finds such fields, so that the guard can warn.

// maxSearchedBody is how much of a keyless body is searched.
const maxSearchedBody = 64 << 10

// fieldValue matches what follows a field's name if the field has a text or a number: in JSON, in
// a GraphQL document inside JSON, in a query or form, and in a multipart form.
var fieldValue = regexp.MustCompile(`^(?:\\?"?\s*:\s*(?:\\?"[^"\\]|\d)|(?:\]|%5[Dd])?=[^&]|\]?"\r\n)`)

// findIdempotencyKeyLikeField returns the name of a field that looks like a key, or "". It searches the bytes, so
// that it works for the beginning of a body too.
func (r *Rule) findIdempotencyKeyLikeField(text []byte) string {
	for _, word := range r.idempotencyKeyNameFragments() {
		for end := 0; ; {
			i := bytes.Index(text[end:], []byte(word))
			if i < 0 {
				break
			}
			start := end + i
			end = start + len(word)
			for start > 0 && isBodyFieldNameChar(text[start-1]) {
				start--
			}
			for end < len(text) && isBodyFieldNameChar(text[end]) {
				end++
			}
			if start > 0 && text[start-1] == '%' { // the digits of an escaped bracket
				start = min(start+2, end)
			}
			if end-start <= 64 && fieldValue.Match(text[end:min(end+64, len(text))]) {
				return string(text[start:end])
			}
		}
	}
	return ""
}

func isBodyFieldNameChar(c byte) bool {
	return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '_' || c == '-'
}

// idempotencyKeyNameFragments returns the parts of names that show a key. The route's own name for it counts, unless
// it is as common as id or key.
func (r *Rule) idempotencyKeyNameFragments() []string {
	words := []string{"dempoten", "DEMPOTEN"}
	for _, k := range r.Keys {
		name := k.Name[strings.LastIndex(k.Name, "/")+1:]
		if (k.Kind == FromBody || k.Kind == FromQuery) && len(name) > len("key") {
			words = append(words, name)
		}
	}
	return words
}

// warnIfKeyInUnreadField reports whether a request that passes for lack of a key seems to have one in its
// query, or in the part of its body that is given.
func (g *Guard) warnIfKeyInUnreadField(q *http.Request, rule *Rule, body []byte) bool {
	if slices.Contains(readOnlyMethods, strings.ToUpper(q.Method)) {
		return false
	}
	why := "but its route reads keys only from " + formatKeySources(rule.Keys)
	if name := rule.findIdempotencyKeyLikeField([]byte(q.URL.RawQuery)); name != "" {
		g.warnOfIgnoredIdempotencyKey(q, "query parameter "+name, why,
			"next", "if it is the key, add query:NAME to the route's key")
		return true
	}
	if name := rule.findIdempotencyKeyLikeField(body[:min(len(body), maxSearchedBody)]); name != "" {
		g.warnOfIgnoredIdempotencyKey(q, "field "+name, why,
			"next", "if it is the key, add body:POINTER to the route's key, as in body:/variables/input/"+name)
		return true
	}
	return false
}

// bodyPrefixCapture keeps the beginning of a body while the service reads it.
type bodyPrefixCapture struct {
	io.ReadCloser
	mu   sync.Mutex // a proxy may go on reading after the response
	seen []byte
}

// Read implements io.Reader.
func (b *bodyPrefixCapture) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.seen = append(b.seen, p[:min(n, maxSearchedBody-len(b.seen))]...)
	return n, err
}

func (b *bodyPrefixCapture) bytes() []byte {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.seen
}
