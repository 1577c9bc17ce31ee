package scale

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/tools/bench/setup"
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
		t.Errorf("%v", m)
	}
	for _, bad := range []string{"word\n", "onced_term two\n"} {
		if _, err := parseMetrics(bad); err == nil {
			t.Errorf("%q was read", bad)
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
		if got := number(tc.v, tc.u); got != tc.want {
			t.Errorf("%v %s: %s, want %s", tc.v, tc.u, got, tc.want)
		}
	}
	for n, want := range map[int]string{10_000: "10k", 1_000_000: "1M", 2_500_000: "2.5M", 1234: "1234"} {
		if got := sized(n); got != want {
			t.Errorf("%d: %s, want %s", n, got, want)
		}
	}
}

func TestCalls(t *testing.T) {
	t.Parallel()
	t0 := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	at := func(ms int) time.Time { return t0.Add(time.Duration(ms) * time.Millisecond) }
	k := &calls{}
	for _, c := range []struct {
		began, took int
		err         error
	}{{0, 10, nil}, {95, 10, nil}, {150, 5, nil}, {195, 40, nil}, {300, 7, nil}, {310, 1, errors.New("no")}} {
		k.all = append(k.all, call{at(c.began), time.Duration(c.took) * time.Millisecond, c.err})
	}
	during, beside, failed := k.split([]span{{at(100), at(200)}})
	if len(during) != 3 || len(beside) != 2 || failed != 1 {
		t.Errorf("during %v, beside %v, failed %d", during, beside, failed)
	}
	// Calls succeed at 10, 105, 155, 235 and 307.
	if got := k.longestGap(span{at(0), at(320)}); got != 95*time.Millisecond {
		t.Errorf("gap %s", got)
	}
	if got := k.longestGap(span{at(306), at(500)}); got != 193*time.Millisecond {
		t.Errorf("gap to the end %s", got)
	}
}

func TestSnapshotTimes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	began := time.UnixMilli(1796077115882)
	for name, took := range map[string]time.Duration{"2-100-1796077115882": 1500 * time.Millisecond, "2-50-1796077000000": time.Second, "2-120-1796077119000.tmp": time.Second} {
		meta := filepath.Join(dir, name, "meta.json")
		if err := os.MkdirAll(filepath.Dir(meta), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(meta, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chtimes(meta, began.Add(took), began.Add(took)); err != nil {
			t.Fatal(err)
		}
	}
	got, err := snapshotWrites(dir, began.Add(-time.Second))
	if err != nil || !slices.Equal(got, []float64{1.5}) {
		t.Errorf("writes %v, %v", got, err)
	}

	log := filepath.Join(dir, "log")
	err = os.WriteFile(log, []byte(`time=2026-11-30T22:18:00.000Z level=INFO msg="starting snapshot up to" node=n1 component=raft index=9
time=2026-11-30T22:18:00.500Z level=INFO msg="snapshot complete up to" node=n1 component=raft index=9
time=2026-11-30T22:18:33.908Z level=INFO msg="starting snapshot up to" node=n1 component=raft index=100
onced devel: node n1
time=2026-11-30T22:18:34.908Z level=INFO msg="snapshot complete up to" node=n1 component=raft index=100
`), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	since, _ := time.Parse(time.RFC3339, "2026-11-30T22:18:10Z")
	spans, err := snapshotSpans(log, since)
	if err != nil || len(spans) != 1 || spans[0].to.Sub(spans[0].from) != time.Second {
		t.Errorf("spans %v, %v", spans, err)
	}
}

func TestApplied(t *testing.T) {
	m, err := parseMetrics(`# TYPE onced_apply_duration_seconds histogram
onced_apply_duration_seconds_bucket{entry="sweep",le="0.001"} 90
onced_apply_duration_seconds_bucket{entry="sweep",le="0.005"} 99
onced_apply_duration_seconds_bucket{entry="sweep",le="+Inf"} 100
onced_apply_duration_seconds_bucket{entry="other",le="0.001"} 7
`)
	if err != nil {
		t.Fatal(err)
	}
	a := m.applied("sweep")
	for q, want := range map[float64]float64{0.5: 0.001, 0.99: 0.005, 1: math.Inf(1)} {
		if got := a.quantile(q); got != want {
			t.Errorf("quantile %v is %v, want %v", q, got, want)
		}
	}
	before := applied{0.001: 90, 0.005: 90, math.Inf(1): 90}
	if a.add(before, -1); a.quantile(0.5) != 0.005 || a[math.Inf(1)] != 10 {
		t.Errorf("what came later: %v", a)
	}
	if got := (applied{0.001: 0, math.Inf(1): 0}).quantile(0.99); !math.IsInf(got, 1) {
		t.Errorf("nothing measured reaches %v", got)
	}
}

func TestSweepSize(t *testing.T) {
	for want, records := range map[int][]int{1_000_000: {10_000, 1_000_000, 5_000_000}, 10_000: {10_000}, 2_000_000: {2_000_000, 5_000_000}} {
		p := planOf(setup.Options{Records: records})
		if got := p.sweepSize(); got != want {
			t.Errorf("%v: %d", records, got)
		}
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
	if got := ours.against(theirs); !strings.HasSuffix(got, want) {
		t.Error(got)
	}
}
