package scenes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/onced/onced/tools/bench/table"
)

// scenario is a part with a table of its own, which has a row for each figure.
type scenario struct {
	part, title string
	cores       float64 // of each node; 0: no limit
	play        func(ctx context.Context, s *testbed, cores float64, res runResult) error
}

var fleetScenarios = []scenario{
	{"plain-restart", "Rolling restart under plain callers at a third of their capacity", 0.25, rollingRestart},
	{"plain-threefold", "Plain callers at three times their capacity", 0.1, overloadFleet(plainServices, 3)},
	{"clients-twice", "1,000 Go clients at twice their capacity", 0.1, overloadFleet(separateClients, 2)},
	{"plain-fivefold", "Plain callers at five times their capacity", 0.1, overloadFleet(plainServices, 5)},
	{"careful-threefold", "Careful plain callers at three times their capacity", 0.1, overloadFleet(carefulServices, 3)},
	{"hurried", "Steady calls beside hurried ones, on a cluster 120 ms away", 0, measureBesideShortDeadlines},
	{"leader-hangs", "The leader hangs under Go clients with their defaults", 0, pauseLeader},
}

// nodeFlags are the settings that differ from a node's defaults, by part.
var nodeFlags = map[string][]string{"plain-restart": {"--drain-delay", "5s"}} // as in the Helm chart

// FleetParts returns the scenarios of many separate connections.
func FleetParts() (parts []string) {
	for _, sc := range fleetScenarios {
		parts = append(parts, sc.part)
	}
	return parts
}

const (
	noOutcome       figure = "keys that ran and have no outcome"
	otherLeasesLost figure = "leases that another namespace lost, of 4"
	otherFailed     figure = "failed calls of that namespace"
	probesFailed    figure = "readiness probes that failed"
	slowestProbe    figure = "slowest readiness probe, ms"
	statusFailed    figure = "calls of `onced status` that failed"
	slowestStatus   figure = "slowest `onced status`, ms"
	peakMemory      figure = "peak memory of a node, MiB"
	peakFiles       figure = "peak of open files at a node"
	restartTook     figure = "seconds for the three restarts"
	medianAlone     figure = "median time of a call alone, ms"
	medianTime      figure = "median time of a call, ms"
	againstAlone    figure = "median time against alone"
	longestCall     figure = "longest call, ms"
)

// scenarioFigures is the order of the rows.
var scenarioFigures = []figure{
	capacity, offered, goodput, medianAlone, medianTime,
	againstAlone, longestCall,
	failedCalls, noOutcome, unsettledKeys, elections, otherLeasesLost, otherFailed, recovery, restartTook,
	probesFailed, slowestProbe, statusFailed, slowestStatus, peakMemory, peakFiles, newConnections,
	lateness,
}

// headlines are the figures that also go into the summary, by part.
var headlines = map[string][]figure{
	"plain-restart":     {failedCalls, noOutcome},
	"plain-threefold":   {goodput, noOutcome, otherLeasesLost},
	"careful-threefold": {goodput, noOutcome},
	"clients-twice":     {goodput, otherLeasesLost},
	"leader-hangs":      {longestCall},
}

// measureScenario plays a scenario with the builds in turn, each time on a new cluster, and
// publishes its table.
func (r *runner) measureScenario(ctx context.Context, sc scenario) error {
	cores := cmp.Or(r.Cores, sc.cores)
	runs := make([][]runResult, len(r.builds))
	for round := range r.rounds() {
		for i, b := range r.builds {
			res := runResult{}
			err := r.withTestbed(ctx, b, func(tb *testbed) error {
				return sc.play(ctx, tb, cores, res)
			}, nodeFlags[sc.part]...)
			if err != nil {
				return fmt.Errorf("%s: %w", b.name, err)
			}
			logf("%s, %s, run %d: %s", sc.part, b.name, round+1, res.text(scenarioFigures))
			runs[i] = append(runs[i], res)
		}
	}

	method := fmt.Sprintf("Medians of %d.", r.rounds())
	if cores > 0 {
		method = fmt.Sprintf("Each node has %g of a core. %s", cores, method)
	}
	fmt.Printf("%s:\n\n", sc.title)
	err := r.Publish(sc.part, fmt.Sprintf("%s\n%s %s\n", scenarioTable(runs), r.describeRun(), method), true)

	for _, f := range headlines[sc.part] {
		median := formatNumber(table.Median(valuesOf(f, runs[0])))
		err = errors.Join(err, r.PublishHeadline(fmt.Sprintf("%s: %s", sc.title, f), median, "many-separate-connections"))
	}
	return err
}

// scenarioTable has the runs of one build, or compares those of two.
func scenarioTable(builds [][]runResult) *table.Table {
	columns := []string{"figure", "median:", "runs:"}
	if len(builds) > 1 {
		columns = append(columns, "the other build:", "its runs:", "against it:")
	}
	t := table.New(columns...)
	for _, f := range scenarioFigures {
		if _, measured := builds[0][0][f]; !measured {
			continue
		}
		cells := []any{f}
		var medians []float64
		for _, runs := range builds {
			values := valuesOf(f, runs)
			medians = append(medians, table.Median(values))
			spread := slices.Compact([]string{formatNumber(slices.Min(values)), formatNumber(slices.Max(values))})
			cells = append(cells, formatNumber(table.Median(values)), strings.Join(spread, " to "))
		}
		if len(medians) > 1 {
			cells = append(cells, formatRatio(medians[0], medians[1]))
		}
		t.Add(cells...)
	}
	return t
}
