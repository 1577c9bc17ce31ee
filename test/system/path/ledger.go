package main

import (
	"context"
	_ "embed"
	"os"
	"path/filepath"
	"syscall"

	"github.com/jackc/pgx/v5"
)

//go:embed ledger.sql
var ledgerSchema string

// ledgerEntry is one effect.
type ledgerEntry struct {
	Line, Order int
	EffectID    string
	Writer      string // the name of the program
}

func (r *rig) startLedger(ctx context.Context) error {
	p := r.addProgram("ledger", 1)
	data := filepath.Join(r.dir, "ledger")
	if err := os.Mkdir(data, 0o700); err != nil {
		return err
	}
	if os.Getuid() == 0 { // PostgreSQL refuses to run as root
		const nobody = 65534
		p.user = &syscall.Credential{Uid: nobody, Gid: nobody}
		if err := os.Chown(data, nobody, nobody); err != nil {
			return err
		}
	}

	_, err := p.output(ctx, "initdb", "-D", data, "-U", "onced", "-A", "trust", "-E", "UTF8", "--no-locale", "--no-sync")
	if err != nil {
		return err
	}

	r.ledgerURL = "postgresql://onced@" + p.links[0].front + "/postgres?sslmode=disable"
	// Without fsync (-F) a commit still survives kill -9.
	p.args = []string{"postgres", "-D", data, "-h", "127.0.0.1", "-p", portOf(p.links[0].back), "-k", "", "-F", "-B", "16MB"}
	p.stopSignal = syscall.SIGINT
	p.ready = func(ctx context.Context) error { return r.execInLedger(ctx, "SELECT 1") }
	if err := startAndAwaitReady(ctx, p); err != nil {
		return err
	}

	return r.execInLedger(ctx, ledgerSchema)
}

func (r *rig) execInLedger(ctx context.Context, sql string) error {
	db, err := pgx.Connect(ctx, r.ledgerURL)
	if err != nil {
		return err
	}
	defer db.Close(ctx)
	_, err = db.Exec(ctx, sql)
	return err
}

func (r *rig) readLedger(ctx context.Context) ([]ledgerEntry, error) {
	db, err := pgx.Connect(ctx, r.ledgerURL)
	if err != nil {
		return nil, err
	}
	defer db.Close(ctx)
	rows, _ := db.Query(ctx, "SELECT line, order_id, effect_id, writer FROM ledger ORDER BY line")
	return pgx.CollectRows(rows, pgx.RowToStructByPos[ledgerEntry])
}
