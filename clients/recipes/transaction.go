package recipes

import (
	"context"
	"database/sql"

	"github.com/onced/onced/client"
)

// PlaceOrder writes an order to PostgreSQL once. If the program dies at any point, a
// retry gets the receipt or places the order.
func PlaceOrder(ctx context.Context, c *client.Client, db *sql.DB, id string, amount int) (receipt string, err error) {
	key, err := client.KeyOf("order", id)
	if err != nil {
		return "", err
	}
	call := client.Call{Key: key, Operation: "place", Request: Row{id, amount}}
	out, err := client.Tx(ctx, c, db, call, func(ctx context.Context, tx *sql.Tx) (receipt string, err error) {
		err = tx.QueryRowContext(ctx, "INSERT INTO orders (id, amount) VALUES ($1, $2) RETURNING receipt", id, amount).Scan(&receipt)
		return receipt, err
	})
	return out.Value, err
}
