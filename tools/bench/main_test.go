package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/docblock"
	"github.com/onced/onced/tools/bench/distance"
	"github.com/onced/onced/tools/bench/peers"
	"github.com/onced/onced/tools/bench/scenes"
)

func TestParseArguments(t *testing.T) {
	for args, want := range map[string]string{
		"guard steady --rounds 2":    "[guard steady] [] 2",
		"--quick tls":                "[tls] [] 1",
		"peers --only apart,gateway": "[apart gateway] [] 0",
		"depth --records 1000,3000":  "[depth] [1000 3000] 0",
		"depth --records 3000,1000":  "not a rising list",
		"depth --records 10":         "from 1000 to",
		"guard --rounds -1":          "cannot be negative",
		"twice --cores 0.001":        "--cores must be from 0.01",
		"large --rounds 1":           "[depth count bytes] [] 1",
		"count --make-only":          "needs --keep",
		"size":                       `no part is named "size"`,
	} {
		o, parts, err := parseArguments(strings.Fields(args))
		got := fmt.Sprint(parts, o.Records, o.Rounds)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("parsing %q: got %s, want %s", args, got, want)
		}
	}
}

func TestQuickComparedAndProfiledRunsWriteNoPage(t *testing.T) {
	for flags, want := range map[string]string{"": "page.md", "--quick": "", "--against other": "", "--profiles folder": ""} {
		o, _, err := parseArguments(strings.Fields("guard --document page.md " + flags))
		if err != nil || o.Document != want {
			t.Errorf("page to write with the flags %q = %q, %v, want %q", flags, o.Document, err, want)
		}
	}
}

// No table of a page is missing, and none was changed by hand.
func TestBenchmarkPagesHaveAllTablesUnedited(t *testing.T) {
	for page, want := range map[string][]string{
		"../../docs/reference/benchmarks.md": {"summary"},
		"peers/README.md":                    append(peers.Parts(), "machine"),
		"distance/README.md":                 {distance.Part},
		"early/README.md":                    {"early"},
		"responses/README.md":                {"responses"},
		"scale/README.md":                    {"steady", "processor", "keeping", "archive", "depth", "count", "bytes", "upkeep", "age", "life"},
		"scenes/README.md": slices.Concat(scenes.FleetParts(),
			[]string{"surge", "surge-machine", "goodput"}),
	} {
		names, err := docblock.Bench.CheckUnedited(page)
		if err != nil {
			t.Error(err)
		}
		for _, name := range want {
			if !slices.Contains(names, name) {
				t.Errorf("%s has no block for the table %s", page, name)
			}
		}
	}
}

func TestTablesGoBesideTheirCodeAndHeadlinesIntoTheSummary(t *testing.T) {
	root := t.TempDir()
	summary := filepath.Join(root, "docs/reference/benchmarks.md")
	text, err := os.ReadFile("../../docs/reference/benchmarks.md")
	if err := errors.Join(err, os.MkdirAll(filepath.Dir(summary), 0o700), os.WriteFile(summary, text, 0o600)); err != nil {
		t.Fatal(err)
	}

	o, _, err := parseArguments([]string{"hurried", "--commit", "abc", "--document", summary})
	if o = o.ForPackage("scenes"); err != nil || o.Document != filepath.Join(root, "tools/bench/scenes/README.md") {
		t.Fatalf("page for the tables = %s, %v, want tools/bench/scenes/README.md", o.Document, err)
	}

	if err := o.PublishHeadline("a figure", "7", "its-section"); err != nil {
		t.Fatal(err)
	}
	bodies, err := docblock.Bench.Bodies(summary)
	const row = "|---|--:|---|\n| a figure | 7 | [method](../../tools/bench/scenes/README.md#its-section) |\n"
	if got := bodies["summary"]; err != nil || !strings.Contains(got, "`abc`") || !strings.HasSuffix(got, row) {
		t.Errorf("summary after a headline (error %v):\n%s\nwant the commit `abc`, and at its end:\n%s", err, got, row)
	}
}
