package docblock

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func pageWithBlockBody(body string) string {
	return "before\n" + Bench.formatBlock("a", body) + "\nbetween\n" + Bench.formatBlock("b", "kept\n") + "\nafter\n"
}

func writeTempPage(t *testing.T, page string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "page")
	if err := os.WriteFile(file, []byte(page), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func assertFileContent(t *testing.T, file, want string) {
	t.Helper()
	if got, _ := os.ReadFile(file); string(got) != want {
		t.Errorf("the page is:\n%s\nwant:\n%s", got, want)
	}
}

func TestWriteChangesOneBlock(t *testing.T) {
	for _, lineEnd := range []string{"\n", "\r\n"} {
		file := writeTempPage(t, strings.ReplaceAll(pageWithBlockBody("old\n"), "\n", lineEnd))
		if names, err := Bench.CheckUnedited(file); err != nil || !slices.Equal(names, []string{"a", "b"}) {
			t.Errorf("CheckUnedited with the line end %q = %v, %v, want the blocks a and b", lineEnd, names, err)
		}
		if err := Bench.Write(file, "a", "new $1\n"); err != nil {
			t.Fatal(err)
		}
		assertFileContent(t, file, pageWithBlockBody("new $1\n"))
	}
}

func TestWriteRowReplacesOrAppendsByFirstCell(t *testing.T) {
	file := writeTempPage(t, pageWithBlockBody(""))
	for _, row := range []string{"| network | 1 |\n", "| net | 2 |\n", "| network | 3 |\n"} {
		if err := Bench.WriteRow(file, "a", "head\n", row); err != nil {
			t.Fatal(err)
		}
	}
	assertFileContent(t, file, pageWithBlockBody("head\n| network | 3 |\n| net | 2 |\n"))
}

func TestWriteRowRefusesDamagedPages(t *testing.T) {
	good := pageWithBlockBody("| x | 1 |\n")
	for complaint, page := range map[string]string{
		"changed by hand": strings.Replace(good, "| 1 |", "| 2 |", 1),
		"1 are whole":     strings.Replace(good, "<!-- /bench -->", "", 1),
		"has 0 blocks":    "text\n",
		"has 2 blocks":    good + good,
	} {
		file := writeTempPage(t, page)
		if err := Bench.WriteRow(file, "a", "", "| y | 1 |\n"); err == nil || !strings.Contains(err.Error(), complaint) {
			t.Errorf("WriteRow on a damaged page: error = %v, want one with %q", err, complaint)
		}
		assertFileContent(t, file, page)
	}
}

func TestNewTableHeaderRemovesTheOldRows(t *testing.T) {
	file := writeTempPage(t, pageWithBlockBody(""))
	for _, step := range [][3]string{
		{"commit 1\n", "| x | 1 |\n", "commit 1\n| x | 1 |\n"},
		{"commit 1\n", "| y | 2 |\n", "commit 1\n| x | 1 |\n| y | 2 |\n"},
		{"commit 1\n", "| x | 3 |\n", "commit 1\n| x | 3 |\n| y | 2 |\n"},
		{"commit 2\n", "| y | 4 |\n", "commit 2\n| y | 4 |\n"},
	} {
		if err := Bench.WriteRowResettingOnNewHead(file, "a", step[0], step[1]); err != nil {
			t.Fatal(err)
		}
		assertFileContent(t, file, pageWithBlockBody(step[2]))
	}
}
