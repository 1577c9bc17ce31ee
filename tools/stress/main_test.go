package main

import (
	"strings"
	"testing"
	"time"
)

func TestStressReportsPassesFailuresAndEmptyRuns(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}

	const sample = "testdata/sample"
	for name, c := range map[string]struct {
		folder, tests string
		fails         bool
		says          string
	}{
		"a steady test passes":                 {sample, "TestEndsAfterAStop", false, "ok   " + sample + ": passed 1, skipped 0"},
		"a stop fails a test that needs speed": {sample, "TestLogs|TestNeedsSpeed", true, "--- FAIL: TestNeedsSpeed"},
		"a skipped test has not passed":        {sample, "TestSkips", true, "skip " + sample},
		"a mistyped subtest has not passed":    {sample, "TestLogs/typo", true, "no test ran"},
		"a mistyped folder is named":           {"./typo/...", "", true, "./typo"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var out strings.Builder
			err := stressPlan{tests: c.tests, stops: 3, stopFor: 100 * time.Millisecond}.stressAll(t.Context(), []string{c.folder}, &out)
			if err != nil {
				out.WriteString(err.Error())
			}

			if (err != nil) != c.fails || !strings.Contains(out.String(), c.says) {
				t.Errorf("failed: %t, want %t with %q:\n%s", err != nil, c.fails, c.says, &out)
			}
			if strings.Contains(out.String(), "a harmless line") {
				t.Errorf("the output of a test that passed is shown:\n%s", &out)
			}
		})
	}
}
