package history

import (
	"slices"
	"testing"
)

func TestMissingHistoriesNamesClustersThatARestoreMisses(t *testing.T) {
	t.Parallel()
	child := func(id string, end uint64, fork Fork, ancestors ...string) Cluster {
		return Cluster{ClusterCreation: ClusterCreation{ID: id}, Ancestors: ancestors, Fork: fork, End: end, Began: 500, Wrote: 900}
	}
	parent := Cluster{ClusterCreation: ClusterCreation{ID: "p"}, End: 30, Wrote: 300}
	for name, c := range map[string]struct {
		all    Clusters // the first is restored
		copies []string
		want   []MissingHistory
	}{
		"the parent has ended":    {all: Clusters{child("c", 50, Fork{30, 300, 400}, "p"), parent}},
		"after --until":           {all: Clusters{child("c", 50, Fork{10, 100, 400}, "p"), parent}},
		"the parent went on":      {all: Clusters{child("c", 50, Fork{10, 100, 200}, "p"), parent}, want: []MissingHistory{{"p", 100}}},
		"a descendant":            {all: Clusters{parent, child("c", 50, Fork{10, 100, 200}, "p")}, want: []MissingHistory{{"c", 100}}},
		"a copy":                  {all: Clusters{parent, child("c", 50, Fork{10, 100, 200}, "p")}, copies: []string{"c"}},
		"a copy that was deleted": {all: Clusters{parent, child("c", 0, Fork{10, 100, 200}, "p")}},
		"a sibling": {
			all:  Clusters{child("c", 50, Fork{10, 100, 400}, "p"), child("s", 50, Fork{30, 300, 400}, "p")},
			want: []MissingHistory{{"s", 100}},
		},
		"an unrelated cluster":            {all: Clusters{parent, child("c", 50, Fork{10, 100, 200}, "q")}},
		"an unknown fork after the end":   {all: Clusters{child("c", 50, Fork{}, "p"), parent}},
		"an unknown fork of a descendant": {all: Clusters{parent, child("c", 50, Fork{}, "p")}, want: []MissingHistory{{"c", 0}}},
	} {
		if got := c.all.MissingHistories(c.all[0], c.copies); !slices.Equal(got, c.want) {
			t.Errorf("%s: histories that a restore would miss = %v, want %v", name, got, c.want)
		}
	}
}

func TestOtherActiveClustersListsOnlyRecentWriters(t *testing.T) {
	t.Parallel()
	all := Clusters{
		{ClusterCreation: ClusterCreation{ID: "own"}, Wrote: 900},
		{ClusterCreation: ClusterCreation{ID: "parent"}, Wrote: 100},
		{ClusterCreation: ClusterCreation{ID: "half"}, Wrote: 300},
	}
	if got := all.OtherActiveClusters("own", 200, 1000); len(got) != 1 || got[0].ID != "half" {
		t.Errorf("other active clusters = %+v, want only \"half\", which wrote after this one began", got)
	}
	if got := all.OtherActiveClusters("own", 200, all[2].Wrote.Add(InactiveAfter)); len(got) != 0 {
		t.Errorf("other active clusters two hours after their last write = %+v, want none", got)
	}
}
