package bench

import "testing"

func TestSLOIsParsedAndReportsMisses(t *testing.T) {
	t.Parallel()
	r := sampleResult()
	for _, c := range []struct{ slo, missed string }{
		{"p99<26ms", ""},
		{"p99<25.1ms", "p99<25.1ms: p99 was 25.1 ms"}, // equal to the limit is not below it
		{" p50 < 12ms , max<1s, opsPerSecond > 5000", ""},
		{"p50<11ms", "p50<11ms: p50 was 11.9 ms"},
		{"p90<1s,p99.9<40ms", "p99.9<40ms: p99.9 was 40.9 ms"},
		{"max<60ms", "max<60ms: max was 61.3 ms"},
		{"opsPerSecond>6000", "opsPerSecond>6000: 5118 were done a second"},
	} {
		all, err := ParseSLO(c.slo)
		if err != nil {
			t.Error(err)
		}

		missed := ""
		for _, o := range all {
			missed += o.Missed(r)
			if o.Missed(&Result{}) == "" {
				t.Errorf("the SLO %s is met by a result without operations", c.slo)
			}
		}
		if missed != c.missed {
			t.Errorf("the SLO %s reports the miss %q, want %q", c.slo, missed, c.missed)
		}
	}

	for _, bad := range []string{
		"", "p99", "p99>8ms", "p98<8ms", "p99<8", "p99<0s", "p99<-1ms",
		"opsPerSecond<5", "opsPerSecond>x", "opsPerSecond>NaN", "p99<8ms,", "p99<=8ms",
	} {
		if all, err := ParseSLO(bad); err == nil {
			t.Errorf("ParseSLO(%q) = %+v, want an error", bad, all)
		}
	}
}
