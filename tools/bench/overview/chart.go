// Package overview draws the chart of docs/reference/benchmarks.md from the table of the part guard.
package overview

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/onced/onced/internal/lab/docblock"
	"github.com/onced/onced/internal/lab/svg"
	"github.com/onced/onced/tools/bench/setup"
	"github.com/onced/onced/tools/bench/table"
)

const chartFile = "docs/images/peers.svg"

// The measures of the chart, in pixels.
const leftMargin, longestBar, lineHeight = 250, 450, 22

// The chart has a panel for each of these numbers of callers.
var panels = []struct{ callers, title string }{{"64", "64 callers that share a client"}, {"1", "one caller"}}

// bar is the rate of one system.
type bar struct {
	label, colour string
	rate          float64
}

var systems = map[string]bar{
	"onced":           {label: "onced, 3 nodes", colour: svg.Red},
	"etcd":            {label: "etcd, 3 nodes", colour: svg.Blue},
	"valkey-replicas": {label: "Valkey, 2 replicas", colour: svg.Blue},
	"valkey":          {label: "Valkey, no replica", colour: svg.Grey},
	"postgres":        {label: "PostgreSQL, no replica", colour: svg.Grey},
}

var (
	measuredRow = regexp.MustCompile(`(?m)^\| guarded operation(, joined)? \| (\d+) \| ([^|]+) \| ([\d,.]+) \|`)
	measuredOn  = regexp.MustCompile("commit `[^`]+`, [^,]+, [^,]+")
)

// Write draws the chart of a repository anew.
func Write(root string) error {
	chart, err := drawChart(root)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(root, chartFile), chart, 0o644)
}

func drawChart(root string) ([]byte, error) {
	tables, err := docblock.Bench.Bodies(setup.Page(root, "peers"))
	if err != nil {
		return nil, err
	}
	bars, err := barsByCallers(tables["guard"])
	if err != nil {
		return nil, err
	}

	lines := 2
	for _, panel := range panels {
		lines += len(bars[panel.callers]) + 2
	}
	p := svg.New("Operations a second of onced and its peers", leftMargin+longestBar+80, lines*lineHeight)

	y := 1.3 * lineHeight
	for _, panel := range panels {
		p.Text(leftMargin, y, svg.Bold, "operations a second, with "+panel.title)
		for _, b := range bars[panel.callers] {
			y += lineHeight
			length := longestBar * b.rate / bars[panel.callers][0].rate
			p.Text(leftMargin-8, y, svg.RightAligned, b.label)
			p.Box(leftMargin, y-12, length, 16, b.colour)
			p.Text(leftMargin+length+6, y, svg.Plain, table.Whole(b.rate))
		}
		y += 2 * lineHeight
	}
	p.Text(20, y, svg.Plain, "Grey systems keep only one copy. Without TLS, "+
		strings.ReplaceAll(measuredOn.FindString(tables["guard"]), "`", ""))
	return p.Bytes(), nil
}

// barsByCallers returns all systems of the table, the fastest first.
func barsByCallers(measured string) (map[string][]bar, error) {
	bars := map[string][]bar{}
	for _, row := range measuredRow.FindAllStringSubmatch(measured, -1) {
		batched, callers, system := row[1] != "", row[2], row[3]
		b, known := systems[system]
		rate, err := strconv.ParseFloat(strings.ReplaceAll(row[4], ",", ""), 64)
		if err != nil || !known {
			return nil, fmt.Errorf("the chart cannot show the row %q: it needs a known system and a rate", row[0])
		}

		b.rate = rate
		if batched || system == "onced" && callers != "1" {
			b.label += ", batched"
		}
		bars[callers] = append(bars[callers], b)
	}

	for _, panel := range panels {
		if len(bars[panel.callers]) == 0 {
			return nil, fmt.Errorf("the table guard has no row for %s", panel.title)
		}
		slices.SortStableFunc(bars[panel.callers], func(a, b bar) int { return cmp.Compare(b.rate, a.rate) })
	}
	return bars, nil
}
