package peers

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/onced/onced/tools/bench/host"
	"github.com/onced/onced/tools/bench/table"
)

// report has all results of a run. It is saved as a file, and the tables are made from
// it.
type report struct {
	selection
	Date    string        `json:"date"`
	Commit  string        `json:"commit"`
	Machine host.Machine  `json:"machine"`
	Rounds  int           `json:"rounds"`
	Seconds float64       `json:"seconds"` // of each row in a round
	Warmup  float64       `json:"warmup"`
	Systems []systemInfo  `json:"systems"`
	Figures []measurement `json:"figures"`
	Flushes string        `json:"flushes"` // how flushes were counted, or why not
}

// rounds groups the figures of a part for its ratios.
func (r *report) rounds(part string) []roundResults {
	all := make([]roundResults, r.Rounds)
	for i := range all {
		all[i] = roundResults{}
	}
	for _, f := range r.Figures {
		if f.Part == part {
			all[f.Round][f.row()] = f
		}
	}
	return all
}

// figuresOf returns the figures of a part, and whether each of its turns has some.
func (r *report) figuresOf(part string) (figures []measurement, whole bool) {
	whole = true
	for _, s := range r.plan {
		if s.part != part {
			continue
		}
		for _, t := range s.turns {
			before := len(figures)
			for _, f := range r.Figures {
				if f.Part == part && f.row() == (row{t.system, t.work, s.clients}) {
					figures = append(figures, f)
				}
			}
			whole = whole && len(figures) > before
		}
	}
	return figures, whole
}

// partTables returns everything about one part. It names its own run, because parts can
// be measured singly.
func (r *report) partTables(part string) string {
	figures, _ := r.figuresOf(part)
	return fmt.Sprintf("%s\n%s\n%s, commit `%s`, %s; rounds: %d, each %s s in short turns after %s s of warm-up. %s",
		r.figureTable(part), r.ratioTable(part), r.Date, r.Commit, r.Machine.Name(),
		r.Rounds, table.Number(r.Seconds), table.Number(r.Warmup), errorLines(figures))
}

// ratioTable lists the ratios of a part.
func (r *report) ratioTable(part string) string {
	t := table.New("onced", "ratio:", "95 % interval:")
	for _, ratio := range r.ratios {
		values := ratio.values(r.rounds(part))
		if ratio.part == part && len(values) > 0 {
			estimate := table.EstimateRatio(values)
			t.Add(ratio.what, fmt.Sprintf("%.2f x", estimate.Mean), estimate.Interval())
		}
	}
	return t.String()
}

// figureTable lists the medians of each system in a part.
func (r *report) figureTable(part string) string {
	t := table.New("work", "callers:", "system", "a second:", "p50 ms:", "p99 ms:",
		"server CPU µs:", "client CPU µs:", "flushes:", "other CPU:")
	for _, s := range r.plan {
		for _, turn := range s.turns {
			m, n := r.medianOf(part, row{turn.system, turn.work, s.clients})
			if n == 0 || s.part != part {
				continue
			}
			flushed := "–"
			if m.Flushes >= 0 {
				flushed = table.Number(m.Flushes)
			}
			t.Add(turn.work, s.clients, turn.system, m.OpsPerSecond, m.P50, m.P99,
				m.ServerCPU, m.ClientCPU, flushed, fmt.Sprintf("%.0f %%", 100*m.OtherCPU))
		}
	}
	return t.String()
}

// medianOf returns the medians of a measurement, and the number of rounds that have it.
func (r *report) medianOf(part string, of row) (m measurement, n int) {
	var values [7][]float64
	for _, f := range r.Figures {
		if f.Part == part && f.row() == of {
			for i, v := range []float64{f.OpsPerSecond, f.P50, f.P99, f.ServerCPU, f.ClientCPU, f.OtherCPU, f.Flushes} {
				values[i] = append(values[i], v)
			}
			n++
		}
	}
	if n == 0 {
		return measurement{}, 0
	}
	return measurement{
		OpsPerSecond: table.Median(values[0]), P50: table.Median(values[1]), P99: table.Median(values[2]),
		ServerCPU: table.Median(values[3]), ClientCPU: table.Median(values[4]),
		OtherCPU: table.Median(values[5]), Flushes: table.Median(values[6]),
	}, n
}

// errorLines lists the measurements with failed calls. There should be none.
func errorLines(figures []measurement) string {
	var b strings.Builder
	for _, f := range figures {
		for _, cause := range slices.Sorted(maps.Keys(f.Errors)) {
			fmt.Fprintf(&b, "- round %d, %s, %s with %d callers: %d times `%s`\n",
				f.Round+1, f.System, f.Work, f.Clients, f.Errors[cause], cause)
		}
	}
	if b.Len() == 0 {
		return "No call failed.\n"
	}
	return "Calls that failed:\n\n" + b.String()
}

// machineLines describes the machine and the run.
func (r *report) machineLines() string {
	t := table.New("system", "version", "settings")
	for _, s := range r.Systems {
		t.Add(s.Name, s.Version, s.Settings)
	}
	return fmt.Sprintf("%s. %s\n\n%s", r.Machine, r.Flushes, t)
}
