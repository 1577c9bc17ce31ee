package gateway

import (
	"net/http"
	"slices"
	"strings"
	"testing"
)

// Which names are recognised decides stored digests.
func FuzzHeaderNameMatcher(f *testing.F) {
	for _, s := range []string{
		"", "k", "X-Api-Key", "x_a.u-TH", "sec-token", "sec-to ken", "User-Agent",
		"\u212Aey", "s\u0130d", "ke\xffy", "X-Org", "or", strings.Repeat("x", 80) + "sid",
	} {
		f.Add(s)
	}
	for _, s := range commonHeaders {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, name string) {
		plain := strings.NewReplacer("-", "", "_", "", ".", "").Replace(strings.ToLower(name))
		in := func(l *substringMatcher) bool {
			return slices.ContainsFunc(slices.Concat(l[:]...), func(word string) bool { return strings.Contains(plain, word) })
		}
		for _, n := range []headerNameMatcher{credentialNames, accountNames} {
			if want := !strings.HasPrefix(http.CanonicalHeaderKey(name), "Sec-") && in(n.words) && !in(n.except); n.matches(name) != want {
				t.Errorf("matches(%q) = %v, want %v", name, !want, want)
			}
		}
	})
}
