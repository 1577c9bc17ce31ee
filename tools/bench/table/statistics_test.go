package table

import "testing"

func TestQuantileAndMedianMatchKnownValues(t *testing.T) {
	values := []float64{5, 1, 4, 2, 3}
	for q, want := range map[float64]float64{0: 1, 0.2: 1, 0.5: 3, 0.81: 5, 1: 5} {
		if got := Quantile(values, q); got != want {
			t.Errorf("the quantile %v is %v, want %v", q, got, want)
		}
	}
	if Median(values) != 3 || Median([]float64{2, 1}) != 1.5 || Median([]float64(nil)) != 0 {
		t.Errorf("medians of five, two and no values = %v, %v, %v, want 3, 1.5, 0",
			Median(values), Median([]float64{2, 1}), Median([]float64(nil)))
	}
}
