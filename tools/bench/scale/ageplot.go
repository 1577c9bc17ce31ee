package scale

import (
	"bytes"
	"fmt"
	"math"
)

// The measures of one panel.
const left, width, height, gap = 60, 700, 130, 45

var colours = [ageNodes]string{"#0072b2", "#d55e00", "#009e73"}

// plot draws disk, memory and p99 above each other, as SVG.
func plot(samples []sample) []byte {
	var b bytes.Buffer
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	x := func(second int) float64 { return left + width*float64(second)/float64(len(samples)) }
	const bottom = 3 * (gap + height)
	line(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" font-family="sans-serif" font-size="13">`, left+width+30, bottom+30)
	line(`<title>Disk, memory and p99 during the ageing run</title><rect width="100%%" height="100%%" fill="#fff"/>`)
	disk, memory, p99 := curvesOf(samples)
	for row, f := range []curves{disk, memory, p99} {
		top := gap + row*(gap+height)
		step := math.Pow(10, math.Floor(math.Log10(max(f.most(), 1))))
		most := math.Ceil(max(f.most(), 1)/step) * step
		y := func(v float64) float64 { return float64(top) + height*(1-v/most) }
		line(`<rect x="%.0f" y="%d" width="%.0f" height="%d" fill="#eee"/>`, x(len(samples)/2), top, x(awayFor)-left, height)
		line(`<text x="%d" y="%d" font-weight="bold">%s, %s</text>`, left, top-10, f.name, f.unit)
		for _, v := range []float64{0, most / 2, most} {
			line(`<path d="M%d %.0fh%d" stroke="#ccc"/><text x="%d" y="%.0f" text-anchor="end">%g</text>`, left, y(v), width, left-6, y(v)+4, v)
		}
		for i, values := range f.lines {
			colour, points := "#444", ""
			if len(f.lines) > 1 {
				colour = colours[i]
			}
			for second, v := range values {
				points += fmt.Sprintf("%.0f,%.0f ", x(second+1), y(v))
			}
			line(`<polyline fill="none" stroke="%s" stroke-width="1.3" points="%s"/>`, colour, points)
		}
	}
	line(`<text x="%.0f" y="%d">n%d is away</text>`, x(len(samples)/2), gap-10, away+1)
	for i, colour := range colours {
		line(`<text x="%d" y="%d" fill="%s" font-weight="bold">n%d</text>`, left+width-30*(ageNodes-i), gap-10, colour, i+1)
	}
	for q := range 5 {
		line(`<text x="%.0f" y="%d" text-anchor="middle">%d s</text>`, x(len(samples)*q/4), bottom+20, len(samples)*q/4)
	}
	line(`</svg>`)
	return b.Bytes()
}
