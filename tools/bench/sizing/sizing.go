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
	keptSeconds     = 8 * 24 * 3600 // a record, under the default policy
	archivedSeconds = 48 * 3600     // the default of --archive-keep

	diskFactor = 2.1 // two states, and the log that is kept during a join
	// A node has two key filters while it builds one, and a part of the filters of its tables.
	// That is 4.5 bytes a record, and the garbage collector takes half as much again.
	memoryOfRecord = 7
	otherMemory    = 0.5e9
)

// model begins the rows of the part depth.
const model = "1,000 a second: "

// rates are the columns, in operations a second.
var rates = []float64{100, 500, 1000, 2000}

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
	tables := map[string]string{"processor": c.processor(), "space": c.space(), "times": c.times()}
	if c.err != nil {
		return nil, c.err
	}
	return tables, nil
}

type calculation struct {
	measured measured
	err      error
}

// get is measured.first, and keeps its error.
func (c *calculation) get(cells ...cell) (value float64, block string) {
	value, block, err := c.measured.first(cells...)
	c.err = errors.Join(c.err, err)
	return value, block
}

// processor has only the measured rate, because the cost of an operation depends on the load.
func (c *calculation) processor() string {
	leader, block := c.get(cell{"processor", "processor time of the leader for a record"})
	follower, _ := c.get(cell{"processor", "processor time of a follower for a record"})
	msOfMegabyte, _ := c.get(cell{"processor", "processor time of a compaction for each MB that it writes"})
	written, depth := c.get(cell{"depth", model + "bytes of tables written for an operation"})
	if block == "" || depth == "" {
		return ""
	}
	compactions := written / 1e6 * msOfMegabyte * 1e3 // µs
	micros := func(v float64) string { return rounded(v, "µs") }
	cores := func(micros float64) float64 { return twoDigits(micros * 1000 / 1e6) }
	t := table.New("at 1,000 operations a second", "the leader:", "a follower:", "from")
	t.Add("a record's reserve, commit, expiry and removal", micros(leader), micros(follower), link(block))
	t.Add("its compactions in a deep state", micros(compactions), micros(compactions),
		fmt.Sprintf("%s: %s bytes, at %s ms for each MB", link(depth), table.Whole(written), table.Number(msOfMegabyte)))
	t.Add("its whole life", micros(leader+compactions), micros(follower+compactions), "the sum")
	t.Add("cores in use", cores(leader+compactions), cores(follower+compactions), "1,000 such lives a second")
	return t.String()
}

func (c *calculation) space() string {
	t := newByRate()
	t.add("records", keptSeconds, count, "8 days of operations")
	record, depth := c.get(cell{"depth", model + "bytes of state for a record"})
	if depth == "" {
		return t.String()
	}
	state := keptSeconds * record
	t.add("state", state, size, fmt.Sprintf("%s: %.0f bytes a record", link(depth), record))
	t.add("disk", diskFactor*state, size, fmt.Sprintf("%g times the state", diskFactor))
	memory := c.memoryOfRecord()
	withOther := func(bytes float64) string { return size(max(1e9, otherMemory+bytes)) }
	t.add("memory", keptSeconds*memory, withOther, fmt.Sprintf("%s, plus %g bytes a record", size(otherMemory), memory))
	written, _ := c.get(cell{"depth", model + "bytes of tables written for an operation"})
	t.add("writes of the state to the disk", written, traffic, link(depth))
	kept, _ := c.get(cell{"depth", model + "bytes of 48 hourly bases, against the state"})
	hourly, _ := c.get(cell{"depth", model + "bytes of an hourly base, against the state"})
	t.add("archive: 48 hours of bases", kept*state, size, link(depth))
	t.add("archive: traffic of bases", hourly*state/3600, traffic, link(depth))
	if logged, block := c.get(cell{"archive", "bytes that a node archives for an operation, without bases"}); block != "" {
		t.add("archive: 48 hours of segments", archivedSeconds*logged, size, link(block))
		t.add("archive: traffic of segments", logged, traffic, link(block))
	}
	return t.String()
}

// memoryOfRecord returns the constant, or more if a large node has needed more.
func (c *calculation) memoryOfRecord() float64 {
	megabytes, _ := c.get(cell{"count", "memory of a node"})
	records, _ := c.get(cell{"count", "records"})
	if records < 100e6 { // the other memory decides
		return memoryOfRecord
	}
	return max(memoryOfRecord, math.Ceil((1e6*megabytes-otherMemory)/records))
}

func (c *calculation) times() string {
	t := newByRate()
	add := func(what string, cells ...cell) {
		if took, block := c.get(cells...); block != "" {
			records, _ := c.get(cell{block, "records"})
			t.add(what, keptSeconds*took/records, duration, link(block)+": "+duration(took)+" for "+count(records))
		}
	}
	add("a start, until the node is ready", cell{"count", "restart under load, kill -9 to ready"})
	add("a start, until the key filter is built", cell{"bytes", "a start, until the key filter is built"})
	add("a start, until the records are checked", cell{"bytes", "a start, until the records are checked"})
	add("the first base of an archive", cell{"bytes", "a start, until the first base is archived"})
	add("a join", cell{"bytes", "a join, from the new node's start to its vote"}, cell{"upkeep", "a new node joins"})
	add("a restore from an archive", cell{"bytes", "a restore from the archive, until the node is ready"})
	add("a backup to a file", cell{"upkeep", "a backup, saved and verified"})
	add("a restore from that file", cell{"upkeep", "its restore"})
	return t.String()
}

// byRate is a table with a column for each rate.
type byRate struct{ *table.Table }

func newByRate() byRate {
	columns := []string{"operations a second"}
	for _, rate := range rates {
		columns = append(columns, table.Whole(rate)+":")
	}
	return byRate{table.New(append(columns, "from")...)}
}

// add adds a figure that is ofOne at one operation a second, and grows in proportion.
func (t byRate) add(what string, ofOne float64, format func(float64) string, from string) {
	cells := []any{what}
	for _, rate := range rates {
		cells = append(cells, format(rate*ofOne))
	}
	t.Add(append(cells, from)...)
}

// twoDigits rounds to two significant digits, because no calculation here is more exact.
func twoDigits(v float64) float64 {
	rounded, _ := strconv.ParseFloat(strconv.FormatFloat(v, 'e', 1, 64), 64)
	return rounded
}

func rounded(v float64, unit string) string { return table.Number(twoDigits(v)) + " " + unit }

func count(n float64) string { return table.Number(n/1e6) + " million" }

func size(bytes float64) string { return rounded(bytes/1e9, "GB") }

func traffic(bytes float64) string { return rounded(bytes/1e6, "MB/s") }

func duration(seconds float64) string {
	switch {
	case seconds < 90:
		return rounded(seconds, "s")
	case seconds < 90*60:
		return rounded(seconds/60, "min")
	}
	return rounded(seconds/3600, "h")
}
