// Package sizing calculates the tables of docs/run/sizing.md from those of the benchmark. A row
// is left out until its benchmark has run.
package sizing

import (
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"strconv"

	"github.com/onced/onced/internal/lab/docblock"
	"github.com/onced/onced/tools/bench/setup"
	"github.com/onced/onced/tools/bench/table"
)

// Page is the name of the page, in the folder docs.
const Page = "run/sizing.md"

const (
	keptSeconds     = 8 * 24 * 3600 // a whole record, under the default ttl and retention
	yearSeconds     = 365 * 24 * 3600
	archivedSeconds = 48 * 3600 // the default of --archive-keep

	diskFactor = 2.1 // two states, and the log that is kept during a join
	// A node has two key filters while it builds one, and a part of the filters of its tables.
	// That is 4.5 bytes a record, and the garbage collector takes half as much again.
	memoryOfRecord = 7
	otherMemory    = 0.5e9
)

// modelRowPrefix begins the rows of the part depth.
const modelRowPrefix = "1,000 a second: "

// The columns, in operations a second.
var (
	rates       = []float64{100, 500, 1000, 2000}
	growthRates = []float64{1, 10, 100}
)

// Write calculates the tables from the pages of the benchmark in a repository, and writes them into Page.
func Write(root string) error {
	tables, err := Calculate(root)
	for name, body := range tables {
		err = errors.Join(err, docblock.Bench.Write(filepath.Join(root, "docs", Page), name, body))
	}
	return err
}

// Calculate returns the tables by the names of their blocks.
func Calculate(root string) (map[string]string, error) {
	bodies, err := docblock.Bench.Bodies(setup.Page(root, "scale"))
	if err != nil {
		return nil, err
	}
	c := &calculation{measured: bodies}
	tables := map[string]string{"processor": c.processorTable(), "growth": c.growthTable(), "space": c.spaceTable(), "times": c.timesTable()}
	if c.err != nil {
		return nil, c.err
	}
	return tables, nil
}

type calculation struct {
	measured measuredTables
	err      error
}

// get calls firstMeasured, and keeps its error.
func (c *calculation) get(cells ...figureRef) (value float64, block string) {
	value, block, err := c.measured.firstMeasured(cells...)
	c.err = errors.Join(c.err, err)
	return value, block
}

// processorTable has only the measured rate, because the cost of an operation depends on the load.
func (c *calculation) processorTable() string {
	leader, block := c.get(figureRef{"processor", "processor time of the leader for a record"})
	follower, _ := c.get(figureRef{"processor", "processor time of a follower for a record"})
	msOfMegabyte, _ := c.get(figureRef{"processor", "processor time of a compaction for each MB that it writes"})
	written, depth := c.get(figureRef{"depth", modelRowPrefix + "bytes of tables written for an operation"})
	if block == "" || depth == "" {
		return ""
	}
	compactions := written / 1e6 * msOfMegabyte * 1e3 // µs
	micros := func(v float64) string { return formatRounded(v, "µs") }
	cores := func(micros float64) float64 { return roundToTwoDigits(micros * 1000 / 1e6) }
	t := table.New("at 1,000 operations a second", "the leader:", "a follower:", "from")
	t.Add("a record's reserve, commit, expiry and removal", micros(leader), micros(follower), sectionLink(block))
	t.Add("its compactions in a deep state", micros(compactions), micros(compactions),
		fmt.Sprintf("%s: %s bytes, at %s ms for each MB",
			sectionLink(depth), table.Whole(written), table.Number(msOfMegabyte)))
	t.Add("its whole life", micros(leader+compactions), micros(follower+compactions), "the sum")
	t.Add("cores in use", cores(leader+compactions), cores(follower+compactions), "1,000 such lives a second")
	return t.String()
}

// growthTable has the first year of a namespace that keeps its keys.
func (c *calculation) growthTable() string {
	t := newRateTable("new keys a second", growthRates)
	t.add("keys in a year", yearSeconds, formatMillions, "")
	for _, kind := range [][2]string{{"a client's keys", ""}, {"a gateway's keys", "gateway, "}} {
		if key, block := c.get(figureRef{"year", kind[1] + "bytes of state for a key after a year"}); block != "" {
			t.add("state, for "+kind[0], yearSeconds*key, formatGigabytes, fmt.Sprintf("%s: %.0f bytes a key", sectionLink(block), key))
			t.add("disk, for "+kind[0], diskFactor*yearSeconds*key, formatGigabytes, fmt.Sprintf("%g times the state", diskFactor))
		}
	}
	memory := c.memoryOfRecord()
	t.add("memory", yearSeconds*memory, formatGigabytes, fmt.Sprintf("%g bytes a key", memory))
	return t.String()
}

func (c *calculation) spaceTable() string {
	t := newRateTable("operations a second", rates)
	t.add("records", keptSeconds, formatMillions, "8 days of operations")
	record, depth := c.get(figureRef{"depth", modelRowPrefix + "bytes of state for a record"})
	if depth == "" {
		return t.String()
	}
	state := keptSeconds * record
	t.add("state", state, formatGigabytes, fmt.Sprintf("%s: %.0f bytes a record", sectionLink(depth), record))
	t.add("disk", diskFactor*state, formatGigabytes, fmt.Sprintf("%g times the state", diskFactor))
	memory := c.memoryOfRecord()
	withOther := func(bytes float64) string { return formatGigabytes(max(1e9, otherMemory+bytes)) }
	t.add("memory", keptSeconds*memory, withOther,
		fmt.Sprintf("%s, plus %g bytes a record", formatGigabytes(otherMemory), memory))
	written, _ := c.get(figureRef{"depth", modelRowPrefix + "bytes of tables written for an operation"})
	t.add("writes of the state to the disk", written, formatTraffic, sectionLink(depth))
	kept, _ := c.get(figureRef{"depth", modelRowPrefix + "bytes of 48 hourly bases, against the state"})
	hourly, _ := c.get(figureRef{"depth", modelRowPrefix + "bytes of an hourly base, against the state"})
	t.add("archive: 48 hours of bases", kept*state, formatGigabytes, sectionLink(depth))
	t.add("archive: traffic of bases", hourly*state/3600, formatTraffic, sectionLink(depth))
	if logged, block := c.get(figureRef{"archive", "bytes that a node archives for an operation, without bases"}); block != "" {
		t.add("archive: 48 hours of segments", archivedSeconds*logged, formatGigabytes, sectionLink(block))
		t.add("archive: traffic of segments", logged, formatTraffic, sectionLink(block))
	}
	return t.String()
}

// memoryOfRecord returns the constant, or more if a large node has needed more.
func (c *calculation) memoryOfRecord() float64 {
	megabytes, _ := c.get(figureRef{"count", "memory of a node"})
	records, _ := c.get(figureRef{"count", "records"})
	if records < 100e6 { // the other memory decides
		return memoryOfRecord
	}
	return max(memoryOfRecord, math.Ceil((1e6*megabytes-otherMemory)/records))
}

func (c *calculation) timesTable() string {
	t := newRateTable("operations a second", rates)
	add := func(what string, cells ...figureRef) {
		if took, block := c.get(cells...); block != "" {
			records, _ := c.get(figureRef{block, "records"})
			t.add(what, keptSeconds*took/records, formatDuration,
				sectionLink(block)+": "+formatDuration(took)+" for "+formatMillions(records))
		}
	}
	add("a start, until the node is ready", figureRef{"count", "restart under load, kill -9 to ready"})
	add("a start, until the key filter is built", figureRef{"bytes", "a start, until the key filter is built"})
	add("a start, until the records are checked", figureRef{"bytes", "a start, until the records are checked"})
	add("the first base of an archive", figureRef{"bytes", "a start, until the first base is archived"})
	add("a join", figureRef{"bytes", "a join, from the new node's start to its vote"},
		figureRef{"upkeep", "a new node joins"})
	add("a restore from an archive", figureRef{"bytes", "a restore from the archive, until the node is ready"})
	add("a backup to a file", figureRef{"upkeep", "a backup, saved and verified"})
	add("a restore from that file", figureRef{"upkeep", "its restore"})
	return t.String()
}

// rateTable is a table with a column for each rate.
type rateTable struct {
	*table.Table
	rates []float64
}

func newRateTable(title string, rates []float64) rateTable {
	columns := []string{title}
	for _, rate := range rates {
		columns = append(columns, table.Whole(rate)+":")
	}
	return rateTable{table.New(append(columns, "from")...), rates}
}

// add adds a figure that is ofOne at one operation a second, and grows in proportion.
func (t rateTable) add(what string, ofOne float64, format func(float64) string, from string) {
	cells := []any{what}
	for _, rate := range t.rates {
		cells = append(cells, format(rate*ofOne))
	}
	t.Add(append(cells, from)...)
}

// roundToTwoDigits rounds to two significant digits, because no calculation here is more exact.
func roundToTwoDigits(v float64) float64 {
	rounded, _ := strconv.ParseFloat(strconv.FormatFloat(v, 'e', 1, 64), 64)
	return rounded
}

func formatRounded(v float64, unit string) string {
	return table.Number(roundToTwoDigits(v)) + " " + unit
}

func formatMillions(n float64) string { return table.Number(n/1e6) + " million" }

func formatGigabytes(bytes float64) string { return formatRounded(bytes/1e9, "GB") }

func formatTraffic(bytes float64) string { return formatRounded(bytes/1e6, "MB/s") }

func formatDuration(seconds float64) string {
	switch {
	case seconds < 90:
		return formatRounded(seconds, "s")
	case seconds < 90*60:
		return formatRounded(seconds/60, "min")
	}
	return formatRounded(seconds/3600, "h")
}
