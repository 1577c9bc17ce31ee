package main

import (
	"strings"
)

// page is a Markdown page that is being written.
type page struct{ strings.Builder }

// add writes headings and paragraphs, except empty ones.
func (p *page) add(blocks ...string) {
	for _, b := range blocks {
		if b = strings.TrimSpace(b); b != "" {
			p.WriteString("\n" + b + "\n")
		}
	}
}

// table begins a table.
func (p *page) table(head ...string) {
	p.WriteString("\n")
	p.row(head...)
	p.WriteString(strings.Repeat("|---", len(head)) + "|\n")
}

func (p *page) row(cells ...string) {
	for _, c := range cells {
		p.WriteString("| " + strings.ReplaceAll(strings.Join(strings.Fields(c), " "), "|", `\|`) + " ")
	}
	p.WriteString("|\n")
}

// formatAsCode sets each name as code, with commas between them.
func formatAsCode(names ...string) string {
	if len(names) == 0 {
		return ""
	}
	return "`" + strings.Join(names, "`, `") + "`"
}

// escapeMarkdown keeps text that was written for a terminal from being read as markup.
var escapeMarkdown = strings.NewReplacer("*", `\*`, "<", `\<`, "$", `\$`).Replace
