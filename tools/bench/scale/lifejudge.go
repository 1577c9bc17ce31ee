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
	// outliers is the share of a quarter's samples below its low value, and above its high one.
	// A machine that stands still for a moment causes dips and spikes.
	outliers = 0.1

	fewestSamples = 30 // in a quarter
	fewestTurns   = 3  // of each cycle, after the first quarter
)

// What a kept key may add, in MB. docs/keys/lifetime.md states 100 bytes of state and 7 of memory.
const (
	keptState  = 100e-6
	keptMemory = 7e-6
	keptFiles  = 2.1 * keptState // with the space for compactions
	keptCopies = 3 * keptState   // in the backups or the bases that exist at one time
)

// quantity is something that a node has, and that must not grow.
type quantity struct {
	name    string
	unit    unit
	of      func(reading) float64
	garbage bool    // it includes garbage, so only its very lowest value shows what is live
	low     float64 // by how much its low value may rise
	high    float64 // the same for its high value, which depends more on what else the machine does
	perKept float64 // by how much more both may rise for each kept key
}

var quantities = []quantity{
	{name: "resident memory", unit: megabytes, low: 50, high: 100, perKept: keptMemory, of: func(r reading) float64 { return r.Resident }},
	{name: "heap", unit: megabytes, low: 25, high: 75, perKept: keptMemory, garbage: true, of: func(r reading) float64 { return r.Heap }},
	{name: "objects on the heap", low: 15_000, high: 150_000, garbage: true, of: func(r reading) float64 { return r.Objects }},
	{name: "goroutines", low: 25, high: 75, of: func(r reading) float64 { return r.Goroutines }},
	{name: "open files", low: 25, high: 75, of: func(r reading) float64 { return r.Files }},
	// The log reuses five files, which grow to 16 MiB and never shrink.
	{name: "disk", unit: megabytes, low: 30, high: 60, perKept: keptFiles + keptCopies, of: func(r reading) float64 { return r.Disk }},
	{name: "state on that disk", unit: megabytes, low: 5, high: 15, perKept: keptFiles, of: func(r reading) float64 { return r.State }},
	{name: "archive", unit: megabytes, low: 20, high: 60, perKept: keptCopies, of: func(r reading) float64 { return r.Archive }},
	{name: "records of the short retention", low: 200, high: 600, of: func(r reading) float64 { return r.Records }},
}

// lowOf returns the low value of a line.
func (q quantity) lowOf(line []float64) float64 {
	if q.garbage {
		return slices.Min(line)
	}
	return table.Quantile(line, outliers)
}

// cycle is something that a node does again and again. ranBetween says whether it has done so
// between two samples.
type cycle struct {
	name   string
	turned func(before, now reading) bool
}

var cycles = []cycle{
	{"garbage collections", func(before, now reading) bool { return now.Collected != before.Collected }},
	{"snapshots", func(before, now reading) bool { return now.Snapshot != before.Snapshot }},
	{"times that the log shrank", func(before, now reading) bool { return now.Log < before.Log }},
	{"times that sweeps lowered the records", func(before, now reading) bool { return now.Records < before.Records }},
	{"purges of expired responses", func(before, now reading) bool { return now.EraseLag < before.EraseLag }},
	{"backups", func(before, now reading) bool { return now.Backup != before.Backup }},
	{"bases written", func(before, now reading) bool { return now.NewestBase != before.NewestBase }},
	{"times that bases were removed", func(before, now reading) bool { return now.OldestBase != before.OldestBase }},
}

// judgeLife returns the figures of a run. Its error names each quantity that grows, and each cycle
// that has run too rarely: a flat line would then prove nothing.
func judgeLife(moments []moment) (all figures, err error) {
	second, last := quarterOf(moments, 2), quarterOf(moments, 4)
	if n := min(len(second), len(last)); n < fewestSamples {
		return nil, fmt.Errorf("a quarter of the run has %d samples, and at least %d are needed", n, fewestSamples)
	}
	for _, q := range quantities {
		err = errors.Join(err, q.judge(second, last, &all))
	}
	for _, c := range cycles {
		err = errors.Join(err, c.judge(slices.Concat(second, quarterOf(moments, 3), last), &all))
	}
	return all, errors.Join(err, judgeKept(last))
}

// quarterOf returns the samples of the nth quarter of a run's time.
func quarterOf(moments []moment, n float64) []moment {
	return slices.DeleteFunc(slices.Clone(moments), func(m moment) bool {
		at := 4 * m.Seconds / moments[len(moments)-1].Seconds
		return at <= n-1 || at > n
	})
}

// lineOf returns the values of one node.
func lineOf(moments []moment, node int, of func(reading) float64) (line []float64) {
	for _, m := range moments {
		line = append(line, of(m.Nodes[node]))
	}
	return line
}

// judge adds the node whose low value has risen most to a table.
func (q quantity) judge(second, last []moment, to *figures) (err error) {
	forKept := q.perKept * (last[len(last)-1].Kept - second[len(second)-1].Kept)
	var lows, rises []float64
	for node := range ageNodes {
		before, after := lineOf(second, node, q.of), lineOf(last, node, q.of)
		lows = append(lows, q.lowOf(after))
		rises = append(rises, q.lowOf(after)-q.lowOf(before))
		high := table.Quantile(after, 1-outliers)
		highRise := high - table.Quantile(before, 1-outliers)
		switch {
		case rises[node] > q.low+forKept:
			err = errors.Join(err, q.grows(node, "low", rises[node], q.low+forKept))
		case highRise > q.high+forKept:
			err = errors.Join(err, q.grows(node, "high", highRise, q.high+forKept))
		}
	}
	worst := slices.Index(rises, slices.Max(rises))
	note := fmt.Sprintf("%s against the second quarter, and %s allowed", q.signed(rises[worst]), q.signed(q.low+forKept))
	to.add(q.name+", low value of the last quarter", lows[worst], q.unit, note)
	return err
}

func (q quantity) grows(node int, which string, by, allowed float64) error {
	return fmt.Errorf("growth of %s on n%d: the %s value has changed by %s, and %s is allowed", q.name, node+1, which, q.signed(by), q.signed(allowed))
}

func (q quantity) signed(v float64) string {
	if v < 0 {
		return "-" + number(-v, q.unit)
	}
	return "+" + number(v, q.unit)
}

// judge adds to a table how often the cycle ran on the node where it ran least.
func (c cycle) judge(moments []moment, to *figures) (err error) {
	turns := make([]float64, ageNodes)
	for node := range turns {
		for i := 1; i < len(moments); i++ {
			if c.turned(moments[i-1].Nodes[node], moments[i].Nodes[node]) {
				turns[node]++
			}
		}
		if turns[node] < fewestTurns {
			err = errors.Join(err, fmt.Errorf("too few %s on n%d: %.0f, and at least %d are needed", c.name, node+1, turns[node], fewestTurns))
		}
	}
	to.add(c.name, slices.Min(turns), whole, "")
	return err
}

// judgeKept returns an error for each node that ends with fewer kept keys than were committed a
// minute earlier. A node may be behind by less than that.
func judgeKept(moments []moment) (err error) {
	end := moments[len(moments)-1]
	earlier := moments[slices.IndexFunc(moments, func(m moment) bool { return m.Seconds >= end.Seconds-60 })]
	for node, r := range end.Nodes {
		if r.KeptRecords < earlier.Kept {
			err = errors.Join(err, fmt.Errorf("n%d has %.0f kept keys of %.0f", node+1, r.KeptRecords, end.Kept))
		}
	}
	return err
}
