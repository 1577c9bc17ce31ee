package scale

import (
	"fmt"
	"slices"
	"time"

	"github.com/onced/onced/tools/bench/table"
)

// unit is the unit of a figure.
type unit string

const (
	microseconds unit = "µs"
	milliseconds unit = "ms"
	seconds      unit = "s"
	megabytes    unit = "MB"
	gigabytes    unit = "GB"
	perSecond    unit = "/s"
	times        unit = "x"
	whole        unit = ""
)

// figure is a line of the table.
type figure struct {
	what  string
	value float64
	unit  unit
	note  string
}

// withUnit returns v with three significant digits and its unit.
func withUnit(v float64, u unit) string {
	switch u {
	case whole:
		return table.Whole(v)
	case times, perSecond:
		return table.Number(v) + string(u)
	}
	return table.Number(v) + " " + string(u)
}

// figures are the lines of a table, in the order in which they were added.
type figures []figure

func (all *figures) add(what string, value float64, u unit, note string) {
	*all = append(*all, figure{what: what, value: value, unit: u, note: note})
}

func (all figures) markdown() string {
	t := table.New("figure", "measured:", "note")
	for _, f := range all {
		t.Add(f.what, withUnit(f.value, f.unit), f.note)
	}
	return t.String()
}

// markdownAgainst returns the table with the figures of another build. A figure's name may repeat.
func (all figures) markdownAgainst(others figures) string {
	others = slices.Clone(others)
	t := table.New("figure", "this build:", "the other:", "ratio:")
	for _, f := range all {
		theirs, ratio := "–", "–"
		at := slices.IndexFunc(others, func(other figure) bool { return other.what == f.what })
		if at >= 0 {
			theirs = withUnit(others[at].value, f.unit)
			if others[at].value != 0 {
				ratio = withUnit(f.value/others[at].value, times)
			}
			others = slices.Delete(others, at, at+1)
		}
		t.Add(f.what, withUnit(f.value, f.unit), theirs, ratio)
	}
	return t.String()
}

func ms(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// shortCount returns a number of records in a short form: 10k, 1M.
func shortCount(n int) string {
	switch {
	case n >= 1_000_000 && n%100_000 == 0:
		return fmt.Sprintf("%gM", float64(n)/1e6)
	case n >= 1000 && n%100 == 0:
		return fmt.Sprintf("%gk", float64(n)/1e3)
	}
	return fmt.Sprint(n)
}
