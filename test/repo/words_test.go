package repotest

import (
	"regexp"
	"strings"
	"testing"
)

var (
	// The words of the table in CONTRIBUTING.md that have no other use in these pages.
	bannedWords = regexp.MustCompile(`(?i)\b(?:room|tight|sick(?:ness)?|answer(?:s|ed|ing)?|` +
		`joined (?:call|batch)\w*|riders?|(?:gives?|given|giving|gave) back|` +
		`(?:takes?|taking|took) turns|young(?:er)?|scenes?|upkeep|mend(?:s|ed)?|strangers?)\b`)
	// Released names keep their words: commands, quoted messages, code, files, the targets of links, and anchors.
	keptNames = regexp.MustCompile("^    .*|\"[^\"]*\"|`[^`]*`|\\]\\([^)]*\\)|<[^>]*>|\\w+\\.go\\b|\\[Answer\\]\\(#answer\\)|# Answer$")
	// Tables of measurements have a checksum.
	measurementBlock = regexp.MustCompile(`(?s)<!-- (?:bench|chaos)\b.*?<!-- /(?:bench|chaos) -->`)
)

func findBannedWord(line string) string {
	return bannedWords.FindString(keptNames.ReplaceAllString(line, " "))
}

// A search for the usual term finds the page.
func TestPagesUseNoBannedWords(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{"A Sick node": "Sick", "[it answers](a.md)": "answers", "`sick` [node](a.md#a-sick-node) in room.go": ""} {
		if got := findBannedWord(line); got != want {
			t.Errorf("found %q in %q, want %q", got, line, want)
		}
	}
	for _, doc := range listMarkdownFiles(t) {
		if doc == "CHANGELOG.md" || doc == "CONTRIBUTING.md" {
			continue
		}
		for line := range strings.SplitSeq(measurementBlock.ReplaceAllString(readProse(t, doc), ""), "\n") {
			if word := findBannedWord(line); word != "" {
				t.Errorf("%s says %q: see the table of words in CONTRIBUTING.md\n\t%.160s", doc, word, line)
			}
		}
	}
}
