package nodetest

import (
	"flag"
	"strconv"
)

// Length returns short, or long if the tests were built with the tag long. Use it for
// the rounds or the duration of a test.
func Length[T any](short, long T) T {
	if isLong {
		return long
	}
	return short
}

// Together lets up to n parallel tests of a package run at a time, because they wait
// most of their time. The default is one for each processor, which the tag long keeps.
// Call it in TestMain; go test -parallel has precedence.
func Together(n int) {
	if !isLong {
		_ = flag.Set("test.parallel", strconv.Itoa(n))
	}
}
