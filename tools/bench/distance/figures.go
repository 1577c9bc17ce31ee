package distance

import (
	"time"

	"github.com/onced/onced/tools/bench/table"
)

// result is what a scenario has measured.
type result struct {
	scenario scenario
	measured measuredDelays
	systems  []systemFigures // onced is the first
}

// systemFigures are the figures of one system in a scenario.
type systemFigures struct {
	name, version string
	turns         []turn // one of each round
	leaderChanged bool
}

// turn is what a system has done in one round, or in several.
type turn struct {
	latencies                          []time.Duration
	entries                            float64 // of the log
	nodesCPU, machineCPU, availableCPU time.Duration
}

func (t turn) p50() float64 { return milliseconds(table.Quantile(t.latencies, 0.5)) }
func (t turn) p99() float64 { return milliseconds(table.Quantile(t.latencies, 0.99)) }

func (t turn) microsecondsPerOperation() float64 {
	return float64(t.nodesCPU.Microseconds()) / float64(len(t.latencies))
}

func (t turn) entriesPerOperation() float64 { return t.entries / float64(len(t.latencies)) }

func (t turn) busyPercent() float64 { return 100 * float64(t.machineCPU) / float64(t.availableCPU) }

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// total returns all turns as one.
func (sf systemFigures) total() (all turn) {
	for _, t := range sf.turns {
		all.latencies = append(all.latencies, t.latencies...)
		all.entries += t.entries
		all.nodesCPU += t.nodesCPU
		all.machineCPU += t.machineCPU
		all.availableCPU += t.availableCPU
	}
	return all
}

// ratioTo divides a figure by that of another system, round by round.
func (sf systemFigures) ratioTo(other systemFigures, figure func(turn) float64) table.RatioEstimate {
	var ratios []float64
	for round, t := range sf.turns {
		ratios = append(ratios, figure(t)/figure(other.turns[round]))
	}
	return table.EstimateRatio(ratios)
}
