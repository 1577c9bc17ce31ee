package rollback

import "testing"

func TestAWitnessKeepsTheHighestIndexOfEachNodesPresentDisk(t *testing.T) {
	t.Parallel()
	w, err := readWitness(t.TempDir() + "/" + witnessFile)
	if err != nil {
		t.Fatalf("reading a witness that was never written: %v", err)
	}
	for _, id := range []string{"behind", "replaced", "ahead", "other disk", "unnamed disk", "empty disk"} {
		w.RecordNodeCommittedIndex(id, "first", 100)
	}
	w.RecordNodeCommittedIndex("behind", "first", 50)
	w.RecordNodeCommittedIndex("replaced", "second", 5)
	w.RecordNodeCommittedIndex("unnamed disk", "", 200)
	w.RecordNodeCommittedIndex("empty disk", "second", 0)
	w.mergeExternalWitnessEntries(map[string]externalWitnessEntry{
		"ahead":      {Instance: "first", Index: 200},
		"other disk": {Instance: "earlier", Index: 200},
		"unknown":    {Instance: "first", Index: 7},
	})

	for id, want := range map[string]witnessedDiskLogIndex{
		"behind": {"first", 100}, "replaced": {"second", 5}, "unnamed disk": {"first", 100}, "empty disk": {"first", 100},
		"ahead": {"first", 200}, "other disk": {"first", 100}, "unknown": {"first", 7},
	} {
		if got := w.copyIndexesByNode()[id]; got != want {
			t.Errorf("the witness knows %v of the node %q, want %v", got, id, want)
		}
	}
}
