package main

import (
	"errors"
	"fmt"
	"math"
	"slices"
)

const (
	flatWithin = 0.15 // the last quarter against the second
	mostMemory = 1000 // MB
)

// sample is one second of the run.
type sample struct {
	disk, memory [nodes]float64 // MB
	p99          float64        // ms
}

// figure is one quantity over time, with a line for each node, or one for all.
type figure struct {
	name, unit string
	lines      [][]float64
}

func figures(samples []sample) (disk, memory, p99 figure) {
	disk, memory = figure{"disk", "MB", make([][]float64, nodes)}, figure{"memory", "MB", make([][]float64, nodes)}
	p99 = figure{"p99 of each second", "ms", make([][]float64, 1)}
	for _, s := range samples {
		for i := range nodes {
			disk.lines[i], memory.lines[i] = append(disk.lines[i], s.disk[i]), append(memory.lines[i], s.memory[i])
		}
		p99.lines[0] = append(p99.lines[0], s.p99)
	}
	return disk, memory, p99
}

func (f figure) most() float64 { return slices.Max(slices.Concat(f.lines...)) }

// quarter returns the mean of the nth quarter of a line.
func quarter(line []float64, n int) (mean float64) {
	part := line[len(line)*(n-1)/4 : len(line)*n/4]
	for _, v := range part {
		mean += v / float64(len(part))
	}
	return mean
}

// judge returns the table of the run, and an error for each figure that is not flat.
func judge(samples []sample) (table string, err error) {
	table = "| figure | mean of the second quarter | of the last | change | most |\n|---|---:|---:|---:|---:|\n"
	disk, memory, _ := figures(samples)
	for _, f := range []figure{disk, memory} {
		for i, line := range f.lines {
			second, last := quarter(line, 2), quarter(line, 4)
			change := last/second - 1
			table += fmt.Sprintf("| %s of n%d | %.0f MB | %.0f MB | %+.1f %% | %.0f MB |\n", f.name, i+1, second, last, 100*change, slices.Max(line))
			if !(math.Abs(change) <= flatWithin) {
				err = errors.Join(err, fmt.Errorf("the %s of n%d is not flat", f.name, i+1))
			}
		}
	}
	if memory.most() >= mostMemory {
		err = errors.Join(err, fmt.Errorf("a node took %.0f MB of memory", memory.most()))
	}
	return table, err
}
