package gateway

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
)

// normalizePathEscapes returns the same text for paths that differ only in escaping. An escaped
// slash stays apart from a real one.
func normalizePathEscapes(escaped string) string {
	segments := strings.Split(escaped, "/")
	for i, s := range segments {
		if plain, err := url.PathUnescape(s); err == nil {
			segments[i] = strings.ReplaceAll(strings.ReplaceAll(plain, "%", "%25"), "/", "%2F")
		}
	}
	return strings.Join(segments, "/")
}

// toggleTrailingSlash adds or drops the final slash.
func toggleTrailingSlash(path string) string {
	if short, ok := strings.CutSuffix(path, "/"); ok {
		return short
	}
	return path + "/"
}

// withToggledTrailingSlash returns a copy of q whose path has gained or lost its final slash.
func withToggledTrailingSlash(q *http.Request) *http.Request {
	turned := func(u url.URL) *url.URL {
		u.RawPath = toggleTrailingSlash(u.EscapedPath())
		u.Path, _ = url.PathUnescape(u.RawPath) // EscapedPath is always valid
		return &u
	}
	out := q.WithContext(q.Context())
	out.URL, out.RequestURI = turned(*q.URL), turned(*originalRequestURL(q)).RequestURI()
	return out
}

// operationMatchesRequest reports whether an operation is the method and path of q, however the path
// is escaped.
func operationMatchesRequest(operation string, q *http.Request) bool {
	path, ok := strings.CutPrefix(operation, strings.ToUpper(q.Method)+" ")
	return ok && slices.ContainsFunc([]*url.URL{q.URL, originalRequestURL(q)}, func(u *url.URL) bool {
		sent := u.EscapedPath()
		usual := (&url.URL{Path: u.Path}).EscapedPath()
		// A long operation is a digest, which can only be compared with guesses.
		return normalizePathEscapes(path) == normalizePathEscapes(sent) ||
			operation == operationFromMethodAndPath(q.Method, sent) ||
			normalizePathEscapes(usual) == normalizePathEscapes(sent) && operation == operationFromMethodAndPath(q.Method, usual)
	})
}

// isOperationOnlyConflict reports whether err is a conflict with the same request under
// another operation.
func isOperationOnlyConflict(err error) bool {
	p, ok := errors.AsType[*idem.Error](err)
	return ok && p.Code == idem.CodeKeyConflict && strings.Contains(p.Detail, "used with another operation")
}

// adoptRecordedPathSpelling takes over the operation of the record that the call conflicts with, if that is
// another spelling of the request's path. Otherwise it returns the error for the caller.
func (c *claim) adoptRecordedPathSpelling(ctx context.Context, on *client.Client, conflict error) error {
	ctx, cancel := context.WithTimeout(ctx, c.g.timeouts.Load().claim)
	defer cancel()
	for _, key := range slices.Compact(append([]string{blockingKeyFromError(conflict, c.call.Key)}, c.call.FormerKeys...)) {
		rec, err := on.Get(ctx, client.GetRequest{Key: key})
		if errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrOverloaded) {
			return err
		}
		if err != nil || rec.Operation == c.call.Operation {
			continue
		}
		for _, q := range []*http.Request{c.in.HTTP, withToggledTrailingSlash(c.in.HTTP)} {
			if plain, ok := strings.CutSuffix(rec.Operation, c.queryDigest); ok && operationMatchesRequest(plain, q) {
				c.call.Operation, c.respelledRequest = rec.Operation, q
				return nil
			}
		}
	}
	return conflict
}

// requestWithRecordedPathSpelling returns the request in the spelling of its record. A released key is bound to
// its operation, and a router may have another handler for the other spelling.
func (c *claim) requestWithRecordedPathSpelling() *http.Request {
	return cmp.Or(c.respelledRequest, c.in.HTTP)
}

// isTrailingSlashRedirect reports whether a response only sends q on to the same path with or
// without a final slash. Routers send such a redirect before any handler has run, Django's as a 301.
func isTrailingSlashRedirect(q *http.Request, status int, location string) bool {
	if status != http.StatusMovedPermanently && status != http.StatusTemporaryRedirect && status != http.StatusPermanentRedirect {
		return false
	}
	to, err := url.Parse(location)
	isTargetHost := func(host string) bool { return sameHostAndPort(to, &url.URL{Scheme: to.Scheme, Host: host}) }
	if err != nil ||
		to.Host != "" && !slices.ContainsFunc([]string{q.Host, q.Header.Get("X-Forwarded-Host")}, isTargetHost) {
		return false
	}
	sameQuery := to.RawQuery == q.URL.RawQuery
	if a, err := url.QueryUnescape(to.RawQuery); err == nil && !sameQuery {
		b, err := url.QueryUnescape(q.URL.RawQuery)
		sameQuery = err == nil && a == b
	}
	return sameQuery && slices.ContainsFunc([]*url.URL{q.URL, originalRequestURL(q)}, func(from *url.URL) bool {
		return normalizePathEscapes(from.ResolveReference(to).EscapedPath()) ==
			toggleTrailingSlash(normalizePathEscapes(from.EscapedPath()))
	})
}
