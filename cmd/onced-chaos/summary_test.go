package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestTheSummaryHasOnlyRunsThatPassed(t *testing.T) {
	page := filepath.Join(t.TempDir(), "page")
	text, err := os.ReadFile("../../docs/chaos.md")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(page, text, 0o600); err != nil {
		t.Fatal(err)
	}
	for part, line := range map[string]string{"links": "PASS seed=1 operations=88 faults=7", "matrix": "PASS seed=2 faults=9 failed=0"} {
		if err := writeSummaryRow(page, "abc", "2 cores", part, line); err != nil {
			t.Fatal(err)
		}
	}
	if writeSummaryRow(page, "abc", "2 cores", "orders", "FAIL seed=3 operations=5 faults=1") == nil {
		t.Error("a failed run was accepted")
	}
	written, _ := os.ReadFile(page)
	for row, want := range map[string]bool{"| links | 88 | 7 |": true, "| matrix | – | 9 |": true, "| orders | 5 |": false} {
		if strings.Contains(string(written), row) != want {
			t.Errorf("%q in the page: want %v\n%s", row, want, written)
		}
	}
}
