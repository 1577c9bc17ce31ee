package nodetest

import (
	"os"
	"os/exec"
	"testing"
)

// SkipForMissing ends a test that lacks something which can be installed or granted. The test is
// skipped, unless ONCED_NO_SKIPS is 1. CI sets that, so a test that it cannot run fails.
func SkipForMissing(t testing.TB, what string) {
	t.Helper()
	if os.Getenv("ONCED_NO_SKIPS") == "1" {
		t.Fatalf("this test needs %s, and ONCED_NO_SKIPS forbids skipping it", what)
	}
	t.Skipf("this test needs %s", what)
}

// NeedPrograms ends the test as SkipForMissing does, unless all the programs are on the PATH.
func NeedPrograms(t testing.TB, programs ...string) {
	t.Helper()
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil {
			SkipForMissing(t, program)
		}
	}
}
