package table

import (
	"fmt"
	"math"
	"slices"
	"time"
)

// Median returns the median, or 0 without values. For an even number of values it is the
// mean of the middle two.
func Median[T float64 | time.Duration](values []T) T {
	if len(values) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

// Quantile returns the smallest value that a fraction q of the values does not exceed, the
// lowest for 0, or 0 without values.
func Quantile[T float64 | time.Duration](values []T, q float64) T {
	if len(values) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(values))
	return sorted[max(0, int(math.Ceil(q*float64(len(sorted))))-1)]
}

// Range returns the lowest and the highest of one or more ratios.
func Range(ratios []float64) string {
	return fmt.Sprintf("%.2f to %.2f", slices.Min(ratios), slices.Max(ratios))
}
