package main

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// unit is the unit of a figure.
type unit string

const (
	microseconds unit = "µs"
	milliseconds unit = "ms"
	seconds      unit = "s"
	megabytes    unit = "MB"
	perSecond    unit = "/s"
	times        unit = "x"
	count        unit = ""
)

// figure is a line of the table.
type figure struct {
	what  string
	value float64
	unit  unit
	note  string
}

// number returns v with three significant digits and its unit.
func number(v float64, u unit) string {
	var s string
	switch magnitude := math.Abs(v); {
	case u == count:
		s = fmt.Sprintf("%.0f", v)
	case magnitude >= 100:
		s = grouped(fmt.Sprintf("%.0f", v))
	case magnitude >= 10:
		s = fmt.Sprintf("%.1f", v)
	case magnitude >= 1:
		s = fmt.Sprintf("%.2f", v)
	default:
		s = fmt.Sprintf("%.3g", v)
	}
	switch u {
	case count:
		return grouped(s)
	case times, perSecond:
		return s + string(u)
	}
	return s + " " + string(u)
}

// grouped adds commas to a whole number.
func grouped(s string) string {
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// table has the figures in the order in which they were added.
type table struct{ figures []figure }

func (t *table) add(what string, value float64, u unit, note string) {
	t.figures = append(t.figures, figure{what: what, value: value, unit: u, note: note})
}

// markdown returns the table, below a paragraph that describes the machine and the run.
func (t *table) markdown(setting string) string {
	var b strings.Builder
	b.WriteString(setting)
	b.WriteString("\n\n| figure | measured | note |\n|---|---:|---|\n")
	for _, f := range t.figures {
		fmt.Fprintf(&b, "| %s | %s | %s |\n", f.what, number(f.value, f.unit), f.note)
	}
	return b.String()
}

// median returns the median, for an even number of values the lower of the middle two,
// or 0 without values. It sorts the values.
func median[T float64 | time.Duration](values []T) T {
	return quantile(values, 0.5)
}

// quantile returns the smallest value that a fraction q of the values does not exceed,
// or the lowest for 0. It sorts the values.
func quantile[T float64 | time.Duration](values []T, q float64) T {
	if len(values) == 0 {
		return 0
	}
	slices.Sort(values)
	return values[max(0, int(math.Ceil(q*float64(len(values))))-1)]
}

func ms(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// sized returns a number of records in a short form: 10k, 1M.
func sized(n int) string {
	switch {
	case n >= 1_000_000 && n%100_000 == 0:
		return fmt.Sprintf("%gM", float64(n)/1e6)
	case n >= 1000 && n%100 == 0:
		return fmt.Sprintf("%gk", float64(n)/1e3)
	}
	return fmt.Sprint(n)
}

// longestStep returns the longest time between two consecutive moments.
func longestStep(moments []time.Duration) (longest time.Duration) {
	slices.Sort(moments)
	for i := 1; i < len(moments); i++ {
		longest = max(longest, moments[i]-moments[i-1])
	}
	return longest
}
