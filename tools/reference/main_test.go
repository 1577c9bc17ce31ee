package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

const repoRoot = "../.."

// readPages returns the texts of the pages in a folder and its subfolders, by their paths from there.
func readPages(t *testing.T, dir string) map[string]string {
	t.Helper()
	tree := os.DirFS(filepath.Join(repoRoot, dir))
	files, _ := fs.Glob(tree, "*.md")
	nested, _ := fs.Glob(tree, "*/*.md")
	if len(files) == 0 {
		t.Fatalf("%s has no Markdown pages, want some", dir)
	}
	pages := map[string]string{}
	for _, file := range slices.Concat(files, nested) {
		b, err := fs.ReadFile(tree, file)
		if err != nil {
			t.Fatal(err)
		}
		pages[file] = string(b)
	}
	return pages
}

func TestReferenceIsCurrent(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()

	want, err := generatePages(repoRoot, oncedProgram(nodetest.BuildOnced(t)))
	if err != nil {
		t.Fatal(err)
	}
	got := readPages(t, referenceDir)
	for name := range want {
		if got[name] != want[name] {
			t.Errorf("%s/%s is stale, run: make reference", referenceDir, name)
		}
	}

	// One of each kind of thing that is read, in case the code takes another shape.
	for name, samples := range map[string][]string{
		"commands.md": {"## onced backup restore\n", "| `--no-hold string` |", "| `--endpoints"},
		"settings.md": {"| `data-dir` |", "| `ca-file` | no | yes |", "| `path` | yes | no |"},
		"errors.md":   {"(#idempotency_in_flight) | 409 | yes | no | 6 |", "(#caller_unknown) | 401 |", "### caller_unknown\n\nThe guard"},
		"metrics.md":  {"| `onced_node_info` | `node` |", "| `onced_gateway_reloads_total` | `result` |", "| `onced_backup_bytes` |"},
		"api.md":      {"### DELETE /v1/tokens/{name}\n", "| `outcomes[].key` (required) |", "| query `minIndex` |", "| `Onced-Deadline` |"},
	} {
		for _, sample := range samples {
			if !strings.Contains(want[name], sample) {
				t.Errorf("the generated page %s lacks %q", name, sample)
			}
		}
	}
}
