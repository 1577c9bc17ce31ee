package pathmatch

import (
	"regexp"
	"strings"
	"testing"
)

func FuzzSegmentMatches(f *testing.F) {
	for _, seed := range [][2]string{{"/:capture", "7:capture"}, {"a/a", "aa"}, {"/./", "a.b.c"}, {"//", "a"}, {"v/-/.x", "V1-.x"}} {
		f.Add(seed[0], seed[1])
	}
	f.Fuzz(func(t *testing.T, want, got string) {
		if strings.ContainsFunc(want+got, func(r rune) bool { return r > '~' }) || len(want) > 100 {
			return
		}
		pattern := regexp.MustCompile("(?is)^" + strings.ReplaceAll(regexp.QuoteMeta(want), wildcard, ".+") + "$")
		if fits := segmentMatches(want, got); fits != pattern.MatchString(got) {
			t.Errorf("segmentMatches(%q, %q) = %v, but the equivalent regexp disagrees", want, got, fits)
		}
	})
}
