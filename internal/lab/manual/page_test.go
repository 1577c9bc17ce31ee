package manual

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestPageIsSplitIntoSectionsBlocksAndProse(t *testing.T) {
	text := "# Page\n\n## One\nwords\n'''sh\n# a comment\nfirst\n'''\n'''text\nsaid\n'''\n### Below\n'''sh\nsecond\n'''\n## Two\n'''sh\nthird\n'''\n"
	file := filepath.Join(t.TempDir(), "page.md")
	if err := os.WriteFile(file, []byte(strings.ReplaceAll(text, "'''", fence)), 0o600); err != nil {
		t.Fatal(err)
	}

	page := Read(t, file)
	one := page.Section("One")
	for name, c := range map[string]struct{ got, want []string }{
		"headings":     {page.Headings(), []string{"Page", "One", "Below", "Two"}},
		"a section":    {one.ShellBlocks(), []string{"# a comment\nfirst\n", "second\n"}},
		"its start":    {one.Introduction().ShellBlocks(), []string{"# a comment\nfirst\n"}},
		"a subsection": {page.Section("Below").ShellBlocks(), []string{"second\n"}},
		"prose":        {strings.Fields(one.Prose()), []string{"words", "###", "Below"}},
	} {
		if !slices.Equal(c.got, c.want) {
			t.Errorf("%s: %q, want %q", name, c.got, c.want)
		}
	}
	if got, want := page.Blocks()[1], (Block{"text", "said\n", 9, 11}); got != want {
		t.Errorf("the second block = %+v, want %+v", got, want)
	}
}
