package subsets

import (
	"fmt"
	"testing"
)

func TestOfYieldsSuffixesFirstAndLimitsTheNumberOfSubsets(t *testing.T) {
	listed := ""
	for set := range Of(3, 100) {
		listed += fmt.Sprint(set)
	}
	if want := "[2][2 1][2 1 0][1][0][2 0][1 0]"; listed != want {
		t.Errorf("the subsets of 3 items come in the order %s, want %s", listed, want)
	}

	for _, c := range []struct{ n, size, want, triples int }{
		{0, 100, 0, 0}, {10, 100, 1023, 120}, {17, 100, 1024, 680}, {5000, 100, 1024, 1}, {10, 64 << 20, 16, 1},
	} {
		seen, triples := map[string]bool{}, 0
		for set := range Of(c.n, c.size) {
			seen[fmt.Sprint(set)] = true
			if len(set) == 3 {
				triples++
			}
		}
		if len(seen) != c.want || triples != c.triples {
			t.Errorf("Of(%d, %d) yields %d distinct sets, %d of them with three items; want %d and %d",
				c.n, c.size, len(seen), triples, c.want, c.triples)
		}
	}
}
