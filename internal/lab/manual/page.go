// Package manual reads the project's Markdown pages, for the tests that run their commands
// and check their links.
package manual

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// Page is a Markdown file, or one of its sections.
type Page struct {
	t     testing.TB
	file  string
	parts []blockOrLine
}

// Block is a fenced block.
type Block struct {
	Info      string // the word after the opening fence, such as sh
	Text      string // each line ends with a line feed
	Line, End int    // of the opening and the closing fence, counted from 1
}

// blockOrLine is a fenced block, or one line outside of them.
type blockOrLine struct {
	block *Block
	line  string
}

const fence = "```"

// Read reads a page. The test fails if the file is missing, or has a block that is not closed.
func Read(t testing.TB, file string) Page {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}

	p := Page{t: t, file: file}
	var open *Block
	for i, line := range strings.Split(string(text), "\n") {
		switch {
		case open != nil && line == fence:
			open.End = i + 1
			open = nil
		case open != nil:
			open.Text += line + "\n"
		case strings.HasPrefix(line, fence):
			open = &Block{Info: strings.TrimSpace(line[len(fence):]), Line: i + 1}
			p.parts = append(p.parts, blockOrLine{block: open})
		default:
			p.parts = append(p.parts, blockOrLine{line: line})
		}
	}

	if open != nil {
		t.Fatalf("%s:%d: the block is not closed", file, open.Line)
	}
	return p
}

// heading returns the level and the text of a heading. The level of anything else is 0.
func (b blockOrLine) heading() (level int, text string) {
	marks, text, _ := strings.Cut(b.line, " ")
	if strings.Trim(marks, "#") != "" {
		return 0, ""
	}
	return len(marks), text
}

// Section returns what stands under the first heading with this text, with its subsections.
// The test fails if there is none.
func (p Page) Section(heading string) Page {
	p.t.Helper()
	for i, candidate := range p.parts {
		level, text := candidate.heading()
		if level > 0 && text == heading {
			p.parts = p.parts[i+1:]
			return p.cutAtHeading(level)
		}
	}
	p.t.Fatalf("%s has no heading %q", p.file, heading)
	return p
}

// Introduction returns what stands before the first heading.
func (p Page) Introduction() Page {
	const deepest = 6
	return p.cutAtHeading(deepest)
}

// cutAtHeading cuts the page at the first heading of this level or a higher one.
func (p Page) cutAtHeading(level int) Page {
	end := slices.IndexFunc(p.parts, func(candidate blockOrLine) bool {
		found, _ := candidate.heading()
		return found > 0 && found <= level
	})
	if end >= 0 {
		p.parts = p.parts[:end]
	}
	return p
}

// Headings returns the texts of all headings.
func (p Page) Headings() (all []string) {
	for _, candidate := range p.parts {
		level, text := candidate.heading()
		if level > 0 {
			all = append(all, text)
		}
	}
	return all
}

// Blocks returns all fenced blocks.
func (p Page) Blocks() (all []Block) {
	for _, candidate := range p.parts {
		if candidate.block != nil {
			all = append(all, *candidate.block)
		}
	}
	return all
}

// ShellBlocks returns the texts of the blocks that are marked sh.
func (p Page) ShellBlocks() (all []string) {
	for _, b := range p.Blocks() {
		if b.Info == "sh" {
			all = append(all, b.Text)
		}
	}
	return all
}

// Prose returns the text, with an empty line in the place of each fenced block.
func (p Page) Prose() string {
	var lines []string
	for _, candidate := range p.parts {
		lines = append(lines, candidate.line)
	}
	return strings.Join(lines, "\n")
}
