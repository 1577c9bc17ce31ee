package chaos

import (
	"slices"
	"testing"
	"time"
)

func periodInMs(from, to int64) period { return period{from * 1e6, to * 1e6} }

// ackedWriteAt is a commit that was acknowledged at a millisecond, which is also its index.
func ackedWriteAt(ms int64, leader string) *Op {
	return &Op{Kind: Commit, Fate: FateKnown, Return: ms * 1e6, Leader: leader, Answer: &Answer{Says: "committed", Status: 200, Index: uint64(ms)}}
}

func tenSecondTimeline(faults []*InjectedFault, ops ...*Op) *timeline {
	return newTimeline(periodInMs(0, 10_000), []string{"n1", "n2", "n3"}, faults, ops)
}

func TestTimelineTakesLeadersOnlyFromInOrderAckedWrites(t *testing.T) {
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

func TestWritePausesAreSplitByWhetherMajorityWasUp(t *testing.T) {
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

		with, without := tenSecondTimeline([]*InjectedFault{fault}, ops...).longestPauseWithoutAndWithOutage()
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
