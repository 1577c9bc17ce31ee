package scale

import (
	"errors"
	"fmt"
	"slices"

	"github.com/onced/onced/tools/bench/table"
)

// A run is judged by its last quarter against its second. Caches and the archive fill in
// the first. Each quarter has several repeats of every cycle, so the low value of a sawtooth is
// the same in both, and a leak lifts it.

const (
	// outlierShare is the share of a quarter's samples below its low value, and above its high one.
	// A machine that stands still for a moment causes dips and spikes.
	outlierShare = 0.1

	minSamples   = 30 // in a quarter
	minCycleRuns = 3  // of each cycle, after the first quarter
)

// What a kept key may add, in MB. docs/keys/lifetime.md states 100 bytes of state and 7 of memory.
const (
	statePerKeptKey  = 100e-6
	memoryPerKeptKey = 7e-6
	filesPerKeptKey  = 2.1 * statePerKeptKey // with the space for compactions
	copiesPerKeptKey = 3 * statePerKeptKey   // in the backups or the bases that exist at one time
)

// boundedQuantity is something that a node has, and that must not grow.
type boundedQuantity struct {
	name    string
	unit    unit
	of      func(nodeSample) float64
	garbage bool    // it includes garbage, so only its very lowest value shows what is live
	low     float64 // by how much its low value may rise
	high    float64 // the same for its high value, which depends more on what else the machine does
	perKept float64 // by how much more both may rise for each kept key
}

var quantities = []boundedQuantity{
	{name: "resident memory", unit: megabytes, low: 50, high: 100, perKept: memoryPerKeptKey, of: func(r nodeSample) float64 { return r.Resident }},
	{name: "heap", unit: megabytes, low: 25, high: 75, perKept: memoryPerKeptKey, garbage: true, of: func(r nodeSample) float64 { return r.Heap }},
	{name: "objects on the heap", low: 15_000, high: 150_000, garbage: true, of: func(r nodeSample) float64 { return r.Objects }},
	{name: "goroutines", low: 25, high: 75, of: func(r nodeSample) float64 { return r.Goroutines }},
	{name: "open files", low: 25, high: 75, of: func(r nodeSample) float64 { return r.Files }},
	// The log reuses five files, which grow to 16 MiB and never shrink.
	{name: "disk", unit: megabytes, low: 30, high: 60, perKept: filesPerKeptKey + copiesPerKeptKey, of: func(r nodeSample) float64 { return r.Disk }},
	{name: "state on that disk", unit: megabytes, low: 5, high: 15, perKept: filesPerKeptKey, of: func(r nodeSample) float64 { return r.State }},
	{name: "archive", unit: megabytes, low: 20, high: 60, perKept: copiesPerKeptKey, of: func(r nodeSample) float64 { return r.Archive }},
	{name: "records of the short retention", low: 200, high: 600, of: func(r nodeSample) float64 { return r.Records }},
}

// lowOf returns the low value of a line.
func (q boundedQuantity) lowOf(line []float64) float64 {
	if q.garbage {
		return slices.Min(line)
	}
	return table.Quantile(line, outlierShare)
}

// maintenanceCycle is something that a node does again and again. ranBetween says whether it has done so
// between two samples.
type maintenanceCycle struct {
	name       string
	ranBetween func(before, now nodeSample) bool
}

var cycles = []maintenanceCycle{
	{"garbage collections", func(before, now nodeSample) bool { return now.Collected != before.Collected }},
	{"snapshots", func(before, now nodeSample) bool { return now.Snapshot != before.Snapshot }},
	{"times that the log shrank", func(before, now nodeSample) bool { return now.Log < before.Log }},
	{"times that sweeps lowered the records", func(before, now nodeSample) bool { return now.Records < before.Records }},
	{"purges of expired responses", func(before, now nodeSample) bool { return now.EraseLag < before.EraseLag }},
	{"backups", func(before, now nodeSample) bool { return now.Backup != before.Backup }},
	{"bases written", func(before, now nodeSample) bool { return now.NewestBase != before.NewestBase }},
	{"times that bases were removed", func(before, now nodeSample) bool { return now.OldestBase != before.OldestBase }},
}

// judgeSoak returns the figures of a run. Its error names each quantity that grows, and each cycle
// that has run too rarely: a flat line would then prove nothing.
func judgeSoak(samples []soakSample) (all figures, err error) {
	second, last := samplesOfQuarter(samples, 2), samplesOfQuarter(samples, 4)
	if n := min(len(second), len(last)); n < minSamples {
		return nil, fmt.Errorf("a quarter of the run has %d samples, and at least %d are needed", n, minSamples)
	}
	for _, q := range quantities {
		err = errors.Join(err, q.judge(second, last, &all))
	}
	for _, c := range cycles {
		err = errors.Join(err, c.judge(slices.Concat(second, samplesOfQuarter(samples, 3), last), &all))
	}
	return all, errors.Join(err, checkKeptKeys(last))
}

// samplesOfQuarter returns the samples of the nth quarter of a run's time.
func samplesOfQuarter(samples []soakSample, n float64) []soakSample {
	return slices.DeleteFunc(slices.Clone(samples), func(m soakSample) bool {
		at := 4 * m.Seconds / samples[len(samples)-1].Seconds
		return at <= n-1 || at > n
	})
}

// valuesOfNode returns the values of one node.
func valuesOfNode(samples []soakSample, node int, of func(nodeSample) float64) (line []float64) {
	for _, m := range samples {
		line = append(line, of(m.Nodes[node]))
	}
	return line
}

// judge adds the node whose low value has risen most to a table.
func (q boundedQuantity) judge(second, last []soakSample, to *figures) (err error) {
	forKept := q.perKept * (last[len(last)-1].Kept - second[len(second)-1].Kept)
	var lows, rises []float64
	for node := range ageNodes {
		before, after := valuesOfNode(second, node, q.of), valuesOfNode(last, node, q.of)
		lows = append(lows, q.lowOf(after))
		rises = append(rises, q.lowOf(after)-q.lowOf(before))
		high := table.Quantile(after, 1-outlierShare)
		highRise := high - table.Quantile(before, 1-outlierShare)
		switch {
		case rises[node] > q.low+forKept:
			err = errors.Join(err, q.growthError(node, "low", rises[node], q.low+forKept))
		case highRise > q.high+forKept:
			err = errors.Join(err, q.growthError(node, "high", highRise, q.high+forKept))
		}
	}
	worst := slices.Index(rises, slices.Max(rises))
	note := fmt.Sprintf("%s against the second quarter, and %s allowed",
		q.formatSigned(rises[worst]), q.formatSigned(q.low+forKept))
	to.add(q.name+", low value of the last quarter", lows[worst], q.unit, note)
	return err
}

func (q boundedQuantity) growthError(node int, which string, by, allowed float64) error {
	return fmt.Errorf("growth of %s on n%d: the %s value has changed by %s, and %s is allowed",
		q.name, node+1, which, q.formatSigned(by), q.formatSigned(allowed))
}

func (q boundedQuantity) formatSigned(v float64) string {
	if v < 0 {
		return "-" + withUnit(-v, q.unit)
	}
	return "+" + withUnit(v, q.unit)
}

// judge adds to a table how often the cycle ran on the node where it ran least.
func (c maintenanceCycle) judge(samples []soakSample, to *figures) (err error) {
	runs := make([]float64, ageNodes)
	for node := range runs {
		for i := 1; i < len(samples); i++ {
			if c.ranBetween(samples[i-1].Nodes[node], samples[i].Nodes[node]) {
				runs[node]++
			}
		}
		if runs[node] < minCycleRuns {
			err = errors.Join(err, fmt.Errorf("too few %s on n%d: %.0f, and at least %d are needed",
				c.name, node+1, runs[node], minCycleRuns))
		}
	}
	to.add(c.name, slices.Min(runs), whole, "")
	return err
}

// checkKeptKeys returns an error for each node that ends with fewer kept keys than were committed a
// minute earlier. A node may be behind by less than that.
func checkKeptKeys(samples []soakSample) (err error) {
	end := samples[len(samples)-1]
	earlier := samples[slices.IndexFunc(samples, func(m soakSample) bool { return m.Seconds >= end.Seconds-60 })]
	for node, r := range end.Nodes {
		if r.KeptRecords < earlier.Kept {
			err = errors.Join(err, fmt.Errorf("n%d has %.0f kept keys of %.0f", node+1, r.KeptRecords, end.Kept))
		}
	}
	return err
}
