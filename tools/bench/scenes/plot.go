package scenes

import (
	"bytes"
	"fmt"
	"html"
	"math"
	"slices"

	"github.com/onced/onced/tools/bench/table"
)

// The measures of one panel.
const left, top, width, height, gap = 60, 60, 310, 220, 80

var colours = []string{"#0072b2", "#d55e00", "#009e73"}

type svg struct{ bytes.Buffer }

func (s *svg) line(format string, args ...any) { fmt.Fprintf(s, format+"\n", args...) }

// plot draws goodput against offered load, in orders a second and against the capacity.
func plot(curves []curve) []byte {
	var s svg
	s.line(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" font-family="sans-serif" font-size="13">`, left+2*width+gap+30, top+height+55)
	s.line(`<title>Goodput against offered load</title><rect width="100%%" height="100%%" fill="#fff"/>`)
	s.panel(left, "orders a second", curves, offeredRate, goodputRate)
	s.panel(left+width+gap, "against its own capacity", curves, offeredShare, goodputShare)
	for i, c := range curves {
		s.line(`<text x="%d" y="20" fill="%s" font-weight="bold">● %s</text>`, left+130*i, colours[i%len(colours)], html.EscapeString(c.name))
	}
	s.line(`</svg>`)
	return s.Bytes()
}

// panel draws the medians as lines, and the lowest to the highest run of each step as a bar.
func (s *svg) panel(at float64, unit string, curves []curve, across, up func(point) float64) {
	xTicks, yTicks := ticks(curves, across), ticks(curves, up)
	x := func(v float64) float64 { return at + width*v/slices.Max(xTicks) }
	y := func(v float64) float64 { return top + height*(1-v/slices.Max(yTicks)) }
	s.line(`<text x="%.0f" y="%d" font-weight="bold">goodput, %s</text>`, at, top-12, unit)
	s.line(`<text x="%.0f" y="%d" text-anchor="middle">offered load, %s</text>`, at+width/2, top+height+42, unit)
	for _, v := range yTicks {
		s.line(`<path d="M%.0f %.0fh%d" stroke="#ccc"/><text x="%.0f" y="%.0f" text-anchor="end">%s</text>`, at, y(v), width, at-6, y(v)+4, table.Number(v))
	}
	for _, v := range xTicks {
		s.line(`<text x="%.0f" y="%d" text-anchor="middle">%s</text>`, x(v), top+height+20, table.Number(v))
	}
	for i, c := range curves {
		colour := colours[i%len(colours)]
		points := fmt.Sprintf("%.0f,%.0f", x(0), y(0))
		for step := range multiples {
			px, py := x(c.median(step, across)), y(c.median(step, up))
			runs := c.values(step, up)
			points += fmt.Sprintf(" %.0f,%.0f", px, py)
			s.line(`<circle cx="%.0f" cy="%.0f" r="3" fill="%s"/>`, px, py, colour)
			s.line(`<path d="M%.0f %.0fV%.0f" stroke="%s"/>`, px, y(slices.Min(runs)), y(slices.Max(runs)), colour)
		}
		s.line(`<polyline fill="none" stroke="%s" stroke-width="1.8" points="%s"/>`, colour, points)
	}
}

// ticks returns round numbers from 0 to at least the highest value of a figure.
func ticks(curves []curve, of func(point) float64) []float64 {
	most := 1.0
	for _, c := range curves {
		for step := range multiples {
			most = max(most, slices.Max(c.values(step, of)))
		}
	}
	power := math.Pow(10, math.Floor(math.Log10(most/6)))
	steps := []float64{power, 2 * power, 5 * power, 10 * power}
	step := steps[slices.IndexFunc(steps, func(step float64) bool { return most/step <= 6 })]
	var all []float64
	for i := range int(math.Ceil(most/step)) + 1 {
		all = append(all, float64(i)*step)
	}
	return all
}
