package chaos

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/onced/onced/internal/lab/svg"
)

// The measures of the timeline's picture, in pixels.
const (
	plotLeft, plotRightMargin = 60, 70
	leastPlotWidth            = 770
	pixelsPerSecond           = 12 // a long run gets a wide picture, so that its labels stay apart

	labelLines, labelHeight, letterWidth = 4, 14, 7.5
	rowsTop, rowHeight, barHeight        = 124, 36, 12
	ratesGap, ratesHeight                = 32, 120
)

const (
	rateInterval = 250 * time.Millisecond // short enough to show an election
	tickInterval = 5 * time.Second
	outageColour = "#e2e2e2"
)

// timelinePicture draws a timeline.
type timelinePicture struct {
	*svg.Picture
	*timeline
	rows          []string
	width, bottom float64 // of the plot
}

// TimelineSVG draws a row for each node with its faults and its time as leader, and below them
// the acknowledged writes a second. The report must be from Run.
func (r *Report) TimelineSVG() []byte {
	p := timelinePicture{timeline: r.timeline, rows: slices.Clone(r.timeline.members)}
	for _, fault := range p.faults {
		p.rows = append(p.rows, p.targetsOf(fault)...)
	}
	for _, led := range p.leaderships() {
		p.rows = append(p.rows, led.node)
	}
	slices.Sort(p.rows)
	p.rows = slices.Compact(p.rows)
	p.width = max(leastPlotWidth, pixelsPerSecond*p.length().Seconds())
	p.bottom = float64(rowsTop + len(p.rows)*rowHeight + ratesGap + ratesHeight)

	title := r.timelineTitle()
	p.Picture = svg.New(title, int(plotLeft+p.width+plotRightMargin), int(p.bottom+34))
	p.Text(plotLeft, 24, svg.Bold, title)
	p.drawLegend()

	for _, outage := range p.majorityLossOutages() {
		p.drawPeriod(outage, rowsTop, p.bottom-rowsTop, outageColour)
	}
	p.drawFaultNames()
	p.drawRows()
	p.drawRates()
	p.drawTimeAxis()
	return p.Bytes()
}

// timelineTitle gives the first reason of a failure. The counts can all be 0 then, and would mislead.
func (r *Report) timelineTitle() string {
	if len(r.Reasons) > 0 {
		return fmt.Sprintf("FAIL (seed %d): %.90s", r.Seed, r.Reasons[0])
	}
	return fmt.Sprintf("%s: %s, %s, %s, linearizable: %s (seed %d)", r.passOrFail(), pluralize(len(r.Faults), "fault"),
		pluralize(r.DoubleGrants, "double grant"), pluralize(r.LostOutcomes, "lost outcome"), r.Linearizable, r.Seed)
}

func (p timelinePicture) xOfTime(at int64) float64 {
	return plotLeft + p.width*float64(at-p.from)/float64(p.length())
}

func (p timelinePicture) rowTop(name string) float64 {
	return float64(rowsTop + slices.Index(p.rows, name)*rowHeight)
}

func (p timelinePicture) drawPeriod(when period, top, height float64, colour string) {
	p.Box(p.xOfTime(when.from), top, max(1, p.xOfTime(when.to)-p.xOfTime(when.from)), height, colour)
}

func (p timelinePicture) drawLegend() {
	x := float64(plotLeft)
	for _, entry := range []struct{ colour, means string }{
		{svg.Red, "kill, kill-all"},
		{svg.Yellow, "another fault"},
		{svg.Blue, "leader"},
		{outageColour, "no writes, after the loss of the majority"},
	} {
		p.Box(x, 38, 18, barHeight, entry.colour)
		p.Text(x+24, 49, svg.Plain, entry.means)
		x += 44 + letterWidth*float64(len(entry.means))
	}
}

// drawFaultNames puts each name above the start of its fault. It goes below the names that reach
// that far, so that its pointer crosses none. If they fill all lines, it takes the emptiest.
func (p timelinePicture) drawFaultNames() {
	freeFrom := make([]float64, labelLines)
	for _, fault := range p.faults {
		x := p.xOfTime(fault.active.from)
		line := labelLines
		for line > 0 && freeFrom[line-1] <= x {
			line--
		}
		if line == labelLines {
			line = slices.Index(freeFrom, slices.Min(freeFrom))
		}
		freeFrom[line] = x + letterWidth*float64(len(fault.Name)+1)

		y := float64(rowsTop - 8 - (labelLines-1-line)*labelHeight)
		p.Addf(`<path d="M%.1f %.0fV%.0f" stroke="#ccc"/>`, x, y-10, p.rowTop(p.targetsOf(fault)[0])+5)
		p.Text(x+2, y, svg.Plain, fault.Name)
	}
}

func (p timelinePicture) drawRows() {
	p.GridLine(plotLeft, p.xOfTime(p.to), rowsTop, "")
	for _, name := range p.rows {
		p.Text(plotLeft-6, p.rowTop(name)+rowHeight/2+4, svg.RightAligned, name)
		p.GridLine(plotLeft, p.xOfTime(p.to), p.rowTop(name)+rowHeight, "")
	}

	for _, fault := range p.faults {
		colour := svg.Yellow
		if strings.HasPrefix(fault.Name, "kill") {
			colour = svg.Red
		}
		for _, name := range p.targetsOf(fault) {
			p.drawPeriod(fault.active, p.rowTop(name)+5, barHeight, colour)
		}
	}

	for _, led := range p.leaderships() {
		p.drawPeriod(led.period, p.rowTop(led.node)+barHeight+7, barHeight, svg.Blue)
	}
}

func (p timelinePicture) drawRates() {
	rates := p.writeRates(rateInterval)
	ticks := svg.Ticks(slices.Max(append([]float64{5}, rates...))) // at least 5, for whole numbers
	y := func(rate float64) float64 { return p.bottom - ratesHeight*rate/slices.Max(ticks) }

	p.Text(plotLeft, p.bottom-ratesHeight-10, svg.Bold, "acknowledged writes a second")
	for _, tick := range ticks {
		p.GridLine(plotLeft, p.xOfTime(p.to), y(tick), fmt.Sprintf("%.0f", tick))
	}

	var outline strings.Builder
	for i, rate := range rates {
		fmt.Fprintf(&outline, "V%.1fH%.1f", y(rate), p.xOfTime(p.from+int64(i+1)*int64(rateInterval)))
	}
	p.Addf(`<path d="M%d %.0f%sV%.0fz" fill="%s"/>`, plotLeft, p.bottom, &outline, p.bottom, svg.Green)
}

// drawTimeAxis has the seconds that the run prints before each fault.
func (p timelinePicture) drawTimeAxis() {
	step := tickInterval
	if p.length() < 3*tickInterval {
		step = time.Second
	}
	for at := time.Duration(p.from).Truncate(step) + step; int64(at) <= p.to; at += step {
		p.Box(p.xOfTime(int64(at)), p.bottom, 1, 5, svg.Grey)
		p.Text(p.xOfTime(int64(at)), p.bottom+20, svg.Centred, fmt.Sprintf("%.0f s", at.Seconds()))
	}
}
