package main

import (
	"strings"
	"testing"
	"time"
)

func TestStress(t *testing.T) {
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

func TestAQuickTestIsRepeatedUntilAllStopsHaveFallen(t *testing.T) {
	t.Parallel()
	done, err := stressPlan{tests: "TestEndsAfterAStop", stops: 5, stopFor: 20 * time.Millisecond}.stressPackage(t.Context(), "testdata/sample")
	if err != nil || done.stops < 5 {
		t.Errorf("stressing a quick test = %+v, %v, want at least 5 stops", done, err)
	}
}

func TestOnlyWhatFailedIsShown(t *testing.T) {
	t.Parallel()
	const verbose = `=== RUN   TestGood
=== PAUSE TestGood
=== RUN   TestBad
    x_test.go:1: the cause
=== CONT  TestGood
    x_test.go:2: chatter
--- PASS: TestGood (0.00s)
--- FAIL: TestBad (0.00s)
panic: afterwards
`
	const want = "=== TestBad\n    x_test.go:1: the cause\n--- FAIL: TestBad (0.00s)\npanic: afterwards\n"
	if got := withoutPassedTests(verbose); got != want {
		t.Errorf("shown:\n%s\nwant:\n%s", got, want)
	}
}

func TestStopsEndWithTheLastTest(t *testing.T) {
	t.Parallel()
	ended := false
	output := &watchedOutput{testBegan: make(chan struct{}), testsEnded: func() { ended = true }}
	for _, line := range []string{"=== RUN   TestA\n", "--- PASS: TestA (0.00s)\n", "PASS\n"} {
		if _, _ = output.Write([]byte(line)); ended != (line == "PASS\n") {
			t.Errorf("after %q: tests ended = %t, want %t", line, ended, !ended)
		}
	}
}
