package chaos

import (
	"strings"
	"testing"
)

func TestMatrixCellsAreSelectedByPatternOrSample(t *testing.T) {
	t.Parallel()
	for pattern, want := range map[string]string{
		"files":              "files/failing/leader files/failing/follower",
		"syncs/slow":         "syncs/slow/leader syncs/slow/follower syncs/slow/leader-of-5 syncs/slow/all",
		"http-port/*/leader": "http-port/slow/leader http-port/hanging/leader http-port/failing/leader",
	} {
		cells, err := SelectCells([]string{pattern})
		var names []string
		for _, c := range cells {
			names = append(names, c.Name())
		}
		if got := strings.Join(names, " "); err != nil || got != want {
			t.Errorf("SelectCells(%q) = %s, error %v; want %s", pattern, got, err, want)
		}
	}
	if _, err := SelectCells([]string{"files", "sync"}); err == nil || !strings.Contains(err.Error(), `"sync"`) {
		t.Errorf("SelectCells with the misspelt row sync: error = %v, want one that names it", err)
	}
	sampled := map[string]bool{}
	for seed := range uint64(200) {
		for _, c := range SampleCells(Cells(), 4, seed) {
			sampled[c.Name()] = true
		}
	}
	if len(sampled) != len(Cells()) {
		t.Errorf("200 samples reach %d cells, want all %d", len(sampled), len(Cells()))
	}
}
