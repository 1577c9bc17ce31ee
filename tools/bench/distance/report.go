package distance

import (
	"fmt"

	"github.com/onced/onced/tools/bench/table"
)

// formatTables returns the figures of each system, the ratios of onced to the others, and a warning for
// each change of a leader.
func formatTables(results []result) string {
	figures := table.New("scenario", "measured round trip, ms:", "measured sync, ms:", "limit, ms:", "system",
		"p50 / p99, ms:", "nodes' CPU for an operation, µs:", "log entries for an operation:", "machine busy, %:")
	ratios := table.New("scenario", "onced against", "p50:", "p99:", "nodes' CPU:")
	warnings := ""

	for _, res := range results {
		for _, s := range res.systems {
			all := s.total()
			figures.Add(res.scenario, milliseconds(res.measured.roundTrip), milliseconds(res.measured.sync),
				milliseconds(res.scenario.limit(res.measured)), s.name, formatLatencies(all),
				all.microsecondsPerOperation(), all.entriesPerOperation(), table.Whole(all.busyPercent()))
			if s.leaderChanged {
				warnings += fmt.Sprintf("\n**%s: the leader of %s has changed**, so its callers may have been at other nodes than meant.\n",
					res.scenario, s.name)
			}
		}

		ours := res.systems[0]
		for _, other := range res.systems[1:] {
			ratios.Add(res.scenario, other.name, formatRatio(ours.ratioTo(other, turn.p50)),
				formatRatio(ours.ratioTo(other, turn.p99)), formatRatio(ours.ratioTo(other, turn.microsecondsPerOperation)))
		}
	}

	text := figures.String()
	if ratios.String() != "" {
		text += "\n" + ratios.String()
	}
	return text + warnings
}

func formatLatencies(t turn) string { return table.Number(t.p50()) + " / " + table.Number(t.p99()) }

func formatRatio(e table.RatioEstimate) string {
	return fmt.Sprintf("%.2f x (%s)", e.Mean, e.Interval())
}

// headline is a row of the summary.
type headline struct{ figure, measured string }

// headlinesOf needs results of onced and etcd. It leaves out those that have no interval, or in which a
// leader has changed.
func headlinesOf(results []result) (headlines []headline) {
	for _, res := range results {
		ours, etcd := res.systems[0], res.systems[1]
		if res.scenario.detailOnly || len(ours.turns) < 2 || ours.leaderChanged || etcd.leaderChanged {
			continue
		}
		limit := table.Number(milliseconds(res.scenario.limit(res.measured)))
		headlines = append(headlines,
			headline{
				fmt.Sprintf("Nodes %s, without TLS: p50 / p99 in ms, and two quorum writes", res.scenario),
				formatLatencies(ours.total()) + " (" + limit + ")",
			},
			headline{
				fmt.Sprintf("Nodes %s, without TLS: p50 / p99 against etcd, with 95 %% intervals", res.scenario),
				formatRatio(ours.ratioTo(etcd, turn.p50)) + " / " + formatRatio(ours.ratioTo(etcd, turn.p99)),
			})
	}
	return headlines
}
