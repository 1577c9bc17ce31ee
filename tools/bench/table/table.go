// Package table writes the benchmark's figures as Markdown.
package table

import (
	"fmt"
	"math"
	"strings"
)

// Table is a Markdown table.
type Table struct {
	columns []string
	rows    []string
}

// New returns a table with these columns. One whose title ends with a colon is aligned right.
func New(columns ...string) *Table { return &Table{columns: columns} }

// Add adds a row. A float64 is written as by Number.
func (t *Table) Add(cells ...any) {
	row := "|"
	for _, cell := range cells {
		if v, ok := cell.(float64); ok {
			cell = Number(v)
		}
		row += fmt.Sprintf(" %v |", cell)
	}
	t.rows = append(t.rows, row+"\n")
}

// String returns the table, or "" if it has no rows.
func (t *Table) String() string {
	if len(t.rows) == 0 {
		return ""
	}
	titles, rules := "|", "|"
	for _, column := range t.columns {
		title, right := strings.CutSuffix(column, ":")
		titles += " " + title + " |"
		if right {
			rules += "--:|"
		} else {
			rules += "---|"
		}
	}
	return titles + "\n" + rules + "\n" + strings.Join(t.rows, "")
}

// Number returns v with three significant digits, or as a whole number if it has more.
func Number(v float64) string {
	if math.Abs(v) >= 99.95 {
		return Whole(v)
	}
	return fmt.Sprintf("%.3g", v)
}

// Whole returns v as a whole number, with commas between groups of three digits.
func Whole(v float64) string {
	s := fmt.Sprintf("%.0f", v)
	for i := len(s) - 3; i > 0 && s[i-1] != '-' && !math.IsInf(v, 0); i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}
