package scale

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"
)

const (
	flatTolerance = 0.15 // the last quarter against the second
	maxMemoryMB   = 1000 // MB
)

// ageingSample is one second of the run.
type ageingSample struct {
	at           time.Time
	disk, memory [ageNodes]float64 // MB
	p99          float64           // ms
}

// timeSeries are one quantity over time, with a line for each node, or one for all.
type timeSeries struct {
	name, unit string
	lines      [][]float64
}

func timeSeriesOf(samples []ageingSample) (disk, memory, p99 timeSeries) {
	disk = timeSeries{"disk", "MB", make([][]float64, ageNodes)}
	memory = timeSeries{"memory", "MB", make([][]float64, ageNodes)}
	p99 = timeSeries{"p99 of each second", "ms", make([][]float64, 1)}
	for _, s := range samples {
		for i := range ageNodes {
			disk.lines[i], memory.lines[i] = append(disk.lines[i], s.disk[i]), append(memory.lines[i], s.memory[i])
		}
		p99.lines[0] = append(p99.lines[0], s.p99)
	}
	return disk, memory, p99
}

func ageChart(samples []ageingSample) chart {
	disk, memory, p99 := timeSeriesOf(samples)
	length := float64(len(samples))
	return chart{
		title: "Disk, memory and p99 during the ageing run", panels: []timeSeries{disk, memory, p99},
		columns: 1, length: length, unit: "s",
		greyFrom: 0.5, greyTo: 0.5 + float64(downtimeSamples)/length,
		greyMeans: fmt.Sprintf("n%d is away", killedNode+1),
	}
}

func (s timeSeries) highest() float64 { return slices.Max(slices.Concat(s.lines...)) }

// meanOfQuarter returns the mean of the nth quarter of a line.
func meanOfQuarter(line []float64, n int) (mean float64) {
	part := line[len(line)*(n-1)/4 : len(line)*n/4]
	for _, v := range part {
		mean += v / float64(len(part))
	}
	return mean
}

// judgeAgeing adds the figures of the run to a table, and returns an error for each that is not flat.
func judgeAgeing(samples []ageingSample, to *figures) (err error) {
	disk, memory, _ := timeSeriesOf(samples)
	for _, f := range []timeSeries{disk, memory} {
		for i, line := range f.lines {
			second, last := meanOfQuarter(line, 2), meanOfQuarter(line, 4)
			change := last/second - 1
			note := fmt.Sprintf("mean of the last quarter; %+.1f %% against the second; at most %s",
				100*change, withUnit(slices.Max(line), megabytes))
			to.add(fmt.Sprintf("%s of n%d", f.name, i+1), last, megabytes, note)
			if !(math.Abs(change) <= flatTolerance) {
				err = errors.Join(err, fmt.Errorf("the %s of n%d is not flat", f.name, i+1))
			}
		}
	}
	if memory.highest() >= maxMemoryMB {
		err = errors.Join(err, fmt.Errorf("a node took %.0f MB of memory", memory.highest()))
	}
	return err
}
