package sizing

import (
	"fmt"
	"strconv"
	"strings"
)

// measuredTables has the tables of the page of package scale, by the names of their blocks.
type measuredTables map[string]string

// figureRef names a figure: the first number after the beginning of a row.
type figureRef struct{ block, row string }

// sections are the titles and anchors of the blocks on that page.
var sections = map[string][2]string{
	"processor": {"Processor time", "the-processor-time-of-a-node"},
	"archive":   {"The archive", "the-archive"},
	"depth":     {"Depth", "depth"},
	"year":      {"Kept keys", "keys-that-are-kept-for-ever"},
	"count":     {"Count", "count"},
	"bytes":     {"Bytes", "bytes"},
	"upkeep":    {"Upkeep", "maintenance-at-2000-operations-a-second"},
}

func sectionLink(block string) string {
	return fmt.Sprintf("[%s](../../tools/bench/scale/README.md#%s)", sections[block][0], sections[block][1])
}

// firstMeasured returns the first of the figures whose table was measured, and its block. That is "" if
// none was. A table that lacks its figure is an error, because its row was probably renamed.
func (m measuredTables) firstMeasured(cells ...figureRef) (value float64, block string, err error) {
	for _, c := range cells {
		if m[c.block] == "" {
			continue
		}
		_, rest, _ := strings.Cut(m[c.block], "\n| "+c.row+" | ")
		end := strings.IndexAny(rest, " x/")
		value, err := strconv.ParseFloat(strings.ReplaceAll(rest[:max(end, 0)], ",", ""), 64)
		if err != nil {
			return 0, "", fmt.Errorf("the table %s has no figure for %q", c.block, c.row)
		}
		return value, c.block, nil
	}
	return 0, "", nil
}
