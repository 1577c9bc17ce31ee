package main

import (
	"strings"
	"testing"
)

func TestDeprecatedFlagsAreAcceptedButHidden(t *testing.T) {
	var stdout, stderr strings.Builder
	code := run(t.Context(), &stdout, &stderr, "run", "--log-store", "wal", "--commit", "abc", "--into", "page.md")
	if said := stderr.String(); code != exitUsage || stdout.Len() > 0 ||
		strings.Count(said, "note: ") != 3 || !strings.Contains(said, `--update-doc "page.md"`) {
		t.Errorf("run with three old flags: exit %d, stdout %q, stderr %q; "+
			"want exit %d, no stdout, three notes, and --into read as --update-doc", code, &stdout, said, exitUsage)
	}

	if code := run(t.Context(), &stdout, &stderr, "damage", "--log-store", "bolt", "--help"); code != 0 || strings.Contains(stdout.String(), "log-store") {
		t.Errorf("damage --log-store bolt --help: exit %d, want 0 and a help without that flag:\n%s", code, &stdout)
	}
}
