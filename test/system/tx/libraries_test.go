package txtest

import (
	"context"
	"database/sql"
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"

	_ "github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/utils/tests"

	"github.com/onced/onced/client"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/oncedtest"
)

func assertDatabaseRefused[H any](t *testing.T, db client.Database[H], want string) {
	t.Helper()
	c, call := oncedtest.New(t).Client(), client.Call{Key: "order-0001"}
	_, err := client.TxIn(t.Context(), c, db, call, func(context.Context, H) (int, error) { return 0, nil })
	_, getErr := c.Get(t.Context(), client.GetRequest{Key: call.Key})
	if !errors.Is(err, client.ErrInvalid) || !strings.Contains(err.Error(), want) || !errors.Is(getErr, client.ErrNotFound) {
		t.Errorf("TxIn = %v, want ErrInvalid with %q; Get of its key = %v, want ErrNotFound", err, want, getErr)
	}
}

func TestUnusableDatabasesAreRefusedBeforeTheClaim(t *testing.T) {
	const inside = " adapter of Tx cannot use this database: it is inside a transaction"
	ctx, url := t.Context(), os.Getenv("ONCED_TEST_POSTGRES")
	assertDatabaseRefused(t, client.SQL(nil, nil), "database/sql")
	assertDatabaseRefused(t, client.SQL(must(sql.Open("mysql", "shop@tcp("+nodetest.Address(nodetest.FreePorts(t, 1))+")/shop")), nil), "needs PostgreSQL")
	assertDatabaseRefused(t, client.Pgx((*pgxpool.Pool)(nil), pgx.TxOptions{}), "pgx")
	assertDatabaseRefused(t, client.Gorm((*gorm.DB)(nil), nil), "GORM")
	assertDatabaseRefused(t, client.Gorm(must(gorm.Open(tests.DummyDialector{})), nil), "needs PostgreSQL")

	pool := must(pgxpool.New(ctx, url))
	defer pool.Close()
	conn := must(pool.Acquire(ctx))
	defer conn.Release()
	for _, db := range []client.Database[pgx.Tx]{client.Pgx(conn, pgx.TxOptions{}), client.Pgx(conn.Conn(), pgx.TxOptions{})} {
		must(0, db.Check())
		tx := must(conn.Begin(ctx))
		assertDatabaseRefused(t, db, "pgx"+inside)
		must(0, tx.Rollback(ctx))
	}
	for _, prepared := range []bool{false, true} {
		db := must(gorm.Open(postgres.Open(url), &gorm.Config{PrepareStmt: prepared}))
		must(0, client.Gorm(db, nil).Check())
		must(0, db.Transaction(func(tx *gorm.DB) error { assertDatabaseRefused(t, client.Gorm(tx, nil), "GORM"+inside); return nil }))
		must(db.DB()).Close()
	}
}

// These programs test what only one library has.
func TestPythonAndTypeScriptLibraryTestsPass(t *testing.T) {
	for name, script := range map[string]string{
		"python": "python testdata/test_libraries.py",
		"mcp":    "python testdata/test_mcp_tool.py",
		"typescript": `cp testdata/libraries.test.mts "$TXTEST_PROJECT" && cd "$TXTEST_PROJECT" &&
			tsc --strict --skipLibCheck --target es2022 --module node16 --types node libraries.test.mts && node libraries.test.mjs`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cmd := exec.CommandContext(t.Context(), "bash", "-c", script)
			cmd.Env = append(os.Environ(), "DATABASE_URL="+newRig(t, false).directURL)
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("the %s tests failed: %v\n%s", name, err, out)
			}
		})
	}
}
