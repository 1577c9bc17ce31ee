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

// operationMatchesRoute reports whether a record's operation is that of a request on a logged route.
func operationMatchesRoute(operation, route string) bool {
	if !guardOperation.MatchString(operation) {
		return operation != "" && normalizeRoute(operation) == route
	}
	recorded := requestLine.FindStringSubmatch(normalizeRoute(operation))
	logged := requestLine.FindStringSubmatch(route)
	if logged[1] != "" && !strings.EqualFold(logged[1], recorded[1]) {
		return false
	}
	return hasDigestForPath(operation) || pathSuffixesMatch(splitPathSegments(recorded[2]), splitPathSegments(logged[2]))
}

// hasDigestForPath reports whether an operation is that of a request whose path is too long.
func hasDigestForPath(operation string) bool {
	m := guardOperation.FindStringSubmatch(operation)
	return m != nil && m[1] != "/"
}

// operationWithoutIDs returns an operation with * for its ids, also where only the logged route
// shows one. Unlike the route, it keeps a prefix, behind which another service may stand.
func operationWithoutIDs(operation, route string) string {
	segments, logged := strings.Split(normalizeRoute(operation), "/"), splitPathSegments(requestLine.FindStringSubmatch(route)[2])
	for i := 1; i < len(segments) && i <= len(logged); i++ {
		if isIDPlaceholder(logged[len(logged)-i]) {
			segments[len(segments)-i] = "*"
		}
	}
	return strings.Join(segments, "/")
}

func splitPathSegments(path string) []string {
	if plain, err := url.PathUnescape(path); err == nil {
		path = plain
	}
	return strings.FieldsFunc(strings.ToLower(path), func(r rune) bool { return r == '/' })
}

// pathSuffixesMatch reports whether two paths differ only in their ids, and in a prefix that a proxy
// has added or removed. They must have a name in common, because an id stands for any segment.
func pathSuffixesMatch(a, b []string) bool {
	named := slices.Equal(a, b)
	for i := 1; i <= min(len(a), len(b)); i++ {
		x, y := a[len(a)-i], b[len(b)-i]
		switch {
		case isIDPlaceholder(x) || isIDPlaceholder(y):
		case x != y:
			return false
		default:
			named = true
		}
	}
	return named
}

// isIDPlaceholder reports whether a segment stands for an id: *, {id}, :id or <id>.
func isIDPlaceholder(segment string) bool { return strings.ContainsAny(segment[:1], "*{:<") }
