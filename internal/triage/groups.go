package triage

import (
	"cmp"
	"slices"

	"github.com/onced/onced/idem"
)

// mostGroups is how many groups are returned.
const mostGroups = 100

type cause struct{ namespace, pattern, holder string }

// Groups counts uncertain records by namespace, pattern and holder. Its zero value is empty.
type Groups struct {
	byCause map[cause]*idem.UncertainPattern
}

// Add counts a record.
func (g *Groups) Add(r *idem.Record) {
	of := cause{r.Namespace, Pattern(r.Operation), r.Holder}
	group, ok := g.byCause[of]
	if !ok {
		if g.byCause == nil {
			g.byCause = map[cause]*idem.UncertainPattern{}
		}
		group = &idem.UncertainPattern{Namespace: of.namespace, Pattern: of.pattern, Holder: of.holder, Oldest: r.UncertainSince}
		g.byCause[of] = group
	}
	group.Count++
	group.Newest = max(group.Newest, r.UncertainSince) // the API's times sort as text
	if r.Redrivable {
		group.Redrivable++
	}
}

// Largest returns up to 100 groups, the largest first.
func (g *Groups) Largest() []idem.UncertainPattern {
	var all []idem.UncertainPattern
	for _, group := range g.byCause {
		all = append(all, *group)
	}
	slices.SortFunc(all, func(a, b idem.UncertainPattern) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Pattern, b.Pattern), cmp.Compare(a.Holder, b.Holder))
	})
	return all[:min(len(all), mostGroups)]
}
