package scale

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/onced/onced/internal/lab/svg"
	"github.com/onced/onced/tools/bench/table"
)

// The measures of a chart. All panels of a row together have the width.
const left, width, height, gap = 60, 700, 130, 45

// maxPoints is how many points a line may have. A longer one becomes a band.
const maxPoints = 300

var colours = [ageNodes]string{svg.Blue, svg.Red, svg.Green}

// chart is a panel for each quantity over the same time, with a line for each node.
type chart struct {
	title   string
	panels  []timeSeries
	columns int
	length  float64 // of the time axis
	unit    string  // of length

	// A part of the time is grey, given in shares of its length.
	greyFrom, greyTo float64
	greyMeans        string
}

// svg draws the chart.
func (c chart) svg() []byte {
	rows := (len(c.panels) + c.columns - 1) / c.columns
	bottom := rows * (gap + height)
	each := float64(left+width)/float64(c.columns) - left
	s := svg.New(c.title, left+width+30, bottom+60)
	for column := range c.columns {
		x := func(share float64) float64 { return left + float64(column)*(left+each) + share*each }
		for i := column; i < len(c.panels); i += c.columns {
			c.drawPanel(s, c.panels[i], x, gap+i/c.columns*(gap+height))
		}
		for _, share := range []float64{0, 0.25, 0.5, 0.75, 1} {
			s.Addf(`<text x="%.0f" y="%d" text-anchor="middle">%.3g %s</text>`,
				x(share), bottom+20, share*c.length, c.unit)
		}
	}
	for i, colour := range colours {
		s.Addf(`<text x="%d" y="%d" fill="%s" font-weight="bold">n%d</text>`, left+30*i, bottom+46, colour, i+1)
	}
	s.Addf(`<text x="%d" y="%d">grey: %s</text>`, left+30*(ageNodes+1), bottom+46, c.greyMeans)
	return s.Bytes()
}

// drawPanel draws one quantity. x returns where a share of the time is.
func (c chart) drawPanel(s *svg.Picture, f timeSeries, x func(float64) float64, top int) {
	step := math.Pow(10, math.Floor(math.Log10(max(f.highest(), 1))))
	most := math.Ceil(max(f.highest(), 1)/step) * step
	y := func(v float64) float64 { return float64(top) + height*(1-v/most) }

	s.Addf(`<rect x="%.0f" y="%d" width="%.0f" height="%d" fill="#eee"/>`,
		x(c.greyFrom), top, x(c.greyTo)-x(c.greyFrom), height)
	s.Addf(`<text x="%.0f" y="%d" font-weight="bold">%s</text>`,
		x(0), top-10, strings.TrimSuffix(f.name+", "+f.unit, ", "))
	for _, v := range []float64{0, most / 2, most} {
		s.GridLine(x(0), x(1), y(v), table.Number(v))
	}

	points := func(values []float64) (all []string) {
		for i, v := range values {
			all = append(all, fmt.Sprintf("%.0f,%.0f", x(float64(i+1)/float64(len(values))), y(v)))
		}
		return all
	}

	for i, values := range f.lines {
		colour := "#444"
		if len(f.lines) > 1 {
			colour = colours[i]
		}
		if len(values) <= maxPoints {
			s.Addf(`<polyline fill="none" stroke="%s" stroke-width="1.3" points="%s"/>`,
				colour, strings.Join(points(values), " "))
			continue
		}
		lows, highs := minMaxBand(values)
		back := points(highs)
		slices.Reverse(back)
		s.Addf(`<polygon fill="%s" fill-opacity="0.12" stroke="%[1]s" points="%s"/>`,
			colour, strings.Join(append(points(lows), back...), " "))
	}
}

// minMaxBand returns the lowest and the highest value of each thirtieth of a line.
func minMaxBand(values []float64) (lows, highs []float64) {
	const parts = 30
	for i := range parts {
		part := values[len(values)*i/parts : len(values)*(i+1)/parts]
		lows, highs = append(lows, slices.Min(part)), append(highs, slices.Max(part))
	}
	return lows, highs
}
