package bench

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
)

// formatThreeSignificantDigits formats a number with three digits, or with all digits before the point.
func formatThreeSignificantDigits(f float64) string {
	switch {
	case f >= 100:
		return strconv.FormatFloat(f, 'f', 0, 64)
	case f >= 10:
		return strconv.FormatFloat(f, 'f', 1, 64)
	case f >= 1:
		return strconv.FormatFloat(f, 'f', 2, 64)
	}
	return strconv.FormatFloat(f, 'f', 3, 64)
}

// Text returns the results for people.
func (r *Result) Text() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s, %d clients, %s s\n\n", r.Workload, r.Clients, formatThreeSignificantDigits(r.Seconds))

	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "operations\t%d\t%s a second\n", r.Operations, formatThreeSignificantDigits(r.OpsPerSecond))
	r.LatencyMs.writeTableRow(w, "latency ms")
	if r.WithoutStorm != nil {
		r.WithoutStorm.LatencyMs.writeTableRow(w, "without storm")
		fmt.Fprintf(w, "p99 with storm\t%s times that without\n", formatRatio(r.LatencyMs.P99, r.WithoutStorm.LatencyMs.P99))
	}
	if s := r.Storm; s != nil {
		fmt.Fprintf(w, "storm\t%d keys\t%d grants\t%d of them double\n", s.Keys, s.Grants, s.DoubleGrants)
	}

	if r.ClientCpuUs > 0 {
		fmt.Fprintf(w, "CPU us for each\tclient %s\t", formatThreeSignificantDigits(r.ClientCpuUs))
		if r.ServerCpuUs > 0 {
			fmt.Fprintf(w, "servers %s", formatThreeSignificantDigits(r.ServerCpuUs))
		}
		fmt.Fprintln(w)
	}

	for _, code := range slices.Sorted(maps.Keys(r.Errors)) {
		fmt.Fprintf(w, "error\t%s\t%d\n", code, r.Errors[code])
	}
	if len(r.Errors) == 0 {
		fmt.Fprintln(w, "errors\tnone")
	}

	w.Flush()
	return b.String()
}

func (l *Latency) writeTableRow(w *tabwriter.Writer, name string) {
	fmt.Fprintf(w, "%s\tp50 %s\tp90 %s\tp99 %s\tp99.9 %s\tmax %s\n", name,
		formatThreeSignificantDigits(l.P50), formatThreeSignificantDigits(l.P90), formatThreeSignificantDigits(l.P99),
		formatThreeSignificantDigits(l.P999), formatThreeSignificantDigits(l.Max))
}

func formatRatio(now, before float64) string {
	if before == 0 {
		return "-"
	}
	return strconv.FormatFloat(now/before, 'f', 2, 64)
}

// Compared returns r beside the results of an earlier run, with their ratio.
func (r *Result) Compared(before *Result) string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "\tbefore\tnow\tratio\t")
	for _, f := range []struct {
		name        string
		before, now float64
	}{
		{"operations a second", before.OpsPerSecond, r.OpsPerSecond},
		{"p50 ms", before.LatencyMs.P50, r.LatencyMs.P50},
		{"p90 ms", before.LatencyMs.P90, r.LatencyMs.P90},
		{"p99 ms", before.LatencyMs.P99, r.LatencyMs.P99},
		{"p99.9 ms", before.LatencyMs.P999, r.LatencyMs.P999},
		{"max ms", before.LatencyMs.Max, r.LatencyMs.Max},
		{"client CPU us for each", before.ClientCpuUs, r.ClientCpuUs},
		{"servers CPU us for each", before.ServerCpuUs, r.ServerCpuUs},
	} {
		if f.before == 0 && f.now == 0 {
			continue
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t\n", f.name,
			formatThreeSignificantDigits(f.before), formatThreeSignificantDigits(f.now), formatRatio(f.now, f.before))
	}
	w.Flush()

	if before.Workload != r.Workload || before.Clients != r.Clients {
		fmt.Fprintf(&b, "\nnot the same load: %s with %d clients before, %s with %d now\n",
			before.Workload, before.Clients, r.Workload, r.Clients)
	}
	return b.String()
}
