package recipes

import (
	"context"

	"github.com/onced/onced/client"
)

// Row is one line of a file.
type Row struct {
	ID     string `json:"id"`
	Amount int    `json:"amount"`
}

// Import books each row of a file once. It can be started again after a crash: rows
// that are booked are skipped. It returns the rows that need a person: uncertain ones,
// and those that have no id or have changed. After an error, start it again.
func (name Named) Import(ctx context.Context, c *client.Client, file string, rows []Row, book func(context.Context, Row) error) (doubtful []Row, err error) {
	if err := name.check(); err != nil {
		return nil, err
	}
	for _, row := range rows {
		key, err := client.KeyOf(file, row.ID)
		if name != "" {
			key, err = client.KeyOf("import", string(name), file, row.ID)
		}
		if err == nil {
			_, err = client.Do(ctx, c, client.Call{Key: key, Operation: "book", Request: row}, func(ctx context.Context, _ client.Attempt) (bool, error) {
				return true, book(ctx, row)
			})
		}
		switch after(err) {
		case person:
			doubtful = append(doubtful, row)
		case again:
			return doubtful, err
		}
	}
	return doubtful, nil
}
