package scenes

import (
	"fmt"
	"html"
	"slices"

	"github.com/onced/onced/internal/lab/svg"
	"github.com/onced/onced/tools/bench/table"
)

// The measures of one panel.
const left, top, width, height, gap = 60, 60, 310, 220, 80

var colours = []string{svg.Blue, svg.Red, svg.Green}

// plotGoodput draws goodput against offered load, in orders a second and against the capacity.
func plotGoodput(curves []goodputCurve) []byte {
	s := svg.New("Goodput against offered load", left+2*width+gap+30, top+height+55)
	drawPanel(s, left, "orders a second", curves, offeredRate, goodputRate)
	drawPanel(s, left+width+gap, "against its own capacity", curves, offeredShare, goodputShare)
	for i, c := range curves {
		s.Addf(`<text x="%d" y="20" fill="%s" font-weight="bold">● %s</text>`,
			left+130*i, colours[i%len(colours)], html.EscapeString(c.name))
	}
	return s.Bytes()
}

// drawPanel draws the medians as lines, and the lowest to the highest run of each step as a bar.
func drawPanel(s *svg.Picture, at float64, unit string, curves []goodputCurve, across, up func(goodputPoint) float64) {
	xTicks, yTicks := axisTicks(curves, across), axisTicks(curves, up)
	x := func(v float64) float64 { return at + width*v/slices.Max(xTicks) }
	y := func(v float64) float64 { return top + height*(1-v/slices.Max(yTicks)) }
	s.Addf(`<text x="%.0f" y="%d" font-weight="bold">goodput, %s</text>`, at, top-12, unit)
	s.Addf(`<text x="%.0f" y="%d" text-anchor="middle">offered load, %s</text>`, at+width/2, top+height+42, unit)
	for _, v := range yTicks {
		s.GridLine(at, at+width, y(v), table.Number(v))
	}
	for _, v := range xTicks {
		s.Addf(`<text x="%.0f" y="%d" text-anchor="middle">%s</text>`, x(v), top+height+20, table.Number(v))
	}
	for i, c := range curves {
		colour := colours[i%len(colours)]
		points := fmt.Sprintf("%.0f,%.0f", x(0), y(0))
		for step := range loadMultiples {
			px, py := x(c.median(step, across)), y(c.median(step, up))
			runs := c.values(step, up)
			points += fmt.Sprintf(" %.0f,%.0f", px, py)
			s.Addf(`<circle cx="%.0f" cy="%.0f" r="3" fill="%s"/>`, px, py, colour)
			s.Addf(`<path d="M%.0f %.0fV%.0f" stroke="%s"/>`, px, y(slices.Min(runs)), y(slices.Max(runs)), colour)
		}
		s.Addf(`<polyline fill="none" stroke="%s" stroke-width="1.8" points="%s"/>`, colour, points)
	}
}

// axisTicks returns round numbers from 0 to at least the highest value of a figure.
func axisTicks(curves []goodputCurve, of func(goodputPoint) float64) []float64 {
	most := 1.0
	for _, c := range curves {
		for step := range loadMultiples {
			most = max(most, slices.Max(c.values(step, of)))
		}
	}
	return svg.Ticks(most)
}
