package docblock

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func pageWith(body string) string {
	return "before\n" + Bench.format("a", body) + "\nbetween\n" + Bench.format("b", "kept\n") + "\nafter\n"
}

func saved(t *testing.T, page string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "page")
	if err := os.WriteFile(file, []byte(page), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func holds(t *testing.T, file, want string) {
	t.Helper()
	if got, _ := os.ReadFile(file); string(got) != want {
		t.Errorf("the page is:\n%s\nwant:\n%s", got, want)
	}
}

func TestWriteChangesOneBlock(t *testing.T) {
	for _, lineEnd := range []string{"\n", "\r\n"} {
		file := saved(t, strings.ReplaceAll(pageWith("old\n"), "\n", lineEnd))
		if names, err := Bench.Check(file); err != nil || !slices.Equal(names, []string{"a", "b"}) {
			t.Errorf("Check with the line end %q = %v, %v, want the blocks a and b", lineEnd, names, err)
		}
		if err := Bench.Write(file, "a", "new $1\n"); err != nil {
			t.Fatal(err)
		}
		holds(t, file, pageWith("new $1\n"))
	}
}

func TestWriteRow(t *testing.T) {
	file := saved(t, pageWith(""))
	for _, row := range []string{"| network | 1 |\n", "| net | 2 |\n", "| network | 3 |\n"} {
		if err := Bench.WriteRow(file, "a", "head\n", row); err != nil {
			t.Fatal(err)
		}
	}
	holds(t, file, pageWith("head\n| network | 3 |\n| net | 2 |\n"))
}

func TestSpoiledPagesAreLeftAlone(t *testing.T) {
	good := pageWith("| x | 1 |\n")
	for complaint, page := range map[string]string{
		"changed by hand": strings.Replace(good, "| 1 |", "| 2 |", 1),
		"1 are whole":     strings.Replace(good, "<!-- /bench -->", "", 1),
		"has 0 blocks":    "text\n",
		"has 2 blocks":    good + good,
	} {
		file := saved(t, page)
		if err := Bench.WriteRow(file, "a", "", "| y | 1 |\n"); err == nil || !strings.Contains(err.Error(), complaint) {
			t.Errorf("WriteRow on a damaged page: error = %v, want one with %q", err, complaint)
		}
		holds(t, file, page)
	}
}

func TestAnotherHeadRemovesTheRowsUnderTheOldOne(t *testing.T) {
	file := saved(t, pageWith(""))
	for _, step := range [][3]string{
		{"commit 1\n", "| x | 1 |\n", "commit 1\n| x | 1 |\n"},
		{"commit 1\n", "| y | 2 |\n", "commit 1\n| x | 1 |\n| y | 2 |\n"},
		{"commit 1\n", "| x | 3 |\n", "commit 1\n| x | 3 |\n| y | 2 |\n"},
		{"commit 2\n", "| y | 4 |\n", "commit 2\n| y | 4 |\n"},
	} {
		if err := Bench.WriteRowUnder(file, "a", step[0], step[1]); err != nil {
			t.Fatal(err)
		}
		holds(t, file, pageWith(step[2]))
	}
}
