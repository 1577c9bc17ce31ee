package scenes

import (
	"encoding/xml"
	"testing"
)

func TestGoodputChartDrawsALinePerSystemAndPanel(t *testing.T) {
	curves := []goodputCurve{{name: "onced"}, {name: "etcd <3.7>"}}
	for _, spread := range []float64{0.9, 1, 1.1} {
		var steady, collapsing []goodputPoint
		for _, times := range loadMultiples {
			steady = append(steady, goodputPoint{capacity: 900, offered: 900 * times, goodput: 900 * min(times, spread)})
			collapsing = append(collapsing, goodputPoint{capacity: 300, offered: 300 * times, goodput: 300 * min(times, spread/times)})
		}
		curves[0].runs = append(curves[0].runs, steady)
		curves[1].runs = append(curves[1].runs, collapsing)
	}

	var picture struct {
		Lines []struct {
			Points string `xml:"points,attr"`
		} `xml:"polyline"`
	}
	if err := xml.Unmarshal(plotGoodput(curves), &picture); err != nil || len(picture.Lines) != 4 {
		t.Fatalf("the chart has %d lines (error %v), want 4: two systems in two panels", len(picture.Lines), err)
	}
	// The right panel goes to 5 across and to 1.2 upwards.
	if got, want := picture.Lines[2].Points, "450,280 481,188 512,97 574,97 636,97 760,97"; got != want {
		t.Errorf("onced against its capacity: %s, want %s", got, want)
	}
}
