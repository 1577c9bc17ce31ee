package distance

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// exampleResult has two rounds of two operations for each system.
func exampleResult() result {
	turnOf := func(fast, slow, cpu time.Duration, entries float64) turn {
		return turn{latencies: []time.Duration{slow, fast}, entries: entries, nodesCPU: cpu, machineCPU: ms, availableCPU: 4 * ms}
	}
	return result{
		scenario: scenario{roundTrip: 10 * ms, sync: usualSync, clients: manyClients, perSecond: usualRate},
		measured: measuredDelays{roundTrip: 10200 * time.Microsecond, sync: 2100 * time.Microsecond},
		systems: []systemFigures{
			{name: nameOnced, turns: []turn{turnOf(25*ms, 40*ms, ms, 2), turnOf(30*ms, 50*ms, 2*ms, 4)}},
			{name: nameEtcd, turns: []turn{turnOf(50*ms, 80*ms, 4*ms, 4), turnOf(60*ms, 50*ms, 8*ms, 4)}},
		},
	}
}

func TestTablesPoolTheFiguresAndPairTheRounds(t *testing.T) {
	got := formatTables([]result{exampleResult()})
	for _, want := range []string{
		"| 10 ms apart | 10.2 | 2.1 | 24.6 | onced | 30 / 50 | 750 | 1.5 | 25 |\n",
		"| 10 ms apart | 10.2 | 2.1 | 24.6 | etcd | 50 / 80 | 3,000 | 2 | 25 |\n",
		"| 10 ms apart | etcd | 0.55 x (0.17 to 1.75) | 0.65 x (0.02 to 16.57) | 0.25 x (0.25 to 0.25) |\n",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("tables:\n%swant the row\n%s", got, want)
		}
	}
}

func TestAChangedLeaderIsReportedAndKeptOutOfTheSummary(t *testing.T) {
	steady, changed := exampleResult(), exampleResult()
	changed.scenario.atFollowers, changed.systems[1].leaderChanged = true, true
	results := []result{steady, changed}

	const warning = "10 ms apart, callers at followers: the leader of etcd has changed"
	if got := formatTables(results); !strings.Contains(got, warning) || strings.Count(got, "has changed") != 1 {
		t.Errorf("tables:\n%swant one warning: %s", got, warning)
	}

	var got []string
	for _, h := range headlinesOf(results) {
		got = append(got, h.measured)
	}
	if want := []string{"30 / 50 (24.6)", "0.55 x (0.17 to 1.75) / 0.65 x (0.02 to 16.57)"}; !slices.Equal(got, want) {
		t.Errorf("figures for the summary = %q, want %q", got, want)
	}
}
