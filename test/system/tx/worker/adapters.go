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

func hasWindow(err error) bool {
	doubt, ok := errors.AsType[*client.UncertainError](err)
	return ok && !doubt.RedriveUntil.IsZero()
}

// through returns a txRunner that calls TxIn.
func through[H any](database func(request) client.Database[H], of func(H, request) library) place {
	return func(
		ctx context.Context, c *client.Client, call client.Call, r request, run func(library) (string, error),
	) (client.Outcome[string], error) {
		return client.TxIn(ctx, c, database(r), call, func(_ context.Context, tx H) (string, error) { return run(of(tx, r)) })
	}
}

func optionsOf(r request) *sql.TxOptions {
	return map[string]*sql.TxOptions{"serializable": {Isolation: sql.LevelSerializable}}[r.Isolation]
}

func init() {
	adapters["database/sql"] = func(url string) place {
		db := openSQL(url)
		return through(func(r request) client.Database[*sql.Tx] { return client.SQL(db, optionsOf(r)) }, ofSQL)
	}
	adapters["pgx"] = func(url string) place {
		pool := must(pgxpool.New(context.Background(), url+"&pool_max_conns=40"))
		return through(func(r request) client.Database[pgx.Tx] {
			return client.Pgx(pool, pgx.TxOptions{IsoLevel: pgx.TxIsoLevel(r.Isolation)})
		}, ofPgx)
	}
	adapters["gorm"] = func(url string) place {
		db := must(gorm.Open(postgres.Open(url), &gorm.Config{Logger: logger.Discard}))
		return through(func(r request) client.Database[*gorm.DB] { return client.Gorm(db, optionsOf(r)) }, ofGorm)
	}
}

func ofPgx(tx pgx.Tx, r request) library {
	ctx := context.Background()
	exec := func(statement string, args ...any) error { _, err := tx.Exec(ctx, statement, args...); return err }
	return library{
		exec:   func(statement string) error { return exec(statement) },
		insert: func() error { return exec(insertOrder, r.Key, r.Receipt) },
		commit: func() error { return tx.Commit(ctx) },
		undo:   func() error { return tx.Rollback(ctx) },
		nested: func(body func(library) error) error {
			return pgx.BeginFunc(ctx, tx, func(inner pgx.Tx) error { return body(ofPgx(inner, r)) })
		},
	}
}

type order struct {
	ID           int
	Key, Receipt string
}

func ofGorm(tx *gorm.DB, r request) library {
	return library{
		exec:   func(statement string) error { return tx.Exec(statement).Error },
		insert: func() error { return tx.Create(&order{Key: r.Key, Receipt: r.Receipt}).Error },
		commit: func() error { return tx.Commit().Error },
		undo:   func() error { return tx.Rollback().Error },
		nested: func(body func(library) error) error {
			return tx.Transaction(func(inner *gorm.DB) error { return body(ofGorm(inner, r)) })
		},
	}
}
