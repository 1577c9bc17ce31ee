package nodetest

import (
	"flag"
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
)

// isLongRun reads a variable, because a build tag here would have every test compiled twice.
func isLongRun() bool { return os.Getenv("ONCED_LONG") == "1" }

// ShortOrLong returns short, or long with ONCED_LONG=1. Use it for the rounds or the duration of a test.
func ShortOrLong[T any](short, long T) T {
	if isLongRun() {
		return long
	}
	return short
}

// RaceShortOrLong is ShortOrLong with a third value for the race detector, which makes a computation ten times
// slower. Use it where further rounds try other inputs with the same goroutines. With
// ONCED_LONG=1 the detector gets the full length.
func RaceShortOrLong[T any](underRaceDetector, short, long T) T {
	if RaceDetector {
		return ShortOrLong(underRaceDetector, long)
	}
	return ShortOrLong(short, long)
}

// SetParallelism lets up to n parallel tests of a package run at a time, because they wait
// most of their time. The default is one for each processor, which ONCED_LONG=1 keeps.
// Call it in TestMain; go test -parallel has precedence.
func SetParallelism(n int) {
	if !isLongRun() {
		_ = flag.Set("test.parallel", strconv.Itoa(n))
	}
}

// CollectGarbageLessOften saves processor time in a package whose tests have a small heap, and in
// the programs that they start. Call it in TestMain; GOGC has precedence.
func CollectGarbageLessOften() {
	const percent = 400
	benchmarks := slices.ContainsFunc(os.Args, func(arg string) bool { return strings.HasPrefix(arg, "-test.bench") })
	if os.Getenv("GOGC") == "" && !RaceDetector && !isLongRun() && !benchmarks {
		debug.SetGCPercent(percent)
		_ = os.Setenv("GOGC", strconv.Itoa(percent))
	}
}
