package triage

import (
	"slices"
	"testing"

	"github.com/onced/onced/idem"
)

func TestGroupPatternMatchesAsManyRecordsAsItCounts(t *testing.T) {
	var groups Groups
	var records []idem.Record
	for _, operation := range []string{"POST /orders/1/pay", "POST /orders/bulk/pay", "POST /orders/2/pay", "POST /orders/2/pay/3", "POST /orders/*/pay"} {
		records = append(records, idem.Record{Operation: operation})
		groups.Add(&records[len(records)-1])
	}
	largest := groups.Largest()
	if len(largest) != 3 || largest[0].Count != 3 {
		t.Fatalf("the groups are %+v, want 3, the largest with 3 records", largest)
	}
	for _, group := range largest {
		selected := slices.DeleteFunc(slices.Clone(records), func(r idem.Record) bool { return !Filter{Pattern: group.Pattern}.Matches(&r) })
		if int64(len(selected)) != group.Count {
			t.Errorf("the pattern of the group %+v selects %d records, want as many as the group counts",
				group, len(selected))
		}
	}
}
