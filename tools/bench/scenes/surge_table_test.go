package scenes

import (
	"math"
	"testing"
)

func TestSurgeRowShowsTheMedianAndTheWorstRun(t *testing.T) {
	runs := []runResult{
		{capacity: 900, goodput: 1, failedCalls: 0, recovery: 1, elections: 0},
		{capacity: 1000, goodput: 0.2, failedCalls: 1300, recovery: math.Inf(1), elections: 0},
		{capacity: 1100, goodput: 0.9, failedCalls: 0, recovery: 2, elections: 0},
	}
	const want = "| twice | 0.25 | 1,000 | – | 0.9 (0.2) | 0 (1,300) | – | 2 (over 15) | 0 | – | – | – | 3 | `abc` |\n"
	if got := formatSurgeRow("twice", 0.25, "abc", runs); got != want {
		t.Errorf("row of three runs:\ngot  %swant %s", got, want)
	}
}
