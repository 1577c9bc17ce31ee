package triage

import (
	"cmp"
	"slices"

	"github.com/onced/onced/idem"
)

// maxGroups is how many groups are returned.
const maxGroups = 100

type uncertainGroupKey struct{ namespace, pattern, holder string }

// Groups counts uncertain records by namespace, pattern and holder. Its zero value is empty.
type Groups struct {
	byKey map[uncertainGroupKey]*idem.UncertainPattern
}

// Add counts a record.
func (g *Groups) Add(r *idem.Record) {
	of := uncertainGroupKey{r.Namespace, Pattern(r.Operation), r.Holder}
	group, ok := g.byKey[of]
	if !ok {
		if g.byKey == nil {
			g.byKey = map[uncertainGroupKey]*idem.UncertainPattern{}
		}
		group = &idem.UncertainPattern{Namespace: of.namespace, Pattern: of.pattern, Holder: of.holder, Oldest: r.UncertainSince}
		g.byKey[of] = group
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
	for _, group := range g.byKey {
		all = append(all, *group)
	}
	slices.SortFunc(all, func(a, b idem.UncertainPattern) int {
		return cmp.Or(
			cmp.Compare(b.Count, a.Count),
			cmp.Compare(a.Namespace, b.Namespace),
			cmp.Compare(a.Pattern, b.Pattern),
			cmp.Compare(a.Holder, b.Holder),
		)
	})
	return all[:min(len(all), maxGroups)]
}
