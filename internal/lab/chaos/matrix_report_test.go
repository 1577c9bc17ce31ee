package chaos

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestMatrixReportListsEveryCell(t *testing.T) {
	t.Parallel()
	r := &MatrixReport{}
	for i, c := range Cells() {
		r.Results = append(r.Results, &CellResult{Cell: c, LongestGap: time.Duration(100+i) * time.Second})
	}
	table := r.Markdown()
	for i, c := range Cells() {
		if strings.Count(table, fmt.Sprintf("%d.0", 100+i)) != 1 {
			t.Errorf("the figure of %s is not exactly once in the table:\n%s", c.Name(), table)
		}
	}
	r.Results[3].addFailure("no write")
	if !strings.HasPrefix(r.Verdict(), "FAIL") {
		t.Errorf("verdict with a failed cell = %s, want FAIL", r.Verdict())
	}
}
