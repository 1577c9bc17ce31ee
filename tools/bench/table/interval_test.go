package table

import (
	"math"
	"math/rand/v2"
	"testing"
)

func TestStudentTMatchesKnownQuantiles(t *testing.T) {
	for degrees, want := range map[int]float64{1: 12.706, 5: 2.571, 6: 2.447, 7: 2.365, 19: 2.093, 100: 1.984} {
		if got := studentT(degrees); math.Abs(got-want) > 0.003 {
			t.Errorf("%d degrees of freedom: %v, want %v", degrees, got, want)
		}
	}
}

func TestTheIntervalHasTheTrueRatioIn95Of100Runs(t *testing.T) {
	const truth, runs = 0.85, 10_000
	random := rand.New(rand.NewPCG(1, 2))
	for _, rounds := range []int{2, 8, 50} {
		covered := 0
		for range runs {
			ratios := make([]float64, rounds)
			for i := range ratios {
				ratios[i] = truth * math.Exp(0.2*random.NormFloat64())
			}
			if e := EstimateRatio(ratios); e.Low < truth && truth < e.High {
				covered++
			}
		}
		if share := float64(covered) / runs; share < 0.94 || share > 0.96 {
			t.Errorf("%d rounds: share of intervals with the true ratio = %v, want 0.94 to 0.96", rounds, share)
		}
	}
}

func TestOneRoundHasNoInterval(t *testing.T) {
	if e := EstimateRatio([]float64{2}); e.Mean != 2 || e.Interval() != "–" {
		t.Errorf("estimate from one ratio = %+v with the interval %s, want the mean 2 and a dash", e, e.Interval())
	}
}
