package early

import (
	"fmt"
	"slices"
	"time"

	"github.com/onced/onced/tools/bench/table"
)

// result is what a scenario has measured.
type result struct {
	roundTrip                       time.Duration
	measuredRoundTrip, measuredSync time.Duration
	versions                        string
	routes                          []*route
	warnings                        string
}

// The indexes of result.routes.
const (
	oncedWaiting = iota
	oncedEarly
	etcdWaiting
	etcdEarly
)

// comparisons are the routes whose latencies are divided.
var comparisons = [][2]int{{oncedEarly, oncedWaiting}, {etcdEarly, etcdWaiting}, {oncedWaiting, etcdWaiting}, {oncedEarly, etcdEarly}}

func (res result) name() string { return fmt.Sprintf("%g ms apart", milliseconds(res.roundTrip)) }

func (r *route) name() string {
	if r.isEarly {
		return r.system + ", early"
	}
	return r.system + ", waiting"
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// formatRatio divides a quantile of r by that of other, round by round.
func (r *route) formatRatio(other *route, q float64) string {
	var ratios []float64
	for round, latencies := range r.turns {
		ratios = append(ratios, float64(table.Quantile(latencies, q))/float64(table.Quantile(other.turns[round], q)))
	}
	e := table.EstimateRatio(ratios)
	return fmt.Sprintf("%.2f x (%s)", e.Mean, e.Interval())
}

// formatTables returns the figures of each route, and their ratios.
func formatTables(results []result) string {
	figures := table.New("scenario", "measured round trip, ms:", "measured sync, ms:", "route",
		"added time: p50, ms:", "p99, ms:", "early responses, %:")
	ratios := table.New("scenario", "route", "against", "p50:", "p99:")
	warnings := ""
	for _, res := range results {
		warnings += res.warnings
		for _, r := range res.routes {
			all := slices.Concat(r.turns...)
			figures.Add(res.name(), milliseconds(res.measuredRoundTrip), milliseconds(res.measuredSync), r.name(),
				milliseconds(table.Quantile(all, 0.5)), milliseconds(table.Quantile(all, 0.99)),
				100*float64(r.earlyResponses)/float64(len(all)))
		}
		for _, pair := range comparisons {
			r, other := res.routes[pair[0]], res.routes[pair[1]]
			ratios.Add(res.name(), r.name(), other.name(), r.formatRatio(other, 0.5), r.formatRatio(other, 0.99))
		}
	}
	return figures.String() + "\n" + ratios.String() + warnings
}
