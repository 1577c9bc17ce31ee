package main

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// switchSource is added to each mutated package. It takes the package's name and the number of ids.
//
//go:embed switch.go.txt
var switchSource string

// edit replaces some bytes of a file, or none.
type edit struct {
	at, removes int
	text        string
}

// writeOverlay writes copies of the files with all their mutants, and returns the file for go's -overlay.
func writeOverlay(work string, mutants []mutant) (string, error) {
	byFile := map[*sourceFile][]mutant{}
	for _, m := range mutants {
		byFile[m.file] = append(byFile[m.file], m)
	}
	texts := map[string]string{}
	for file, own := range byFile {
		texts[file.name] = insertMutants(file.text, own)
		texts[filepath.Join(filepath.Dir(file.name), "mutant_switch.go")] = fmt.Sprintf(switchSource, file.packageName, len(mutants)+1)
	}

	copies := map[string]string{}
	for name, text := range texts {
		original, err := filepath.Abs(name)
		if err != nil {
			return "", err
		}
		path := filepath.Join(work, strconv.Itoa(len(copies))+"-"+filepath.Base(name))
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			return "", err
		}
		copies[original] = path
	}

	overlay, err := json.Marshal(map[string]any{"Replace": copies})
	if err != nil {
		return "", err
	}
	path := filepath.Join(work, "overlay.json")
	return path, os.WriteFile(path, overlay, 0o600)
}

// insertMutants keeps the line numbers. Each mutant must come before those inside it.
func insertMutants(text string, mutants []mutant) string {
	var openings, closings []edit
	for _, m := range mutants {
		withID := strings.NewReplacer("#", strconv.Itoa(m.id)).Replace
		openings = append(openings, edit{at: m.from, text: withID(m.before)}, m.operator)
		closings = append(closings, edit{at: m.to, text: withID(m.after)})
	}
	slices.Reverse(closings)
	edits := append(closings, openings...)
	slices.SortStableFunc(edits, func(a, b edit) int { return a.at - b.at })

	var out strings.Builder
	copied := 0
	for _, e := range edits {
		out.WriteString(text[copied:e.at] + e.text)
		copied = e.at + e.removes
	}
	return out.String() + text[copied:]
}
