// Package txtest tests Tx in all languages against a real PostgreSQL. It is a module of
// its own, so that onced depends on no driver. scripts/check/transactions.sh runs it.
package txtest

import (
	"context"
	"database/sql"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/onced/onced/client"
	"github.com/onced/onced/clients/recipes"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/oncedtest"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func openDatabaseWithIsolation(isolation string, tracer pgx.QueryTracer) *sql.DB {
	config := must(pgx.ParseConfig(os.Getenv("ONCED_TEST_POSTGRES")))
	config.Tracer = tracer
	config.RuntimeParams["search_path"], config.RuntimeParams["default_transaction_isolation"] = "gotx", isolation
	return stdlib.OpenDB(*config)
}

// openEmptyDatabase returns a database whose orders have no unique constraint.
func openEmptyDatabase(t *testing.T) *sql.DB {
	db := openDatabaseWithIsolation("read committed", nil)
	t.Cleanup(func() { db.Close() })
	must(db.Exec(`DROP SCHEMA IF EXISTS gotx CASCADE; CREATE SCHEMA gotx;
		CREATE TABLE orders (id text, amount int, receipt serial);
		CREATE TABLE onced_effects (effect_id text PRIMARY KEY, outcome text, created_at timestamptz NOT NULL DEFAULT now())`))
	return db
}

func queryInt(db *sql.DB, query string, args ...any) (n int) {
	must(0, db.QueryRow(query, args...).Scan(&n))
	return n
}

func TestMain(m *testing.M) {
	if projectDir == "" {
		panic("run these tests with scripts/check/transactions.sh")
	}
	m.Run()
}

// beforeMarkerInsertHook is called just before the marker is inserted.
type beforeMarkerInsertHook struct{ do func() }

func (h *beforeMarkerInsertHook) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}
func (h *beforeMarkerInsertHook) TraceQueryStart(ctx context.Context, _ *pgx.Conn, q pgx.TraceQueryStartData) context.Context {
	if strings.HasPrefix(q.SQL, "INSERT INTO onced_effects") {
		h.do()
	}
	return ctx
}

func TestTxOutcomeDependsOnHowItsFunctionEnds(t *testing.T) {
	for name, row := range map[string]struct {
		end          func(*oncedtest.Cluster, *sql.Tx) error
		first, retry error
		runs, rows   int
	}{
		"succeeds":         {func(*oncedtest.Cluster, *sql.Tx) error { return nil }, nil, nil, 1, 1},
		"returns an error": {func(*oncedtest.Cluster, *sql.Tx) error { return errors.New("no") }, client.ErrNotStarted, nil, 2, 1},
		"ignores an error": {func(_ *oncedtest.Cluster, tx *sql.Tx) error {
			_, _ = tx.Exec("SELECT 1/0")
			return nil
		}, client.ErrNotStarted, nil, 2, 1},
		"fails without a quorum": {func(c *oncedtest.Cluster, _ *sql.Tx) error {
			c.SetDown(true)
			return client.Failed("declined", nil)
		}, client.ErrUnrecorded, client.ErrFailed, 1, 0},
		"writes after its own rollback": {func(_ *oncedtest.Cluster, tx *sql.Tx) error {
			must(tx.Exec("ROLLBACK; INSERT INTO orders (id) VALUES ('1')"))
			return nil
		}, client.ErrUncertain, client.ErrUncertain, 1, 1},
		"writes after its own rollback and returns an error": {func(_ *oncedtest.Cluster, tx *sql.Tx) error {
			must(tx.Exec("ROLLBACK; INSERT INTO orders (id) VALUES ('1')"))
			return errors.New("no")
		}, client.ErrUncertain, client.ErrUncertain, 1, 1},
		"commits by itself": {func(_ *oncedtest.Cluster, tx *sql.Tx) error {
			return client.NotStarted(tx.Commit())
		}, client.ErrUncertain, client.ErrUncertain, 1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			db, cluster, runs := openEmptyDatabase(t), oncedtest.New(t), 0
			for _, want := range []error{row.first, row.retry} {
				c := cluster.Client(client.WithSettleTimeout(time.Second))
				_, err := client.Tx(t.Context(), c, db, client.Call{Key: "order-0001"}, func(_ context.Context, tx *sql.Tx) (int, error) {
					must(tx.Exec("INSERT INTO orders (id) VALUES ('1')"))
					if runs++; runs > 1 {
						return 7, nil
					}
					return 7, row.end(cluster, tx)
				})
				if !errors.Is(err, want) {
					t.Fatalf("Tx = %v, want %v", err, want)
				}

				_ = c.Close()
				cluster.SetDown(false)
				cluster.Advance(time.Minute)
			}

			if rows := queryInt(db, "SELECT count(*) FROM orders"); runs != row.runs || rows != row.rows {
				t.Errorf("after the retry: %d runs and %d rows, want %d and %d", runs, rows, row.runs, row.rows)
			}
		})
	}
}

func TestTheMarkersValueIsReturnedWithoutAQuorum(t *testing.T) {
	openEmptyDatabase(t)
	cluster := oncedtest.New(t)
	db := openDatabaseWithIsolation("read committed", &beforeMarkerInsertHook{func() { cluster.SetDown(true) }})
	defer db.Close()
	for i := range 2 {
		c := cluster.Client(client.WithSettleTimeout(100 * time.Millisecond))
		out, err := client.Tx(t.Context(), c, db, client.Call{Key: "order-0001"}, func(context.Context, *sql.Tx) (int, error) { return 7 + i, nil })
		if !errors.Is(err, client.ErrUnrecorded) || out.Value != 7 || out.Replayed != (i > 0) {
			t.Errorf("attempt %d without a quorum: Tx = %+v, %v, want 7 with Replayed = %v, and ErrUnrecorded",
				i+1, out, err, i > 0)
		}
		_ = c.Close()
		cluster.SetDown(false)
		cluster.Advance(time.Minute)
	}
}

func TestUncertainTxReturnsTheValueThatItsProbeFinds(t *testing.T) {
	probe := &client.Probe{Ask: func(context.Context, *idem.Record) (client.Finding, error) {
		return client.Finding{Verdict: "committed", Response: []byte("7")}, nil
	}}
	out, err := client.Tx(t.Context(), oncedtest.New(t).Client(), openEmptyDatabase(t),
		client.Call{Key: "order-0001", Probe: probe},
		func(_ context.Context, tx *sql.Tx) (int, error) { return 0, tx.Commit() })
	if err != nil || out.Value != 7 {
		t.Errorf("Tx that a probe resolves = %+v, %v, want the probe's value 7", out, err)
	}
}

func TestMissingMarkerTableErrorSaysToCreateIt(t *testing.T) {
	db := openEmptyDatabase(t)
	must(db.Exec("DROP TABLE onced_effects"))
	_, err := recipes.PlaceOrder(t.Context(), oncedtest.New(t).Client(), db, "0001", 10)
	if !errors.Is(err, client.ErrNotStarted) || !strings.Contains(err.Error(), "create the table") {
		t.Errorf("Tx without onced_effects = %v, want ErrNotStarted that says to create the table", err)
	}
}
