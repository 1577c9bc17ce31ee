package reconcile

import (
	"net/url"
	"regexp"
	"slices"
	"strings"
)

var (
	// guardOperation matches the operation that a guard records, unless its route names another.
	guardOperation = regexp.MustCompile(`^[A-Z]+ (/|sha256)`)

	// requestLine matches a method, if there is one, and a path, which may be part of a URL.
	requestLine = regexp.MustCompile(`^(?:([A-Za-z]+) +)?(?:https?://[^/]*)?(\S*)`)
)

// isOperationOf reports whether a record's operation is that of a request on a logged route.
func isOperationOf(operation, route string) bool {
	if !guardOperation.MatchString(operation) {
		return operation != "" && routeOf(operation) == route
	}
	recorded := requestLine.FindStringSubmatch(routeOf(operation))
	logged := requestLine.FindStringSubmatch(route)
	if logged[1] != "" && !strings.EqualFold(logged[1], recorded[1]) {
		return false
	}
	isDigest := strings.HasPrefix(recorded[2], "sha256") // of a path that is too long
	return isDigest || endAlike(segmentsOf(recorded[2]), segmentsOf(logged[2]))
}

func segmentsOf(path string) []string {
	if plain, err := url.PathUnescape(path); err == nil {
		path = plain
	}
	return strings.FieldsFunc(strings.ToLower(path), func(r rune) bool { return r == '/' })
}

// endAlike reports whether two paths differ only in their ids, and in a prefix that a proxy
// has added or removed. They must have a name in common, because an id stands for any segment.
func endAlike(a, b []string) bool {
	named := slices.Equal(a, b)
	for i := 1; i <= min(len(a), len(b)); i++ {
		x, y := a[len(a)-i], b[len(b)-i]
		switch {
		case isPlaceholder(x) || isPlaceholder(y):
		case x != y:
			return false
		default:
			named = true
		}
	}
	return named
}

// isPlaceholder reports whether a segment stands for an id: *, {id}, :id or <id>.
func isPlaceholder(segment string) bool { return strings.ContainsAny(segment[:1], "*{:<") }
