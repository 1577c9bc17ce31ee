package repotest

import (
	"encoding/json/jsontext"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/onced/onced/idem"
)

const semanticsPage = "docs/reference/semantics.md"

// The manual has the same matrix as the end-to-end test, which checks it over HTTP.
func TestDocumentedStateMatrixMatchesTheTestedOne(t *testing.T) {
	t.Parallel()
	source, err := os.ReadFile("test/e2e/matrix_test.go")
	if err != nil {
		t.Fatal(err)
	}
	var want, got []string
	for _, m := range regexp.MustCompile(`"([^"]+)",\n\t\t(absent \+ )?"([^"]+)",\n`).FindAllStringSubmatch(string(source), -1) {
		if m[2] != "" {
			m[3] = "not_found not_found " + m[3]
		}
		want = append(want, m[1]+": "+m[3])
	}
	for _, row := range readMarkedTable(t, semanticsPage, "matrix") {
		var cells []string
		for _, cell := range row[1:] {
			cells = append(cells, strings.ReplaceAll(cell[0], " → ", ">"))
		}
		got = append(got, row[0][0]+": "+strings.Join(cells, " "))
	}
	if !slices.Equal(got, want) {
		t.Errorf("docs/reference/semantics.md has the matrix\n%s\nwant that of test/e2e/matrix_test.go\n%s",
			strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestNumbersAreDigestedAsDocumented(t *testing.T) {
	t.Parallel()
	seen := map[string]string{}
	for _, row := range readMarkedTable(t, semanticsPage, "equal numbers") {
		same := codeSpansOfCell(row[0])
		if len(same) == 0 {
			t.Fatalf("a row without numbers: %q", row)
		}
		for _, text := range same {
			digest, err := idem.Digest(jsontext.Value(text))
			first, _ := idem.Digest(jsontext.Value(same[0]))
			if err != nil || digest != first {
				t.Errorf("%s and %s are documented as equal, but their digests differ (error %v)", text, same[0], err)
			}
			if other := seen[digest]; other != "" && other != same[0] {
				t.Errorf("%s has the same digest as %s, which is documented as different", text, other)
			}
			seen[digest] = same[0]
		}
	}

	for _, row := range readMarkedTable(t, semanticsPage, "refused numbers") {
		for _, text := range codeSpansOfCell(row[0]) {
			if digest, err := idem.Digest(jsontext.Value(text)); err == nil {
				t.Errorf("Digest(%s) = %s, want the documented refusal", text, digest)
			}
		}
	}
}

func TestSecretsAreRedactedAsDocumented(t *testing.T) {
	t.Parallel()
	for _, row := range readMarkedTable(t, semanticsPage, "redacted names") {
		for cell, want := range map[int]int{0: 1, 1: 0} {
			for _, name := range codeSpansOfCell(row[cell]) {
				_, pointers, err := idem.Redact(jsontext.Value(`{"` + name + `":"x"}`))
				if err != nil || len(pointers) != want {
					t.Errorf("%s: %d redacted, want %d: %v", name, len(pointers), want, err)
				}
			}
		}
	}
}

// readMarkedTable returns the rows of the table that follows a comment which begins with mark. Each cell
// is a list of its code spans, and then its whole text.
func readMarkedTable(t *testing.T, file, mark string) (rows [][][]string) {
	t.Helper()
	_, rest, found := strings.Cut(readProse(t, file), "<!-- "+mark)
	if !found {
		t.Fatalf("%s has no table %q", file, mark)
	}

	code := regexp.MustCompile("`([^`]+)`")
	lines := strings.Split(rest, "\n")[1:]
	for _, line := range lines {
		if !strings.HasPrefix(line, "|") {
			if line == "" && len(rows) == 0 {
				continue
			}
			break
		}

		var row [][]string
		for _, cell := range strings.Split(strings.Trim(line, "|"), "|") {
			var texts []string
			for _, m := range code.FindAllStringSubmatch(cell, -1) {
				texts = append(texts, m[1])
			}
			row = append(row, append(texts, strings.TrimSpace(cell)))
		}
		rows = append(rows, row)
	}

	if len(rows) < 4 {
		t.Fatalf("%s: the table %q has %d lines, want at least 4", file, mark, len(rows))
	}
	return rows[2:] // without the header
}

// codeSpansOfCell returns the code spans of a cell.
func codeSpansOfCell(cell []string) []string { return cell[:len(cell)-1] }
