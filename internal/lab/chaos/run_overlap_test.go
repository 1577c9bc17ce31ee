package chaos

import (
	"testing"

	"github.com/onced/onced/internal/localcluster"
)

func TestARunOfDistantNodesMustShowOverlappingEntries(t *testing.T) {
	const metric = "# HELP onced_overlapping_entries_total 9\nonced_overlapping_entries_total "
	first, restarted := new(localcluster.Process), new(localcluster.Process)
	type poll struct {
		process *localcluster.Process
		metrics string
	}
	for _, c := range []struct {
		name   string
		forced bool
		polls  []poll
		want   int
		fails  bool
	}{
		{name: "a restart", polls: []poll{{first, metric + "3\n"}, {first, metric + "1.2e+06\n"}, {restarted, metric + "7\n"}}, want: 1_200_007},
		{name: "none", polls: []poll{{first, metric + "0\n"}}, fails: true},
		{name: "a release without overlap", polls: []poll{{first, "onced_log_entries_total 5\n"}}},
		{name: "forced, and never reported", forced: true, fails: true},
	} {
		r := &runner{Config: Config{ForceOverlap: c.forced}, report: &Report{}, overlaps: overlapCounter{}}
		for _, p := range c.polls {
			r.overlaps.record(p.process, []byte(p.metrics))
		}
		r.checkOverlap()
		if r.report.OverlappingEntries != c.want || (len(r.report.Reasons) > 0) != c.fails {
			t.Errorf("%s: %d entries and the failures %q, want %d, and a failure: %t",
				c.name, r.report.OverlappingEntries, r.report.Reasons, c.want, c.fails)
		}
	}
}
