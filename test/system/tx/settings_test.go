package txtest

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"

	"github.com/onced/onced/client"
	"github.com/onced/onced/oncedtest"
)

// A deferred trigger shows the settings of COMMIT, and warns as a cancelled wait does.
func TestTxForcesSynchronousCommitAndSurvivesOneWarning(t *testing.T) {
	r := newRig(t, false)
	must(r.db.Exec(`CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
		UPDATE orders SET receipt = current_setting('synchronous_commit'); RAISE WARNING 'noted'; RETURN NULL; END $$;
		CREATE CONSTRAINT TRIGGER note AFTER INSERT ON orders INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION note()`))
	out, err := client.Tx(t.Context(), r.client, r.db, redrivableCall("order-000001"), func(_ context.Context, tx *sql.Tx) (int, error) {
		_, err := tx.Exec("SET LOCAL synchronous_commit = off; INSERT INTO orders (key) VALUES ('order-000001')")
		return 7, err
	})
	if rows := strings.Join(r.receiptsInDatabase("order-000001"), " "); err != nil || out.Value != 7 || out.Replayed || rows != "local" {
		t.Errorf("Tx = %+v, %v with synchronous_commit = %q at COMMIT, want 7, not replayed, with local",
			out, err, rows)
	}
}

func TestCommitWarningLeavesAPreparedGormTxUncertain(t *testing.T) {
	r := newRig(t, false)
	db := must(gorm.Open(postgres.Open(r.directURL), &gorm.Config{PrepareStmt: true}))
	defer must(db.DB()).Close()
	place := func(key string) error {
		_, err := client.TxIn(t.Context(), r.client, client.Gorm(db, nil), redrivableCall(key), func(_ context.Context, tx *gorm.DB) (any, error) {
			return nil, tx.Exec("INSERT INTO orders (key, receipt) VALUES (?, '')", key).Error
		})
		return err
	}
	must(0, place("order-000001"))
	must(r.db.Exec(`CREATE FUNCTION warn() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE WARNING 'at each COMMIT'; RETURN NULL; END $$;
		CREATE CONSTRAINT TRIGGER warn AFTER UPDATE ON onced_effects INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION warn()`))
	if err := place("order-000002"); !errors.Is(err, client.ErrUncertain) || len(r.receiptsInDatabase("order-000002")) != 1 {
		t.Errorf("TxIn with a warning at each COMMIT = %v with the rows %q, want ErrUncertain and one row",
			err, r.receiptsInDatabase("order-000002"))
	}
}

func TestDoInsideTxIsRefusedUnlessItsEffectIsOutsideTheDatabase(t *testing.T) {
	db, c := openEmptyDatabase(t), oncedtest.New(t).Client()
	var ran []string
	do := func(ctx context.Context, key string, opts ...client.DoOption) (int, error) {
		out, err := client.Do(ctx, c, client.Call{Key: key}, func(context.Context, client.Attempt) (int, error) {
			ran = append(ran, key)
			return 1, nil
		}, opts...)
		return out.Value, err
	}
	order := client.Call{Key: "order-0001"}

	_, err := client.Tx(t.Context(), c, db, order, func(ctx context.Context, _ *sql.Tx) (int, error) { return do(ctx, "credit-0001") })
	if _, released := err.(*client.NotStartedError); !released || !strings.Contains(err.Error(), "OutsideDatabase") {
		t.Errorf("Tx around Do: error %v, want a released key and the name of the option", err)
	}
	if _, err := c.Get(t.Context(), client.GetRequest{Key: "credit-0001"}); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("reading the key of the refused Do: error %v, want no record", err)
	}

	var kept context.Context
	must(client.Tx(t.Context(), c, db, order, func(ctx context.Context, _ *sql.Tx) (int, error) {
		must(client.Tx(ctx, c, db, client.Call{Key: "order-0002"}, func(ctx context.Context, _ *sql.Tx) (int, error) {
			kept = context.WithoutCancel(ctx)
			return 1, nil
		}))
		if _, err := do(kept, "credit-0002"); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("Do after the inner Tx, and inside the outer one: error %v, want a refusal", err)
		}
		return do(ctx, "charge-0001", client.OutsideDatabase())
	}))
	must(do(kept, "mail-0001"))
	if got := strings.Join(ran, " "); got != "charge-0001 mail-0001" {
		t.Errorf("Do ran %q, want only the charge, and the mail after the transaction", got)
	}
}

// wrappedConnector hides its driver, as a connector for tracing does.
type wrappedConnector struct{ driver.Connector }

func (w wrappedConnector) Driver() driver.Driver          { return w }
func (wrappedConnector) Open(string) (driver.Conn, error) { return nil, errors.ErrUnsupported }

func TestTxDetectsMariaDBBehindAWrappedDriver(t *testing.T) {
	must(openEmptyDatabase(t).Exec("CREATE FUNCTION version() RETURNS text LANGUAGE sql AS $$ SELECT '10.11.6-MariaDB' $$"))
	open := func(path string) *sql.DB {
		config := must(pgx.ParseConfig(os.Getenv("ONCED_TEST_POSTGRES")))
		config.RuntimeParams["search_path"] = path
		db := sql.OpenDB(wrappedConnector{stdlib.GetConnector(*config)})
		t.Cleanup(func() { db.Close() })
		return db
	}
	// A server that is slow to respond passes, so this asks until it has responded.
	other := client.SQL(open("gotx, pg_catalog"), nil)
	waitUntil(t, "TxIn refuses the database as MariaDB", func() bool {
		_, err := client.TxIn(t.Context(), oncedtest.New(t).Client(), other, redrivableCall("order-0001"),
			func(context.Context, *sql.Tx) (int, error) { return 0, nil })
		return errors.Is(err, client.ErrInvalid) && strings.Contains(err.Error(), "MariaDB")
	})
	must(client.Tx(t.Context(), oncedtest.New(t).Client(), open("gotx"), redrivableCall("order-0001"),
		func(context.Context, *sql.Tx) (int, error) { return 0, nil }))
}
