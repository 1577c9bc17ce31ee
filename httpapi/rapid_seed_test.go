package httpapi

import "flag"

// The property tests draw the same cases in every run. -rapid.seed=N draws others, and 0
// random ones.
func init() {
	if err := flag.Set("rapid.seed", "1"); err != nil {
		panic(err)
	}
}
