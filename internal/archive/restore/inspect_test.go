package restore

import (
	"slices"
	"testing"
)

func TestInspectReportsRangeGapsAndInactiveInstances(t *testing.T) {
	t.Parallel()
	h := newHistoryWithEmptyArchive(t, 40)
	h.archiveBaseAndSegments("n1-old", 5, 10, 20)
	h.archiveBaseAndSegments("n2", 6, 12)
	h.archiveSegment("n1-new", 18, 30)
	h.archiveSegment("n1-new", 35, 40)
	h.Remove(archiveOwnerOf("n1-new").File(h.archiveBase("n1-new", 17).Files[2].SHA256).String())
	check := func(reach uint64, faults int, needed bool) {
		t.Helper()
		o := must(Inspect(t.Context(), must(Scan(t.Context(), h))))[0]
		if o.Earliest.Index != 5 || o.Reach.Index != reach || o.End.Index != 40 ||
			!slices.Equal(o.Gaps, []Gap{{31, 34}}) || len(o.Faults) != faults || o.Inactive {
			t.Errorf("overview = %+v, want an active cluster from index 5 to 40, restorable to %d, "+
				"with the gap 31 to 34 and %d faults", o, reach, faults)
		}
		for _, in := range o.Instances {
			if old := in.ID == "n1-old"; in.Inactive != old || in.Needed != (old && needed) {
				t.Errorf("instance = %+v, want Inactive = %t and Needed = %t", in, old, old && needed)
			}
		}
	}
	check(30, 1, true)
	h.archiveBase("n1-new", 36)
	check(40, 0, false)
}
