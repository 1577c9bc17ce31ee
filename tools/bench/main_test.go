package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/docblock"
	"github.com/onced/onced/tools/bench/peers"
)

func TestArguments(t *testing.T) {
	for args, want := range map[string]string{
		"guard steady --rounds 2":     "[guard steady] [] 2",
		"--quick secure":              "[tls] [] 1",
		"peers --only replay,gateway": "[replay gateway] [] 0",
		"depth --records 1000,3000":   "[depth] [1000 3000] 0",
		"depth --records 3000,1000":   "not a rising list",
		"depth --records 10":          "from 1000 to",
		"guard --rounds -1":           "cannot be negative",
		"twice --cores 0.001":         "--cores must be from 0.01",
		"large --rounds 1":            "[depth count bytes] [] 1",
		"count --make-only":           "needs --keep",
		"size":                        `no part is named "size"`,
	} {
		o, parts, err := parse(strings.Fields(args))
		got := fmt.Sprint(parts, o.Records, o.Rounds)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", args, got, want)
		}
	}
}

func TestOnlyWholeRunsOfThisBuildAreWritten(t *testing.T) {
	for flags, want := range map[string]string{"": "page.md", "--quick": "", "--against other": "", "--profiles folder": ""} {
		o, _, err := parse(strings.Fields("guard --document page.md " + flags))
		if err != nil || o.Document != want {
			t.Errorf("%s: the document is %q, %v", flags, o.Document, err)
		}
	}
}

// A table in the document was neither changed by hand, nor is it missing.
func TestTheTablesAreTheCommands(t *testing.T) {
	names, err := docblock.Bench.Check("../../docs/BENCHMARKS.md")
	if err != nil {
		t.Error(err)
	}
	for _, name := range append(peers.Parts(), "machine", "steady", "keeping", "archive", "depth", "count", "bytes", "upkeep", "age", "surge", "surge-machine", "goodput", "gateway-memory") {
		if !slices.Contains(names, name) {
			t.Errorf("no place for %s", name)
		}
	}
}
