// Package docblock keeps measured figures in a Markdown page. A command writes them as a
// block whose first line has a checksum, so that a change by hand is found.
package docblock

import (
	"crypto/sha256"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
)

// Kind names the command that writes a block.
type Kind string

// The kinds of blocks.
const (
	Bench Kind = "bench"
	Chaos Kind = "chaos"
)

func (k Kind) formatBlock(name, body string) string {
	sum := sha256.Sum256([]byte(name + "\n" + body))
	return fmt.Sprintf("<!-- %s %s %x: written by the command, do not edit -->\n%s<!-- /%[1]s -->", k, name, sum[:8], body)
}

// readBlocks returns a page and its blocks, each as its whole text, its name and its body.
func (k Kind) readBlocks(file string) (page string, blocks [][]string, err error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return "", nil, err
	}
	page = strings.ReplaceAll(string(b), "\r\n", "\n")
	pattern := fmt.Sprintf(`(?s)<!-- %s ([\w,-]+) [0-9a-f]{16}: written by the command, do not edit -->\n(.*?)<!-- /%[1]s -->`, k)
	blocks = regexp.MustCompile(pattern).FindAllStringSubmatch(page, -1)
	if n := strings.Count(page, "<!-- "+string(k)+" "); n != len(blocks) {
		return "", nil, fmt.Errorf("%s: %d blocks begin, %d are whole", file, n, len(blocks))
	}
	return page, blocks, nil
}

// CheckUnedited returns the names of the blocks in a file, or an error if one was changed by hand.
func (k Kind) CheckUnedited(file string) (names []string, err error) {
	_, blocks, err := k.readBlocks(file)
	for _, b := range blocks {
		if b[0] != k.formatBlock(b[1], b[2]) {
			return nil, fmt.Errorf("%s: the block %q was changed by hand: let scripts/%s.sh write it", file, b[1], k)
		}
		names = append(names, b[1])
	}
	return names, err
}

// Bodies returns the bodies of the blocks in a file by their names. Its errors are those of CheckUnedited.
func (k Kind) Bodies(file string) (map[string]string, error) {
	if _, err := k.CheckUnedited(file); err != nil {
		return nil, err
	}
	_, blocks, err := k.readBlocks(file)
	bodies := map[string]string{}
	for _, b := range blocks {
		bodies[b[1]] = b[2]
	}
	return bodies, err
}

// Write replaces the body of a block, which must be in the file once.
func (k Kind) Write(file, name, body string) error {
	return k.updateBlock(file, name, func(string) string { return body })
}

// WriteRow puts a row into the table that a block holds: in the place of the row with the
// same first cell, or at the end. An empty block gets the head first.
func (k Kind) WriteRow(file, name, head, row string) error {
	if _, err := k.CheckUnedited(file); err != nil {
		return err // the new checksum would vouch for the other rows
	}
	first, _, _ := strings.Cut(row, " | ")
	return k.updateBlock(file, name, func(table string) string {
		if table == "" {
			return head + row
		}
		for old := range strings.Lines(table) {
			if strings.HasPrefix(old, first+" | ") {
				return strings.Replace(table, old, row, 1)
			}
		}
		return table + row
	})
}

// WriteRowResettingOnNewHead is WriteRow for a head that says what all rows have in common, such as their
// commit. If the block has another head, its rows are removed first.
func (k Kind) WriteRowResettingOnNewHead(file, name, head, row string) error {
	bodies, err := k.Bodies(file)
	if err == nil && !strings.HasPrefix(bodies[name], head) {
		err = k.Write(file, name, "")
	}
	if err != nil {
		return err
	}
	return k.WriteRow(file, name, head, row)
}

func (k Kind) updateBlock(file, name string, change func(body string) string) error {
	page, blocks, err := k.readBlocks(file)
	if err != nil {
		return err
	}
	blocks = slices.DeleteFunc(blocks, func(b []string) bool { return b[1] != name })
	if len(blocks) != 1 {
		return fmt.Errorf("%s has %d blocks %q; it needs one, begun as:\n%s", file, len(blocks), name, k.formatBlock(name, ""))
	}
	return os.WriteFile(file, []byte(strings.Replace(page, blocks[0][0], k.formatBlock(name, change(blocks[0][2])), 1)), 0o644)
}
