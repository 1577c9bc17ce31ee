// Package svg has what the charts of the benchmark and of the fault runs share.
package svg

import (
	"fmt"
	"html"
	"math"
	"slices"
	"strings"
)

// Colours that colour-blind readers can tell apart.
const (
	Blue   = "#0072b2"
	Red    = "#d55e00"
	Green  = "#009e73"
	Yellow = "#f0c05a"
	Grey   = "#999"
)

// Attributes for Text.
const (
	Plain        = ""
	Bold         = ` font-weight="bold"`
	Centred      = ` text-anchor="middle"`
	RightAligned = ` text-anchor="end"`
)

// Picture is an SVG file that is being drawn.
type Picture struct{ markup strings.Builder }

// New begins a picture. It has a white background, so that it is legible on a dark page too.
func New(title string, width, height int) *Picture {
	p := new(Picture)
	p.Addf(`<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" `+
		`font-family="sans-serif" font-size="13">`, width, height)
	p.Addf(`<title>%s</title><rect width="100%%" height="100%%" fill="#fff"/>`, html.EscapeString(title))
	return p
}

// Addf adds a line of markup. It escapes nothing.
func (p *Picture) Addf(format string, args ...any) { fmt.Fprintf(&p.markup, format+"\n", args...) }

// Text adds a text whose baseline is at y.
func (p *Picture) Text(x, y float64, attributes, text string) {
	p.Addf(`<text x="%.0f" y="%.0f"%s>%s</text>`, x, y, attributes, html.EscapeString(text))
}

// Box adds a filled rectangle.
func (p *Picture) Box(left, top, width, height float64, colour string) {
	p.Addf(`<rect x="%.1f" y="%.1f" width="%.1f" height="%.1f" fill="%s"/>`, left, top, width, height, colour)
}

// GridLine adds a horizontal line, with a label on its left.
func (p *Picture) GridLine(left, right, y float64, label string) {
	p.Addf(`<path d="M%.0f %.0fH%.0f" stroke="#ccc"/>`, left, y, right)
	p.Text(left-6, y+4, RightAligned, label)
}

// Bytes returns the whole file.
func (p *Picture) Bytes() []byte { return []byte(p.markup.String() + "</svg>\n") }

// Ticks returns up to seven round numbers for an axis, from 0 to at least highest and 1.
func Ticks(highest float64) (ticks []float64) {
	highest = max(highest, 1)
	power := math.Pow(10, math.Floor(math.Log10(highest/6)))
	steps := []float64{power, 2 * power, 5 * power, 10 * power}
	step := steps[slices.IndexFunc(steps, func(step float64) bool { return highest/step <= 6 })]

	for i := range int(math.Ceil(highest/step)) + 1 {
		ticks = append(ticks, float64(i)*step)
	}
	return ticks
}
