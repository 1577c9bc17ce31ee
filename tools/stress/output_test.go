package main

import "testing"

func TestOutputOfPassedTestsIsHidden(t *testing.T) {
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

func TestWatchedOutputReportsTheEndAtTheFinalPassLine(t *testing.T) {
	t.Parallel()
	ended := false
	output := &watchedOutput{testBegan: make(chan struct{}), testsEnded: func() { ended = true }}
	for _, line := range []string{"=== RUN   TestA\n", "--- PASS: TestA (0.00s)\n", "PASS\n"} {
		if _, _ = output.Write([]byte(line)); ended != (line == "PASS\n") {
			t.Errorf("after %q: tests ended = %t, want %t", line, ended, !ended)
		}
	}
}
