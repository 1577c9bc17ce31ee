package nodetest

import (
	"flag"
	"os"
	"strconv"
	"testing"
)

// Length returns short, or long if the variable ONCED_LONG is 1. Use
// it for the rounds or the duration of a test.
func Length[T any](short, long T) T {
	if os.Getenv("ONCED_LONG") == "1" {
		return long
	}
	return short
}

// OnlyLong skips an expensive test, unless ONCED_LONG is 1. cheaper names the tests
// that check the same promise in every run.
func OnlyLong(t testing.TB, cheaper string) {
	t.Helper()
	if !Length(false, true) {
		t.Skipf("only with ONCED_LONG=1; every run has %s", cheaper)
	}
}

// Together lets up to n parallel tests of a package run at a time, because they wait
// most of their time. The default is one for each processor, which ONCED_LONG=1 keeps.
// Call it in TestMain; go test -parallel has precedence.
func Together(n int) {
	if Length(true, false) {
		_ = flag.Set("test.parallel", strconv.Itoa(n))
	}
}
