package scale

import "testing"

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
