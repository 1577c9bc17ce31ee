package overview

import (
	"bytes"
	"os"
	"slices"
	"testing"

	"github.com/onced/onced/internal/lab/svg"
)

func TestChartFileIsUpToDateWithTheBenchmarkTable(t *testing.T) {
	want, err := drawChart("../../..")
	if err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile("../../../" + chartFile); !bytes.Equal(got, want) {
		t.Errorf("%s is out of date (error %v): run scripts/bench.sh sizing", chartFile, err)
	}
}

func TestChartShowsEverySystemOrRefusesTheTable(t *testing.T) {
	const measured = "| guarded operation | 1 | onced | 3 |\n| guarded operation | 64 | onced | 900 |\n" +
		"| guarded operation, joined | 64 | valkey | 1,200 |\n"
	bars, err := barsByCallers(measured)
	want := []bar{{"Valkey, no replica, batched", svg.Grey, 1200}, {"onced, 3 nodes, batched", svg.Red, 900}}
	if !slices.Equal(bars["64"], want) {
		t.Errorf("the bars are %v with error %v, want %v", bars["64"], err, want)
	}

	for _, bad := range []string{"", measured + "| guarded operation | 64 | newcomer | 5,000 |\n"} {
		if _, err := barsByCallers(bad); err == nil {
			t.Errorf("the table %q was accepted, want an error", bad)
		}
	}
}
