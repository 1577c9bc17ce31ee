package main

import (
	"strings"
	"testing"

	"github.com/onced/onced/idem"
)

func TestALongImportShowsProgress(t *testing.T) {
	t.Parallel()
	var stderr strings.Builder
	telling := &telling{app: &app{stderr: &stderr}, client: &apiClient{}}
	for range 100 {
		telling.count(idem.ToldAnswer{Recorded: 200, Unchanged: 50})
	}
	if got := stderr.String(); got != "10,000 rows so far\n20,000 rows so far\n" {
		t.Error(got)
	}
}
