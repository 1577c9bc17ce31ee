package recipes_test

import (
	"context"
	"errors"
	"io"
	"testing"

	"github.com/onced/onced/client"
	"github.com/onced/onced/clients/recipes"
	"github.com/onced/onced/oncedtest"
)

func TestImportResumesAndBooksEachRowOnce(t *testing.T) {
	t.Parallel()
	c, booked := oncedtest.New(t).Client(), map[string]int{}
	rows := []recipes.Row{{"0001", 10}, {"0002", 20}, {"0003", 30}}
	crash := client.NotStarted(io.ErrUnexpectedEOF)
	book := func(_ context.Context, r recipes.Row) error {
		switch {
		case r.ID == "0002":
			return errWorkFailed
		case r.ID == "0003" && crash != nil:
			return crash
		}
		booked[r.ID]++
		return nil
	}
	if _, err := recipes.Named("").Import(t.Context(), c, "june.csv", rows, book); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("Import with a row that did not start: error = %v, want the row's io.ErrUnexpectedEOF", err)
	}
	crash = nil
	doubtful, err := recipes.Named("").Import(t.Context(), c, "june.csv", rows, book)
	if err != nil || len(doubtful) != 1 || booked["0001"] != 1 || booked["0003"] != 1 {
		t.Errorf("second Import: booked %v, doubtful %v, error %v; want 0001 and 0003 booked once, and one doubtful row",
			booked, doubtful, err)
	}
}
