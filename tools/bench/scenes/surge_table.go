package scenes

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/onced/onced/internal/lab/docblock"
	"github.com/onced/onced/tools/bench/table"
)

// figure is the title of a column.
type figure string

const (
	capacity       figure = "capacity a second"
	offered        figure = "offered a second"
	goodput        figure = "goodput against capacity"
	failedCalls    figure = "failed calls"
	newConnections figure = "new connections for each client"
	recovery       figure = "seconds to recover"
	elections      figure = "elections"
	leasesLost     figure = "lost leases"
	unsettledKeys  figure = "keys for an operator"
	lateness       figure = "callers late, p99 ms"
)

var surgeFigures = []figure{
	capacity, offered, goodput, failedCalls, newConnections, recovery, elections, leasesLost, unsettledKeys,
	lateness,
}

// runResult has the figures of one run. It lacks those that its scenario does not have.
type runResult map[figure]float64

func (res runResult) String() string { return res.text(surgeFigures) }

func (res runResult) text(order []figure) string {
	var all []string
	for _, f := range order {
		if v, measured := res[f]; measured {
			all = append(all, fmt.Sprintf("%s: %s", f, formatNumber(v)))
		}
	}
	return strings.Join(all, "; ")
}

var surgeHead = func() string {
	titles, rules := "| scenario | cores of a node |", "|---|--:|"
	for _, f := range surgeFigures {
		titles += " " + string(f) + " |"
		rules += "--:|"
	}
	return titles + " runs | commit |\n" + rules + "--:|---|\n"
}()

func formatNumber(v float64) string {
	if math.IsInf(v, 1) {
		return fmt.Sprintf("over %.0f", recoveryWithin.Seconds())
	}
	return table.Number(v)
}

// formatRatio returns a against b, or a dash if that says nothing.
func formatRatio(a, b float64) string {
	if b == 0 || math.IsInf(a+b, 0) {
		return "–"
	}
	return fmt.Sprintf("%.2f x", a/b)
}

// valuesOf returns a figure from each run that has it.
func valuesOf(f figure, runs []runResult) (values []float64) {
	for _, res := range runs {
		if v, measured := res[f]; measured {
			values = append(values, v)
		}
	}
	return values
}

// formatCell returns the median of a figure, and the worst run if that differs.
func formatCell(f figure, runs []runResult) string {
	values := valuesOf(f, runs)
	if len(values) == 0 {
		return "–"
	}
	median, worst := formatNumber(table.Median(values)), formatNumber(slices.Max(values))
	if f == goodput {
		worst = formatNumber(slices.Min(values))
	}
	if worst == median || f == capacity || f == offered {
		return median
	}
	return median + " (" + worst + ")"
}

func formatSurgeRow(title string, cores float64, commit string, runs []runResult) string {
	line := fmt.Sprintf("| %s | %g |", title, cores)
	for _, f := range surgeFigures {
		line += " " + formatCell(f, runs) + " |"
	}
	return line + fmt.Sprintf(" %d | `%s` |\n", len(runs), commit)
}

// measureSurgeScenario runs a scenario with the builds in turn, and returns a row for each. It writes this
// build's row into the document, and leaves the other rows there as they are.
func (r *runner) measureSurgeScenario(ctx context.Context, sc surgeScenario) (rows []string, err error) {
	runs := map[*oncedBuild][]runResult{}
	for round := range r.rounds() {
		for _, b := range r.builds {
			res, err := r.runSurgeScenario(ctx, b, sc)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", b.name, err)
			}
			logf("%s, %s, run %d: %s", sc.part, b.name, round+1, res)
			runs[b] = append(runs[b], res)
		}
	}
	for _, b := range r.builds {
		commit := r.Commit
		if b.name == nameAgainst {
			commit = "the other build"
		}
		rows = append(rows, formatSurgeRow(sc.title, cmp.Or(r.Cores, sc.cores), commit, runs[b]))
	}
	if r.Document == "" {
		return rows, nil
	}
	return rows, docblock.Bench.WriteRow(r.Document, "surge", surgeHead, rows[0])
}
