package main

import (
	"bytes"
	"regexp"
	"strings"
)

var (
	passedTest     = regexp.MustCompile(`--- PASS: [^/\s]+ `)
	passOrSkipLine = regexp.MustCompile(`--- (?:PASS|SKIP): (\S+) `)
	changeOfTest   = regexp.MustCompile(`^=== (?:RUN|PAUSE|CONT|NAME) +(\S*)`)
)

// countPassedTests reads the output of go test -v. It does not count subtests.
func countPassedTests(output string) int {
	// go test -run TestA/nothing passes TestA, and then warns.
	if strings.Contains(output, "\ntesting: warning: no tests to run\n") {
		return 0
	}
	return len(passedTest.FindAllString(output, -1))
}

// withoutPassedTests cuts the output of go test -v to about what go test prints without -v.
func withoutPassedTests(output string) string {
	harmless := map[string]bool{}
	for _, end := range passOrSkipLine.FindAllStringSubmatch(output, -1) {
		harmless[end[1]] = true
	}

	var kept strings.Builder
	var test, heading string
	for line := range strings.Lines(output) {
		switch change := changeOfTest.FindStringSubmatch(line); {
		case change != nil:
			test, heading = change[1], "=== "+change[1]+"\n"
		case passOrSkipLine.MatchString(line):
			test, heading = "", ""
		case strings.Contains(line, "--- FAIL: "):
			test, heading = "", ""
			kept.WriteString(line)
		case !harmless[test]:
			kept.WriteString(heading + line)
			heading = ""
		}
	}
	return kept.String()
}

// watchedOutput keeps what a test binary prints, and closes testBegan at its first test.
type watchedOutput struct {
	text       bytes.Buffer
	testBegan  chan struct{}
	testsEnded func() // what TestMain does after that must not use up the stops
	closed     bool
}

func (w *watchedOutput) Write(b []byte) (int, error) {
	w.text.Write(b)
	if !w.closed && bytes.Contains(w.text.Bytes(), []byte("=== RUN ")) {
		w.closed = true
		close(w.testBegan)
	}
	if bytes.HasPrefix(b, []byte("PASS\n")) || bytes.Contains(b, []byte("\nPASS\n")) {
		w.testsEnded()
	}
	return len(b), nil
}
