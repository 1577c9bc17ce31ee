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
