package history

import "testing"

func TestOutdatedWitnessFileCountsAsMissing(t *testing.T) {
	t.Parallel()
	note := WitnessRecord{Path: "p", ID: "a", Index: 50}
	for index, want := range map[uint64]WitnessState{49: Missing, 50: Compared} {
		if got := note.CompareFile("p", WitnessFile{ID: "a", Index: index}, 60); got != (Witness{State: want}) {
			t.Errorf("witness file at index %d, after the node wrote 50: comparison = %+v, want state %v and no loss",
				index, got, want)
		}
	}
	if got := note.CompareFile("another", WitnessFile{}, 60); got.State != New {
		t.Errorf("witness file at a changed path: comparison = %+v, want the state New", got)
	}
}
