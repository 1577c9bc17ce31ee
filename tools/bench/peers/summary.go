package peers

import (
	"fmt"
	"slices"
	"strings"

	"github.com/onced/onced/tools/bench/table"
)

// The part of which the README has a summary, and the name of that block.
const summarized, summaryBlock = "guard", "speed"

// summary returns the README's table: the rates of the clusters, and onced's multiple of each.
func (r *report) summary() string {
	t := table.New("system", "1 caller:", "64 callers:", "256 callers:")
	for _, line := range []struct {
		turn
		label string // %s is the version
	}{
		{turn{nameOnced, guard}, "onced %s, three nodes"},
		{turn{nameEtcd, guard}, "etcd %s, three nodes"},
		{turn{nameReplicas, guard}, "Valkey %s with two replicas"},
		{turn{nameReplicas, guardJoined}, "Valkey %s with two replicas, joined"},
		{turn{nameValkey, guard}, "Valkey %s, one node"},
		{turn{nameValkey, guardJoined}, "Valkey %s, one node, joined"},
	} {
		version := ""
		if i := slices.IndexFunc(r.Systems, func(f facts) bool { return f.Name == line.system }); i >= 0 {
			version = strings.TrimPrefix(r.Systems[i].Version, "v")
		}
		cell := func(callers int) string { return r.summaryCell(row{line.system, line.work, callers}) }
		t.Add(fmt.Sprintf(line.label, version), cell(1), cell(64), cell(256))
	}
	return t.String()
}

func (r *report) summaryCell(of row) string {
	m, rounds := r.medianOf(summarized, of)
	multiples := ratio{of: rate, ours: row{nameOnced, guard, of.clients}, peer: of}.values(r.rounds(summarized))
	switch {
	case rounds == 0:
		return "–"
	case of.system == nameOnced || len(multiples) == 0:
		return table.Whole(m.OpsPerSecond)
	}
	return fmt.Sprintf("%s (%.2f x)", table.Whole(m.OpsPerSecond), table.Median(multiples))
}
