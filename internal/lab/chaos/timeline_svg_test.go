package chaos

import (
	"encoding/xml"
	"slices"
	"testing"

	"github.com/onced/onced/internal/lab/svg"
)

func TestTimelineSVGPutsFaultsAndLeadersInNodeRows(t *testing.T) {
	t.Parallel()
	faults := []*InjectedFault{
		{Name: "kill", Target: "n2", active: periodInMs(1000, 2000)},
		{Name: "oneway", Target: "n3->n1", active: periodInMs(3000, 4000)},
		{Name: "join", Target: "n4", active: periodInMs(5000, 6000)},
		{Name: "pause", Trouble: "could not be injected"},
	}
	report := &Report{timeline: tenSecondTimeline(faults, ackedWriteAt(7000, "n3"), ackedWriteAt(7400, "n3"))}

	var picture struct {
		Boxes []struct {
			X    float64 `xml:"x,attr"`
			Y    float64 `xml:"y,attr"`
			Fill string  `xml:"fill,attr"`
		} `xml:"rect"`
	}
	if err := xml.Unmarshal(report.TimelineSVG(), &picture); err != nil {
		t.Fatalf("reading the picture: %v", err)
	}

	type bar struct {
		colour       string
		node, second int
	}
	var got []bar
	for _, box := range picture.Boxes {
		if box.Y > rowsTop && box.Y < rowsTop+4*rowHeight {
			got = append(got, bar{box.Fill, 1 + int(box.Y-rowsTop)/rowHeight, int(box.X-plotLeft) * 10 / leastPlotWidth})
		}
	}
	want := []bar{{svg.Red, 2, 1}, {svg.Yellow, 3, 3}, {svg.Yellow, 1, 3}, {svg.Yellow, 4, 5}, {svg.Blue, 3, 7}}
	if !slices.Equal(got, want) {
		t.Errorf("the bars, as colour, node and second, are %v, want %v", got, want)
	}
}
