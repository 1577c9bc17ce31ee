package main

import (
	"testing"
	"time"
)

func TestQuickTestIsRepeatedUntilPausedOftenEnough(t *testing.T) {
	t.Parallel()
	plan := stressPlan{tests: "TestEndsAfterAStop", stops: 5, stopFor: 20 * time.Millisecond}
	done, err := plan.stressPackage(t.Context(), "testdata/sample")
	if err != nil || done.stops < 5 {
		t.Errorf("stressing a quick test = %+v, %v, want at least 5 stops", done, err)
	}
}

func TestPlanWithoutStopsOnlyRepeats(t *testing.T) {
	t.Parallel()
	plan := stressPlan{tests: "TestFailsAfterAStop", runs: 3, stopFor: time.Millisecond}
	done, err := plan.stressPackage(t.Context(), "testdata/sample")
	if want := (packageStats{tests: 1, runs: 3}); err != nil || done != want {
		t.Errorf("three runs without stops = %+v, %v, want %+v", done, err, want)
	}
}
