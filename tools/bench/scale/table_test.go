package scale

import (
	"strings"
	"testing"
)

func TestNumbersAreFormattedWithUnitsOrShortened(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		v    float64
		u    unit
		want string
	}{
		{1234567, whole, "1,234,567"},
		{0, whole, "0"},
		{999.6, milliseconds, "1,000 ms"},
		{12.34, milliseconds, "12.3 ms"},
		{0.01234, seconds, "0.0123 s"},
		{286, megabytes, "286 MB"},
	} {
		if got := withUnit(tc.v, tc.u); got != tc.want {
			t.Errorf("formatting %v with the unit %q = %s, want %s", tc.v, tc.u, got, tc.want)
		}
	}
	for n, want := range map[int]string{10_000: "10k", 1_000_000: "1M", 2_500_000: "2.5M", 1234: "1234"} {
		if got := shortCount(n); got != want {
			t.Errorf("short form of %d = %s, want %s", n, got, want)
		}
	}
}

func TestFiguresOfTwoBuildsArePairedByName(t *testing.T) {
	var ours, theirs figures
	ours.add("worst", 3, seconds, "")
	ours.add("only here", 1, whole, "")
	ours.add("worst", 8, seconds, "")
	theirs.add("worst", 6, seconds, "")
	theirs.add("worst", 2, seconds, "")
	const want = "| worst | 3 s | 6 s | 0.5x |\n| only here | 1 | – | – |\n| worst | 8 s | 2 s | 4x |\n"
	if got := ours.markdownAgainst(theirs); !strings.HasSuffix(got, want) {
		t.Errorf("table against another build:\n%swant at its end:\n%s", got, want)
	}
}
