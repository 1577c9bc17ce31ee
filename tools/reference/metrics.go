package main

import (
	"fmt"
	"go/ast"
	"maps"
	"regexp"
	"slices"
	"strings"
)

var metricName = regexp.MustCompile(`^onced_\w*[a-z0-9]$`)

type metric struct {
	name, help string
	labels     []string
}

// declaredMetric reads calls of the forms f(Opts{Name, Help}, labels) and f(name, help,
// labels). Metrics come from the source because a node shows many only after an event.
func declaredMetric(call *ast.CallExpr) (m metric, ok bool) {
	if len(call.Args) == 0 {
		return m, false
	}
	switch first := call.Args[0].(type) {
	case *ast.CompositeLit:
		fields := map[string]string{}
		for _, kv := range findNodes[*ast.KeyValueExpr](first) {
			fields[unqualifiedName(kv.Key)] = stringValue(kv.Value)
		}
		m = metric{name: fields["Name"], help: fields["Help"]}
		if strings.HasSuffix(unqualifiedName(call.Fun), "Vec") {
			m.labels = stringLiterals(call.Args[1:]...)
		}
		if unqualifiedName(first.Type) == "HistogramOpts" {
			m.help += " A histogram."
		}
	case *ast.BasicLit:
		if len(call.Args) > 1 {
			m = metric{stringValue(first), stringValue(call.Args[1]), stringLiterals(call.Args[2:]...)}
		}
	}
	return m, metricName.MatchString(m.name) && strings.Contains(m.help, " ")
}

func writeMetrics(p *page, code sourceFiles) error {
	files := slices.DeleteFunc(slices.Concat(slices.Collect(maps.Values(code))...), func(f *ast.File) bool {
		return !slices.Contains(stringLiterals(f.Imports...), "github.com/prometheus/client_golang/prometheus")
	})
	metrics := map[string]metric{}
	for _, call := range findNodes[*ast.CallExpr](files...) {
		if m, ok := declaredMetric(call); ok {
			metrics[m.name] = m
		}
	}

	for _, s := range stringLiterals(files...) {
		if _, known := metrics[s]; !known && metricName.MatchString(s) {
			return fmt.Errorf("found no help for the metric %s", s)
		}
	}

	p.add("# Metrics",
		"A node serves `/metrics` on its HTTP port, a gateway on `admin-listen`. Both also have Prometheus' metrics of Go and\n"+
			"of the process. [Monitoring](../repair/alerts.md#monitoring) has the alerts.",
		"To see node names instead of addresses, add this to an expression: "+
			"`* on (job, instance) group_left (node) onced_node_info`.")
	for _, of := range []string{"Node", "Gateway"} {
		p.add("## " + of)
		p.table("metric", "labels", "meaning")
		for _, name := range slices.Sorted(maps.Keys(metrics)) {
			if strings.HasPrefix(name, "onced_gateway_") == (of == "Gateway") {
				p.row(formatAsCode(name), formatAsCode(metrics[name].labels...), escapeMarkdown(metrics[name].help))
			}
		}
	}
	return nil
}
