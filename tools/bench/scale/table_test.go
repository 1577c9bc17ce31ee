package scale

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func TestParseMetrics(t *testing.T) {
	t.Parallel()
	m, err := parseMetrics(`# HELP onced_records Records.
# TYPE onced_records gauge
onced_records{namespace="a b",status="committed"} 7
onced_records{namespace="default",status="expired"} 3
onced_records_other 100
# TYPE onced_term gauge
onced_term 2
# TYPE go_memstats_alloc_bytes gauge
go_memstats_alloc_bytes 1.114592e+06
`)
	if err != nil {
		t.Fatal(err)
	}
	if m.sum("onced_term") != 2 || m.sum("go_memstats_alloc_bytes") != 1114592 || m.sum("onced_records") != 10 {
		t.Errorf("parsed metrics = %v, want term 2, 1114592 allocated bytes and 10 records", m)
	}
	for _, bad := range []string{"word\n", "onced_term two\n"} {
		if _, err := parseMetrics(bad); err == nil {
			t.Errorf("parsing the malformed metrics %q succeeded, want an error", bad)
		}
	}
}

func TestNumber(t *testing.T) {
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

func TestCalls(t *testing.T) {
	t.Parallel()
	t0 := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	at := func(ms int) time.Time { return t0.Add(time.Duration(ms) * time.Millisecond) }
	calls := &callLog{}
	for _, c := range []struct {
		began, took int
		err         error
	}{{0, 10, nil}, {95, 10, nil}, {150, 5, nil}, {195, 40, nil}, {300, 7, nil}, {310, 1, errors.New("no")}} {
		calls.all = append(calls.all, timedCall{at(c.began), time.Duration(c.took) * time.Millisecond, c.err})
	}
	during, beside, failed := calls.splitLatencies([]timeSpan{{at(100), at(200)}})
	if len(during) != 3 || len(beside) != 2 || failed != 1 {
		t.Errorf("calls in the span = %v, outside = %v, failed = %d, want 3, 2 and 1 calls", during, beside, failed)
	}
}

func TestFiguresAgainstAnotherBuild(t *testing.T) {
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
