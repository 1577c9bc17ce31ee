package main

import (
	"strings"
	"testing"
)

func TestFormerFlags(t *testing.T) {
	var stdout, stderr strings.Builder
	code := run(t.Context(), &stdout, &stderr, "run", "--log-store", "wal", "--commit", "abc", "--into", "page.md")
	if said := stderr.String(); code != exitUsage || stdout.Len() > 0 || strings.Count(said, "note: ") != 3 || !strings.Contains(said, `--update-doc "page.md"`) {
		t.Errorf("exit %d: %s%s", code, &stdout, said)
	}
	if code := run(t.Context(), &stdout, &stderr, "damage", "--log-store", "bolt", "--help"); code != 0 || strings.Contains(stdout.String(), "log-store") {
		t.Errorf("exit %d: %s", code, &stdout)
	}
}
