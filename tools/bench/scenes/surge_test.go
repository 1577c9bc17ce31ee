package scenes

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// This runs scenarios at a tiny size, and writes their rows. It checks the results, not the speed.
func TestSurgeScenariosRunAndWriteTheirTableRows(t *testing.T) {
	for _, sc := range surgeScenarios {
		if !slices.Contains([]string{"kill-gateways", "twice", "crowd"}, sc.part) {
			continue // it has the same code as one of these
		}
		t.Run(sc.part, func(t *testing.T) {
			r := newQuickRunner(t)
			r.Document = filepath.Join(t.TempDir(), "page.md")
			const empty = "<!-- bench surge 8e7b9b2320b46e80: written by the command, do not edit -->\n<!-- /bench -->"
			if err := os.WriteFile(r.Document, []byte(empty), 0o644); err != nil {
				t.Fatal(err)
			}
			sc.cores = 0
			if _, err := r.measureSurgeScenario(t.Context(), sc); err != nil {
				t.Fatal(err)
			}
			if written, _ := os.ReadFile(r.Document); !strings.Contains(string(written), surgeHead+"| "+sc.title+" |") {
				t.Errorf("page after the run:\n%s\nwant a row for %q", written, sc.title)
			}
		})
	}
}
