package repotest

import (
	"regexp"
	"strings"
	"testing"
)

// The runbook for a damaged node tells operators to look for these words in a node's
// log, and their alerts may match them. So they cannot be reworded.
func TestLogLinesThatOperatorsMatchStillExist(t *testing.T) {
	t.Parallel()
	var source strings.Builder
	literal := regexp.MustCompile(`"(?:\\.|[^"\\\n])*"`)
	for file, text := range readRepoFilesMatching(t, regexp.MustCompile(`\.go$`)) {
		if (strings.Contains(file, "cluster/") || strings.Contains(file, "internal/history/")) && !strings.HasSuffix(file, "_test.go") {
			source.WriteString(strings.Join(literal.FindAllString(text, -1), "\n"))
		}
	}
	for _, line := range []string{
		"a snapshot has replaced the end of this node's log",
		"a leadership transfer is stuck",
		"the end of this node's log could not be replaced",
		"the state of this node differs from the leader's",
		"written by a later version",
		"Put the old disk back",
		"is an old copy",
		"the witness cannot be read",
		"was removed from the cluster",
	} {
		if !strings.Contains(source.String(), line) {
			t.Errorf("no message of a node says %q", line)
		}
	}
}
