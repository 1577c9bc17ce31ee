package sizing

import (
	"maps"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/docblock"
)

func TestSizingPageIsUpToDateWithTheBenchmarks(t *testing.T) {
	want, err := Calculate("../../..")
	if err != nil {
		t.Fatal(err)
	}
	got, err := docblock.Bench.Bodies("../../../docs/" + Page)
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("the tables of %s are out of date: run scripts/bench.sh sizing (%v)", Page, err)
	}
}

func TestEstimatedDurationsScaleWithTheRecordCount(t *testing.T) {
	c := &calculation{measured: measuredTables{
		"upkeep": "\n| records | 6,912,000 | |\n| a new node joins | 36 s | |\n| a backup, saved and verified | 1,080 s | |\n| its restore | 0.5 s | |\n",
		"bytes":  "",
	}}
	got := c.timesTable()
	for _, want := range []string{
		"| a join | 6 min | 30 min | 60 min | 2 h |", "| 3 h | 15 h | 30 h | 60 h |", "| 5 s | 25 s | 50 s | 1.7 min |",
	} {
		if c.err != nil || !strings.Contains(got, want) {
			t.Errorf("table of times (error %v):\n%swant it to contain %q", c.err, got, want)
		}
	}
	if strings.Contains(got, "archive") {
		t.Errorf("the table of times has a row for the archive, which was not measured:\n%s", got)
	}
	c.measured["bytes"] = "\n| another row | 1 s | |\n"
	if c.timesTable(); c.err == nil {
		t.Error("a table without its rows was accepted")
	}
}

func TestCPUEstimatePerRecordIncludesCompactions(t *testing.T) {
	c := &calculation{measured: measuredTables{"depth": "\n| 1,000 a second: bytes of tables written for an operation | 8,000 | |\n"}}
	if got := c.processorTable(); got != "" || c.err != nil {
		t.Errorf("table of processor times before their measurement = %q, %v, want none and no error", got, c.err)
	}
	c.measured["processor"] = `
| processor time of the leader for a record | 300 µs | |
| processor time of a follower for a record | 100 µs | |
| processor time of a compaction for each MB that it writes | 5 ms | |
`
	got := c.processorTable()
	for _, want := range []string{"| 40 µs | 40 µs |", "| its whole life | 340 µs | 140 µs |", "| cores in use | 0.34 | 0.14 |"} {
		if c.err != nil || !strings.Contains(got, want) {
			t.Errorf("table of processor times (error %v):\n%swant it to contain %q", c.err, got, want)
		}
	}
}
