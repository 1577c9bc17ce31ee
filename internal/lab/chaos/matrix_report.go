package chaos

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// MatrixReport has the results of a run of cells.
type MatrixReport struct {
	Seed    uint64
	Results []*CellResult
}

// Failed returns the names of the cells that failed.
func (r *MatrixReport) Failed() (names []string) {
	for _, c := range r.Results {
		if len(c.Wrong) > 0 {
			names = append(names, c.Name())
		}
	}
	return names
}

// Verdict returns the last line of the output.
func (r *MatrixReport) Verdict() string {
	word := "PASS"
	if len(r.Failed()) > 0 {
		word = "FAIL"
	}
	var longest time.Duration
	for _, c := range r.Results {
		longest = max(longest, c.LongestGap)
	}
	return fmt.Sprintf("%s seed=%d faults=%d failed=%d longest_gap_ms=%d",
		word, r.Seed, len(r.Results), len(r.Failed()), longest.Milliseconds())
}

// Markdown returns the longest times without a write as tables, for cmd/onced-chaos/README.md.
func (r *MatrixReport) Markdown() string {
	gaps := map[string]string{}
	var rows []*matrixFault
	var others strings.Builder
	for _, c := range r.Results {
		gaps[c.Name()] = fmt.Sprintf("%.1f", c.LongestGap.Seconds())
		switch {
		case c.target == onAll:
			fmt.Fprintf(&others, "| %s | %s s |\n", c.about, gaps[c.Name()])
		case c.nodes != 3:
			fmt.Fprintf(&others, "| the leader of %d nodes: %s, %s | %s s |\n",
				c.nodes, rowTitles[c.row], c.column, gaps[c.Name()])
		case !slices.ContainsFunc(rows, func(s *matrixFault) bool { return s.row == c.row }):
			rows = append(rows, c.matrixFault)
		}
	}

	var b strings.Builder
	b.WriteString("| one node of three: leader / follower | slow | hanging | failing |\n|---|---|---|---|\n")
	for _, first := range rows {
		fmt.Fprintf(&b, "| %s |", rowTitles[first.row])
		for _, column := range []string{modeSlow, modeHanging, modeFailing} {
			i := slices.IndexFunc(matrixFaults, func(s *matrixFault) bool { return s.row == first.row && s.column == column })
			if i >= 0 {
				name := first.row + "/" + column + "/"
				fmt.Fprintf(&b, " **%s / %s s** (%s)", gaps[name+onLeader], gaps[name+onFollower], matrixFaults[i].about)
			}
			b.WriteString(" |")
		}
		b.WriteString("\n")
	}
	return b.String() + "\n| other cells | longest time without a write |\n|---|--:|\n" + others.String()
}
