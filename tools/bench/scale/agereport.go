package scale

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"
)

const (
	flatWithin = 0.15 // the last quarter against the second
	mostMemory = 1000 // MB
)

// sample is one second of the run.
type sample struct {
	at           time.Time
	disk, memory [ageNodes]float64 // MB
	p99          float64           // ms
}

// curves are one quantity over time, with a line for each node, or one for all.
type curves struct {
	name, unit string
	lines      [][]float64
}

func curvesOf(samples []sample) (disk, memory, p99 curves) {
	disk, memory = curves{"disk", "MB", make([][]float64, ageNodes)}, curves{"memory", "MB", make([][]float64, ageNodes)}
	p99 = curves{"p99 of each second", "ms", make([][]float64, 1)}
	for _, s := range samples {
		for i := range ageNodes {
			disk.lines[i], memory.lines[i] = append(disk.lines[i], s.disk[i]), append(memory.lines[i], s.memory[i])
		}
		p99.lines[0] = append(p99.lines[0], s.p99)
	}
	return disk, memory, p99
}

func ageChart(samples []sample) chart {
	disk, memory, p99 := curvesOf(samples)
	length := float64(len(samples))
	return chart{
		title: "Disk, memory and p99 during the ageing run", panels: []curves{disk, memory, p99}, columns: 1, length: length, unit: "s",
		greyFrom: 0.5, greyTo: 0.5 + float64(awayFor)/length, greyMeans: fmt.Sprintf("n%d is away", away+1),
	}
}

func (f curves) most() float64 { return slices.Max(slices.Concat(f.lines...)) }

// quarter returns the mean of the nth quarter of a line.
func quarter(line []float64, n int) (mean float64) {
	part := line[len(line)*(n-1)/4 : len(line)*n/4]
	for _, v := range part {
		mean += v / float64(len(part))
	}
	return mean
}

// judge adds the figures of the run to a table, and returns an error for each that is not flat.
func judge(samples []sample, to *figures) (err error) {
	disk, memory, _ := curvesOf(samples)
	for _, f := range []curves{disk, memory} {
		for i, line := range f.lines {
			second, last := quarter(line, 2), quarter(line, 4)
			change := last/second - 1
			note := fmt.Sprintf("mean of the last quarter; %+.1f %% against the second; at most %s", 100*change, number(slices.Max(line), megabytes))
			to.add(fmt.Sprintf("%s of n%d", f.name, i+1), last, megabytes, note)
			if !(math.Abs(change) <= flatWithin) {
				err = errors.Join(err, fmt.Errorf("the %s of n%d is not flat", f.name, i+1))
			}
		}
	}
	if memory.most() >= mostMemory {
		err = errors.Join(err, fmt.Errorf("a node took %.0f MB of memory", memory.most()))
	}
	return err
}
