package repotest

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/manual"
)

var (
	commandSeparator = regexp.MustCompile(`&&|[\n;|&]|\$\(`)
	loopKeyword      = regexp.MustCompile(`^\s*(?:for .*|done|do)?\s*$`)
)

// countCommands counts each command of a loop once.
func countCommands(script string) (count int) {
	for _, command := range commandSeparator.Split(script, -1) {
		if !loopKeyword.MatchString(command) {
			count++
		}
	}
	return count
}

func TestDeployPageHasAtMost1500WordsAnd15Commands(t *testing.T) {
	t.Parallel()
	const page = "docs/run/deploy.md"
	if got := countCommands("a; b | c\nfor i in 1 2; do\n  d &&\n  e $(f)\ndone\nfor i in 1; do g; done\n"); got != 7 {
		t.Fatalf("commands in the example = %d, want 7", got)
	}

	text, err := os.ReadFile(page)
	if words := len(strings.Fields(string(text))); err != nil || words > 1500 {
		t.Errorf("%s has %d words (%v), want at most 1,500", page, words, err)
	}

	commands := 0
	for _, block := range manual.Read(t, page).Blocks() {
		switch block.Info {
		case "sh":
			commands += countCommands(block.Text)
		case "text": // the lines of fstab, which are a condition
		default: // a file to save
			commands++
		}
	}
	if commands == 0 || commands > 15 {
		t.Errorf("%s has %d commands, want 1 to 15", page, commands)
	}
	t.Logf("%d commands", commands)
}
