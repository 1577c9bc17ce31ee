package bench

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestResultTextShowsThroughputLatencyAndErrors(t *testing.T) {
	t.Parallel()
	r := sampleResult()
	r.Errors = map[string]int64{}
	r.Storm = &StormCount{Keys: 120, Grants: 119}
	r.WithoutStorm = &Result{LatencyMs: Latency{P99: 12.55}}
	want := `lifecycle, 64 clients, 8.00 s

operations       40960      5118 a second
latency ms       p50 11.9   p90 18.2   p99 25.1  p99.9 40.9   max 61.3
without storm    p50 0.000  p90 0.000  p99 12.6  p99.9 0.000  max 0.000
p99 with storm   2.00 times that without
storm            120 keys     119 grants  0 of them double
CPU us for each  client 41.5  servers 190
errors           none
`
	if d := cmp.Diff(want, r.Text()); d != "" {
		t.Errorf("the result's text differs (-want +got):\n%s", d)
	}
	if text := sampleResult().Text(); !strings.Contains(text, "error            not_sent") {
		t.Errorf("the result's text has no line for the error not_sent:\n%s", text)
	}
}

func TestComparisonOfTwoResultsShowsRatios(t *testing.T) {
	t.Parallel()
	before, now := sampleResult(), sampleResult()
	now.OpsPerSecond *= 2
	now.LatencyMs.P50 /= 4
	now.ServerCpuUs = 0
	now.Clients = 32
	got := now.Compared(before)
	for _, want := range []string{
		"operations a second    5118  10236   2.00", "p50 ms    11.9   2.98   0.25", "max ms    61.3   61.3   1.00",
		"servers CPU us for each     190  0.000   0.00", "not the same load: lifecycle with 64 clients before, lifecycle with 32 now",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the comparison lacks %q:\n%s", want, got)
		}
	}
	if same := before.Compared(before); strings.Contains(same, "not the same load") {
		t.Errorf("a result that is compared with itself is called another load:\n%s", same)
	}
}
