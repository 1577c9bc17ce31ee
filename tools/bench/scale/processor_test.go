package scale

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestCPUReportIsPerNodeAndNeedsASteadyState(t *testing.T) {
	t.Parallel()
	before := clusterUsage{seconds: []float64{5, 6, 7}, records: 1e6, term: 2}
	for _, tc := range []struct {
		added, records, term float64
		want                 string
	}{
		{10_000, 1e6, 2, "leader for a record | 300 µs |  |\n| processor time of a follower for a record | 200 µs | the other: 100 µs |\n<nil>"},
		{10_000, 1e6, 3, "an election"},
		{5_000, 1e6, 2, "served 500 operations a second"},
		{10_000, 1e6 + 4_000, 2, "10000 records were added, and 6000 removed"},
	} {
		after := clusterUsage{at: before.at.Add(10 * time.Second), seconds: []float64{8, 7, 9}, records: tc.records, term: tc.term}
		var all figures
		err := reportUsage(&all, before, after, tc.added)
		if got := fmt.Sprint(all.markdown(), err); !strings.Contains(got, tc.want) {
			t.Errorf("report of the usage, and its error:\n%s\nwant it to contain %q", got, tc.want)
		}
	}
}
