package main

import (
	"fmt"
	"slices"
	"strings"
)

// comparedCounts are the columns that add up over the runs.
var comparedCounts = []struct {
	heading string
	count   func(judgement) int
}{
	{"operations", func(j judgement) int { return j.orders }},
	{"double runs", func(j judgement) int { return len(j.found[doubleRun]) }},
	{"lost responses", func(j judgement) int { return j.lostResponses }},
	{"409 for a large response", func(j judgement) int { return j.tooLarge }},
	{"keys for an operator", func(j judgement) int { return j.listed }},
}

// comparisonTable has a row for each kind of receiver and each contender.
func comparisonTable(contenders []*contender) string {
	var table strings.Builder
	table.WriteString("| the receiver | keys in |")
	for _, column := range comparedCounts {
		table.WriteString(" " + column.heading + " |")
	}
	table.WriteString(" longest outage |\n|---|---|" + strings.Repeat("--:|", len(comparedCounts)+1) + "\n")

	for _, receiver := range []struct{ path, name string }{{plainPath, "takes no id"}, {redrivenPath, "deduplicates"}} {
		for _, c := range contenders {
			fmt.Fprintf(&table, "| %s | %s | %s |\n", receiver.name, c.name, strings.Join(comparisonCells(c.runs, receiver.path), " | "))
		}
	}
	return table.String()
}

func comparisonCells(runs []runResult, path string) (cells []string) {
	counts, outages := make([][]int, len(comparedCounts)), []float64{}
	for _, res := range runs {
		j := judgeOrders(res.orders, res.ledger, path)
		for i, column := range comparedCounts {
			counts[i] = append(counts[i], column.count(j))
		}
		outages = append(outages, res.outage.Seconds())
	}
	for _, each := range counts {
		cells = append(cells, sumWithRange(each))
	}
	return append(cells, fmt.Sprintf("%.1f–%.1f s", slices.Min(outages), slices.Max(outages)))
}

func sumWithRange(counts []int) string {
	sum := 0
	for _, n := range counts {
		sum += n
	}
	if sum == 0 {
		return "0"
	}
	return fmt.Sprintf("%d (%d–%d)", sum, slices.Min(counts), slices.Max(counts))
}
