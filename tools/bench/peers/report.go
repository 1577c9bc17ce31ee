package main

import (
	"fmt"
	"math"
	"slices"
	"strings"
)

// report has all results of a run. It is saved as a file, and the tables are made from
// it.
type report struct {
	Date    string    `json:"date"`
	Commit  string    `json:"commit"`
	Machine machine   `json:"machine"`
	Rounds  int       `json:"rounds"`
	Seconds float64   `json:"seconds"` // of each measurement
	Warmup  float64   `json:"warmup"`
	Systems []facts   `json:"systems"`
	Figures []figure  `json:"figures"`
	Floors  [][]limit `json:"floors"`  // by round
	Flushes string    `json:"flushes"` // how flushes were counted, or why not
}

// rounds groups the figures for the ratios.
func (r *report) rounds() []results {
	all := make([]results, r.Rounds)
	for i := range all {
		all[i] = results{}
	}
	for _, f := range r.Figures {
		all[f.Round][row{f.System, f.Work, f.Clients}] = f
	}
	return all
}

// figuresOf returns the figures of a part, and whether each of its turns has some.
func (r *report) figuresOf(part string) (figures []figure, whole bool) {
	whole = true
	for _, s := range plan {
		if s.part != part {
			continue
		}
		for _, t := range s.turns {
			before := len(figures)
			for _, f := range r.Figures {
				if f.System == t.system && f.Work == t.work && f.Clients == s.clients {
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
	return fmt.Sprintf("%s\n%s%s, commit `%s`; rounds: %d, each %s s after %s s of warm-up. %s",
		r.figureTable(part), r.ratioTable(part), r.Date, r.Commit, r.Rounds, short(r.Seconds), short(r.Warmup), errorLines(figures))
}

// ratioTable lists the ratios of a part.
func (r *report) ratioTable(part string) string {
	var b strings.Builder
	for _, t := range ratios {
		if v := t.values(r.rounds()); t.part == part && len(v) > 0 {
			fmt.Fprintf(&b, "| %s | %s |\n", t.what, spreadCells(v))
		}
	}
	if b.Len() == 0 {
		return ""
	}
	return "| onced | median | rounds |\n|---|--:|--:|\n" + b.String() + "\n"
}

// spreadCells returns two cells: the median of ratios, and the lowest and the highest.
func spreadCells(v []float64) string {
	return fmt.Sprintf("%.2f x | %.2f to %.2f", median(v), slices.Min(v), slices.Max(v))
}

// figureTable lists the medians of each system in a part.
func (r *report) figureTable(part string) string {
	var b strings.Builder
	b.WriteString("| work | callers | system | a second | p50 ms | p99 ms | server CPU µs | client CPU µs | flushes | other CPU |\n|---|--:|---|--:|--:|--:|--:|--:|--:|--:|\n")
	for _, s := range plan {
		for _, t := range s.turns {
			m, n := r.medianOf(t.system, t.work, s.clients)
			if n == 0 || s.part != part {
				continue
			}
			flushed := "–"
			if m.Flushes >= 0 {
				flushed = short(m.Flushes)
			}
			fmt.Fprintf(&b, "| %s | %d | %s | %s | %.2f | %.2f | %s | %s | %s | %.0f %% |\n", t.work, s.clients, t.system,
				thousands(m.OpsPerSecond), m.P50, m.P99, short(m.ServerCPU), short(m.ClientCPU), flushed, 100*m.OtherCPU)
		}
	}
	return b.String()
}

// medianOf returns the medians of a measurement, and the number of rounds that have it.
func (r *report) medianOf(system string, w work, clients int) (m figure, n int) {
	var values [7][]float64
	for _, f := range r.Figures {
		if f.System == system && f.Work == w && f.Clients == clients {
			for i, v := range []float64{f.OpsPerSecond, f.P50, f.P99, f.ServerCPU, f.ClientCPU, f.OtherCPU, f.Flushes} {
				values[i] = append(values[i], v)
			}
			n++
		}
	}
	if n == 0 {
		return figure{}, 0
	}
	return figure{
		System: system, Work: w, Clients: clients, OpsPerSecond: median(values[0]), P50: median(values[1]), P99: median(values[2]),
		ServerCPU: median(values[3]), ClientCPU: median(values[4]), OtherCPU: median(values[5]), Flushes: median(values[6]),
	}, n
}

// errorLines lists the measurements with failed calls. There should be none.
func errorLines(figures []figure) string {
	var b strings.Builder
	for _, f := range figures {
		if len(f.Errors) > 0 {
			fmt.Fprintf(&b, "- round %d, %s, %s at %d clients: %v\n", f.Round+1, f.System, f.Work, f.Clients, f.Errors)
		}
	}
	if b.Len() == 0 {
		return "No call failed.\n"
	}
	return "Calls that failed:\n\n" + b.String()
}

// floorTable lists the medians of the machine's limits.
func floorTable(rounds [][]limit) string {
	var b strings.Builder
	b.WriteString("| limit | p50 ms | a second | CPU µs | client CPU µs | p50 of all rounds |\n|---|---|---|---|---|---|\n")
	for i, l := range rounds[0] {
		var p50, rate, cpu, client []float64
		for _, r := range rounds {
			p50, rate = append(p50, r[i].P50), append(rate, r[i].Rate)
			cpu, client = append(cpu, r[i].CPU), append(client, r[i].ClientCPU)
		}
		asked := "–"
		if l.ClientCPU > 0 {
			asked = short(median(client))
		}
		low, high := math.Inf(1), 0.0
		for _, v := range p50 {
			low, high = min(low, v), max(high, v)
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %s | %s to %s |\n", l.Name, short(median(p50)), thousands(median(rate)), short(median(cpu)), asked, short(low), short(high))
	}
	return b.String()
}

// machineLines describes the machine and the run.
func (r *report) machineLines() string {
	m := r.Machine
	var b strings.Builder
	fmt.Fprintf(&b, "%s, %d cores, %.0f GiB, Linux %s, %s on %s, %s; load average before the run %s. %s", m.CPU, m.Cores, m.MemoryGiB, m.Kernel, m.FileSystem, m.Device, m.Go, m.Load, r.Flushes)
	b.WriteString("\n\n| system | version | settings |\n|---|---|---|\n")
	for _, s := range r.Systems {
		fmt.Fprintf(&b, "| %s | %s | %s |\n", s.Name, s.Version, s.Settings)
	}
	return b.String()
}

// short returns a number with three significant digits.
func short(v float64) string {
	switch a := math.Abs(v); {
	case a == 0:
		return "0"
	case a >= 100:
		return thousands(v)
	case a >= 10:
		return trimmed(v, 1)
	case a >= 1:
		return trimmed(v, 2)
	case a >= 0.1:
		return trimmed(v, 3)
	}
	return trimmed(v, 4)
}

func trimmed(v float64, places int) string {
	return strings.TrimRight(strings.TrimRight(fmt.Sprintf("%.*f", places, v), "0"), ".")
}

// thousands returns a whole number with commas between groups of three digits.
func thousands(v float64) string {
	s := fmt.Sprintf("%.0f", v)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}
