package chaos

import (
	"encoding/xml"
	"slices"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/svg"
)

func periodInMs(from, to int64) period { return period{from * 1e6, to * 1e6} }

// ackedWriteAt is a commit that was acknowledged at a millisecond, which is also its index.
func ackedWriteAt(ms int64, leader string) *Op {
	return &Op{Kind: Commit, Fate: FateKnown, Return: ms * 1e6, Leader: leader, Answer: &Answer{Says: "committed", Status: 200, Index: uint64(ms)}}
}

func tenSecondTimeline(faults []*InjectedFault, ops ...*Op) *timeline {
	return newTimeline(periodInMs(0, 10_000), []string{"n1", "n2", "n3"}, faults, ops)
}

func TestLeaderIsKnownOnlyFromTimelyWrites(t *testing.T) {
	t.Parallel()
	late, replay := ackedWriteAt(1250, "n1"), ackedWriteAt(1260, "n1")
	late.Answer.Index, replay.Answer.Says = 301, "replayed"
	refused := &Op{Kind: Commit, Fate: FateNotApplied, Return: 600e6, Leader: "n1"}

	got := tenSecondTimeline(nil,
		ackedWriteAt(300, "n1"), ackedWriteAt(100, "n1"), refused,
		ackedWriteAt(1200, "n2"), late, replay, ackedWriteAt(1270, ""), ackedWriteAt(1300, "n2"),
		ackedWriteAt(5000, "n2"), ackedWriteAt(5100, "n2"), ackedWriteAt(11_000, "n3"),
	).leaderships()

	want := []leadership{{periodInMs(100, 300), "n1"}, {periodInMs(1200, 1300), "n2"}, {periodInMs(5000, 5100), "n2"}}
	if !slices.Equal(got, want) {
		t.Errorf("the leaderships are %v, want %v", got, want)
	}
}

func TestALostMajorityExcusesOnlyItsOwnPause(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		takesMajority bool // from second 3 to 5, and the nodes are ready at 6
		writes        []int64
		with, without time.Duration
	}{
		"one node is down":            {false, []int64{1, 2, 3, 6, 7, 8, 9}, 3, 0},
		"all nodes are down":          {true, []int64{1, 2, 3, 6, 7, 8, 9}, 1, 3},
		"writes had stopped before":   {true, []int64{1, 6, 7, 8, 9}, 2, 5},
		"ready nodes write nothing":   {true, []int64{1, 2, 3}, 4, 7},
		"writes resume, and stop too": {true, []int64{1, 2, 3, 5, 9}, 4, 2},
	} {
		var ops []*Op
		for _, second := range c.writes {
			ops = append(ops, ackedWriteAt(second*1000, "n1"))
		}
		fault := &InjectedFault{Target: "all", stopsWrites: c.takesMajority, active: periodInMs(3000, 5000), ReadyMs: 1000}

		with, without := tenSecondTimeline([]*InjectedFault{fault}, ops...).longestPauses()
		if with != c.with*time.Second || without != c.without*time.Second {
			t.Errorf("%s: the pauses are %v with a majority and %v without, want %d s and %d s", name, with, without, c.with, c.without)
		}
	}
}

func TestWriteRatesLeaveOutAnIncompleteInterval(t *testing.T) {
	t.Parallel()
	got := tenSecondTimeline(nil, ackedWriteAt(1, ""), ackedWriteAt(3999, ""), ackedWriteAt(4000, ""), ackedWriteAt(9000, "")).writeRates(4 * time.Second)
	if want := []float64{0.5, 0.25}; !slices.Equal(got, want) {
		t.Errorf("the writes a second are %v, want %v", got, want)
	}
}

func TestPicturePutsFaultsAndLeadersIntoTheirRows(t *testing.T) {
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
