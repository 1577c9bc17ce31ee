package restore

import "testing"

func FuzzParseUntil(f *testing.F) {
	for _, text := range []string{"812", "0", "", "-1", "2026-12-17T13:00:00Z", "2026-12-17T13:00:00.25+01:00", "1970-01-01T00:00:00Z", "2026-12-17"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		// The zero value would restore all of the archive.
		if until, err := ParseUntil(text); err == nil && (until.Index > 0) == (until.Time > 0) {
			t.Errorf("ParseUntil(%q) = %+v, want either an index or a time", text, until)
		}
	})
}
