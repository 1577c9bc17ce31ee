//go:build !released

package main

import (
	"context"
	"database/sql"
	"errors"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"

	"github.com/onced/onced/client"
)

func hasRedriveWindow(err error) bool {
	doubt, ok := errors.AsType[*client.UncertainError](err)
	return ok && !doubt.RedriveUntil.IsZero()
}

// newTxInRunner returns a txRunner that calls TxIn.
func newTxInRunner[H any](database func(request) client.Database[H], operationsOf func(H, request) txOperations) txRunner {
	return func(
		ctx context.Context, c *client.Client, call client.Call, r request, run func(txOperations) (string, error),
	) (client.Outcome[string], error) {
		return client.TxIn(ctx, c, database(r), call, func(_ context.Context, tx H) (string, error) {
			return run(operationsOf(tx, r))
		})
	}
}

func txOptionsOf(r request) *sql.TxOptions {
	return map[string]*sql.TxOptions{"serializable": {Isolation: sql.LevelSerializable}}[r.Isolation]
}

func init() {
	adapters["database/sql"] = func(url string) txRunner {
		db := openSQL(url)
		return newTxInRunner(func(r request) client.Database[*sql.Tx] { return client.SQL(db, txOptionsOf(r)) }, sqlOperations)
	}
	adapters["pgx"] = func(url string) txRunner {
		pool := must(pgxpool.New(context.Background(), url+"&pool_max_conns=40"))
		return newTxInRunner(func(r request) client.Database[pgx.Tx] {
			return client.Pgx(pool, pgx.TxOptions{IsoLevel: pgx.TxIsoLevel(r.Isolation)})
		}, pgxOperations)
	}
	adapters["gorm"] = func(url string) txRunner {
		db := must(gorm.Open(postgres.Open(url), &gorm.Config{Logger: logger.Discard}))
		return newTxInRunner(func(r request) client.Database[*gorm.DB] { return client.Gorm(db, txOptionsOf(r)) }, gormOperations)
	}
}

func pgxOperations(tx pgx.Tx, r request) txOperations {
	ctx := context.Background()
	exec := func(statement string, args ...any) error { _, err := tx.Exec(ctx, statement, args...); return err }
	return txOperations{
		exec:     func(statement string) error { return exec(statement) },
		insert:   func() error { return exec(insertOrder, r.Key, r.Receipt) },
		commit:   func() error { return tx.Commit(ctx) },
		rollback: func() error { return tx.Rollback(ctx) },
		nested: func(body func(txOperations) error) error {
			return pgx.BeginFunc(ctx, tx, func(inner pgx.Tx) error { return body(pgxOperations(inner, r)) })
		},
	}
}

type order struct {
	ID           int
	Key, Receipt string
}

func gormOperations(tx *gorm.DB, r request) txOperations {
	return txOperations{
		exec:     func(statement string) error { return tx.Exec(statement).Error },
		insert:   func() error { return tx.Create(&order{Key: r.Key, Receipt: r.Receipt}).Error },
		commit:   func() error { return tx.Commit().Error },
		rollback: func() error { return tx.Rollback().Error },
		nested: func(body func(txOperations) error) error {
			return tx.Transaction(func(inner *gorm.DB) error { return body(gormOperations(inner, r)) })
		},
	}
}
