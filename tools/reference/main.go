// Reference writes docs/reference from the code. Run it in the root of the repository:
//
//	make reference
//
// It asks a build of onced for its help and its error codes. It reads the rest from
// httpapi/openapi.yaml, from api_introduction.txt and from the Go source.
package main

import (
	"fmt"
	"os"
	"path/filepath"
)

const referenceDir = "docs/reference"

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: reference PATH-OF-ONCED")
		os.Exit(2)
	}
	if err := writePages(oncedProgram(os.Args[1])); err != nil {
		fmt.Fprintln(os.Stderr, "reference:", err)
		os.Exit(1)
	}
}

func writePages(onced oncedProgram) error {
	pages, err := generatePages(".", onced)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(referenceDir, 0o755); err != nil {
		return err
	}
	for name, text := range pages {
		if err := os.WriteFile(filepath.Join(referenceDir, name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// generatePages returns the text of each page by the name of its file.
func generatePages(root string, onced oncedProgram) (map[string]string, error) {
	commands, err := onced.commands()
	if err != nil {
		return nil, err
	}
	code, err := readSource(root)
	if err != nil {
		return nil, err
	}

	pages := map[string]string{}
	for name, fill := range map[string]func(*page) error{
		"commands.md": func(p *page) error { writeCommands(p, commands); return nil },
		"settings.md": func(p *page) error { return writeSettings(p, commands, code) },
		"errors.md":   func(p *page) error { return writeErrors(p, onced, code) },
		"metrics.md":  func(p *page) error { return writeMetrics(p, code) },
		"api.md":      func(p *page) error { return writeHTTP(p, filepath.Join(root, "httpapi/openapi.yaml")) },
	} {
		var p page
		p.WriteString("<!-- Generated from the code by `make reference`. Do not edit. -->\n")
		if err := fill(&p); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		pages[name] = p.String()
	}
	return pages, nil
}
