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

// unescaped returns the same text for paths that differ only in escaping. An escaped
// slash stays apart from a real one.
func unescaped(escaped string) string {
	segments := strings.Split(escaped, "/")
	for i, s := range segments {
		if plain, err := url.PathUnescape(s); err == nil {
			segments[i] = strings.ReplaceAll(strings.ReplaceAll(plain, "%", "%25"), "/", "%2F")
		}
	}
	return strings.Join(segments, "/")
}

// otherSlash adds or drops the final slash.
func otherSlash(path string) string {
	if short, ok := strings.CutSuffix(path, "/"); ok {
		return short
	}
	return path + "/"
}

// withOtherSlash returns a copy of q whose path has gained or lost its final slash.
func withOtherSlash(q *http.Request) *http.Request {
	turned := func(u url.URL) *url.URL {
		u.RawPath = otherSlash(u.EscapedPath())
		u.Path, _ = url.PathUnescape(u.RawPath) // EscapedPath is always valid
		return &u
	}
	out := q.WithContext(q.Context())
	out.URL, out.RequestURI = turned(*q.URL), turned(*sentURL(q)).RequestURI()
	return out
}

// spells reports whether an operation is the method and path of q, however escaped.
func spells(operation string, q *http.Request) bool {
	path, ok := strings.CutPrefix(operation, strings.ToUpper(q.Method)+" ")
	return ok && slices.ContainsFunc([]*url.URL{q.URL, sentURL(q)}, func(u *url.URL) bool {
		sent := u.EscapedPath()
		usual := (&url.URL{Path: u.Path}).EscapedPath()
		// A long operation is a digest, which can only be compared with guesses.
		return unescaped(path) == unescaped(sent) || operation == operationOf(q.Method, sent) ||
			unescaped(usual) == unescaped(sent) && operation == operationOf(q.Method, usual)
	})
}

// onlyOperationDiffers reports whether err is a conflict with the same request under
// another operation.
func onlyOperationDiffers(err error) bool {
	p, ok := errors.AsType[*idem.Error](err)
	return ok && p.Code == idem.CodeKeyConflict && strings.Contains(p.Detail, "used with another operation")
}

// respell takes over the operation of the record that the call conflicts with, if that is
// another spelling of the request's path. Otherwise it returns the error for the caller.
func (c *claim) respell(ctx context.Context, on *client.Client, conflict error) error {
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	for _, key := range slices.Compact(append([]string{keyOf(conflict, c.call.Key)}, c.call.FormerKeys...)) {
		rec, err := on.Get(ctx, client.GetRequest{Key: key})
		if errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrOverloaded) {
			return err
		}
		if err != nil || rec.Operation == c.call.Operation {
			continue
		}
		for _, q := range []*http.Request{c.in.r, withOtherSlash(c.in.r)} {
			if plain, ok := strings.CutSuffix(rec.Operation, c.query); ok && spells(plain, q) {
				c.call.Operation, c.respelt = rec.Operation, q
				return nil
			}
		}
	}
	return conflict
}

// request returns the request in the spelling of its record.
func (c *claim) request() *http.Request { return cmp.Or(c.respelt, c.in.r) }

// slashRedirect reports whether an answer only sends q on to the same path with or
// without a final slash. Routers answer so before any handler has run.
func slashRedirect(q *http.Request, status int, location string) bool {
	if status != http.StatusTemporaryRedirect && status != http.StatusPermanentRedirect {
		return false
	}
	to, err := url.Parse(location)
	if err != nil || to.Host != "" && !slices.ContainsFunc([]string{q.Host, q.Header.Get("X-Forwarded-Host")}, func(host string) bool {
		return sameHost(to, &url.URL{Scheme: to.Scheme, Host: host})
	}) {
		return false
	}
	sameQuery := to.RawQuery == q.URL.RawQuery
	if a, err := url.QueryUnescape(to.RawQuery); err == nil && !sameQuery {
		b, err := url.QueryUnescape(q.URL.RawQuery)
		sameQuery = err == nil && a == b
	}
	return sameQuery && slices.ContainsFunc([]*url.URL{q.URL, sentURL(q)}, func(from *url.URL) bool {
		return unescaped(from.ResolveReference(to).EscapedPath()) == otherSlash(unescaped(from.EscapedPath()))
	})
}
