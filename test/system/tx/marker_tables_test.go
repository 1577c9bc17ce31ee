package txtest

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/client"
)

// copiedMarkerOutcome is the outcome of a marker's copy.
const copiedMarkerOutcome = `{"namespace": null, "copy": true}`

func redrivableCall(key string) client.Call {
	return client.Call{Key: key, Operation: "place", Request: key, RedriveFor: 24 * time.Hour}
}

// makeUncertain makes a key uncertain, as an attempt does that dies, and returns its effect id.
func (r *txTestRig) makeUncertain(t *testing.T, key string) (id string) {
	_, err := client.Do(t.Context(), r.client, redrivableCall(key), func(_ context.Context, a client.Attempt) (any, error) {
		id = a.EffectID
		return nil, errors.New("died")
	})
	if !errors.Is(err, client.ErrUncertain) {
		t.Fatalf("Do with work that returns a plain error = %v, want ErrUncertain", err)
	}
	r.expireLeases()
	return id
}

type sqlExecutor interface {
	Exec(string, ...any) (sql.Result, error)
}

// insertMarkerAsOldClient inserts a marker as the clients up to 0.2.0 do, and reports whether they would run the work.
func insertMarkerAsOldClient(db sqlExecutor, schema, id, outcome string) bool {
	inserted := must(db.Exec("INSERT INTO "+schema+".onced_effects (effect_id, outcome) VALUES ($1, NULLIF($2, '')) ON CONFLICT DO NOTHING", id, outcome))
	return must(inserted.RowsAffected()) == 1
}

// The marker of the first attempt goes to the tenant's table, and the worker's connections lead to another.
func (r *txTestRig) checkMarkersInOtherSchemas(t *testing.T, w *workerProcess) {
	const placed = `{"verdict":"committed","response":"first"}`
	for i, row := range []struct {
		name, outcome string
		end           func(*sql.Tx) error // nil: the first attempt has committed before the retry
		result, value string
	}{
		{"committed", placed, nil, "ok", "first"},
		{"failed", `{"namespace":"default","key":"k","verdict":"failed","errorCode":"declined"}`, nil, "Failed", ""},
		{"without an outcome", "", nil, "Uncertain", ""},
		{"only a copy is left", copiedMarkerOutcome, nil, "Uncertain", ""},
		{"about to commit", placed, (*sql.Tx).Commit, "ok", "first"},
		{"about to roll back", placed, (*sql.Tx).Rollback, "ok", "retry"},
	} {
		retry := workerRequest{Key: fmt.Sprint("order-70000", i), Receipt: "retry", Steps: []string{"insert"}}
		first := must(r.db.Begin())
		insertMarkerAsOldClient(first, "tenant", r.makeUncertain(t, retry.Key), row.outcome)
		if row.end == nil {
			must(0, first.Commit())
		}

		pending := w.send(retry)
		if row.end != nil {
			waitUntil(t, "the retry waits", func() bool { return len(pending) > 0 || r.countLockWaiters() == 1 })
			must(0, row.end(first))
		}

		got, rows := mustReceive(t, "the retry", pending), r.receiptsInDatabase(retry.Key)
		if got.Result != row.result || got.Value != row.value || len(rows) != strings.Count(row.value, "retry") {
			t.Errorf("a marker in another schema, %s: retry = %+v with the rows %q, want %s %q and %d rows",
				row.name, got, rows, row.result, row.value, strings.Count(row.value, "retry"))
		}
	}

	for result, steps := range map[string][]string{"ok": {"insert"}, "Failed": {"insert", "fail"}} {
		key := fmt.Sprint("order-71000", len(steps))
		id := r.makeUncertain(t, key)
		got := w.call(t, workerRequest{Key: key, Receipt: "retry", Steps: steps})
		if got.Result != result || insertMarkerAsOldClient(r.db, "tenant", id, "") {
			t.Errorf("redrive = %+v, want %s, and a marker that stops a paused first attempt in another schema",
				got, result)
		}
	}
}

// It replaces the table, so it comes last.
func (r *txTestRig) checkUnsafeTablesAreRefused(t *testing.T, w *workerProcess) {
	const columns = " onced_effects (effect_id text, outcome text, created_at timestamptz NOT NULL DEFAULT now(), "
	for i, row := range []struct{ table, remedy string }{
		{"CREATE TABLE" + columns + "id serial PRIMARY KEY)", "CREATE UNIQUE INDEX"},
		{"CREATE TABLE" + columns + "PRIMARY KEY (effect_id, created_at)) PARTITION BY RANGE (created_at); " +
			"CREATE TABLE rest PARTITION OF onced_effects DEFAULT", "partitioned"},
		{"CREATE UNLOGGED TABLE" + columns + "PRIMARY KEY (effect_id))", "SET LOGGED"},
		{"CREATE TABLE" + columns + "id serial PRIMARY KEY); CREATE UNIQUE INDEX ON onced_effects (effect_id)", ""},
		{"CREATE TABLE" + columns + "PRIMARY KEY (effect_id)) PARTITION BY HASH (effect_id); " +
			"CREATE TABLE rest PARTITION OF onced_effects FOR VALUES WITH (MODULUS 1, REMAINDER 0)", ""},
	} {
		must(r.db.Exec("DROP TABLE onced_effects; " + row.table))
		got := w.call(t, workerRequest{Key: fmt.Sprint("order-72000", i), Receipt: "first", Steps: []string{"insert"}})
		result, rows := "NotStarted", 0
		if row.remedy == "" {
			result, rows = "ok", 1
		}
		if got.Result != result || !strings.Contains(got.Error, row.remedy) || len(r.receiptsInDatabase(got.Key)) != rows {
			t.Errorf("after %s: Tx = %+v with the rows %q, want %s with the remedy %q and %d rows",
				row.table, got, r.receiptsInDatabase(got.Key), result, row.remedy, rows)
		}
	}
}

// The search is one statement, so what it does with roles is tested in one language.
func TestAllClientsUseTheSameMarkerSearchSQL(t *testing.T) {
	var first []string
	for _, file := range []string{
		"client/tx_statements.go", "clients/python/onced/_tx_statements.py", "clients/typescript/src/txstatements.ts",
		"clients/java/onced/src/main/java/io/github/onced/TxStatements.java",
	} {
		words := strings.Fields(regexp.MustCompile(`(?s)DO \$\$.*END \$\$`).FindString(string(must(os.ReadFile(repositoryRoot + "/" + file)))))
		if first == nil {
			first = words
		}
		if len(words) == 0 || !slices.Equal(words, first) {
			t.Errorf("the statement that searches for markers is missing in %s, or differs from Go's", file)
		}
	}
}

func TestRedriveSearchesAllWritableMarkerTables(t *testing.T) {
	r := newRig(t, false)
	login := r.url.Path + "_login"
	must(r.db.Exec("CREATE ROLE " + login + " LOGIN NOINHERIT IN ROLE tenant; GRANT ALL ON onced_effects, orders, orders_id_seq TO " + login))
	t.Cleanup(func() { must(r.db.Exec("DROP OWNED BY " + login + "; DROP ROLE " + login)) })
	address := must(url.Parse(r.directURL))
	address.User = url.User(login)
	db := must(sql.Open("pgx", address.String()))
	defer db.Close()

	const odd = `"Bob's; ""shop"""`
	for i, row := range []struct {
		name, setUp string
		marked      string // the schema in which the first attempt has committed
		want        string // the value, or a part of the error
	}{
		{"a table that only another login can write", "", "", login},
		{"a table of a role that the login must set", "GRANT ALL ON tenant.onced_effects TO tenant", "tenant", "first"},
		{"the work keeps the login's own role", "", "", login},
		{"a name that needs quotes", "ALTER SCHEMA tenant RENAME TO " + odd, odd, "first"},
		{
			"a view of another schema's table",
			"DROP TABLE onced_effects; CREATE VIEW onced_effects AS TABLE " + odd + ".onced_effects; " +
				"GRANT ALL ON onced_effects TO " + login,
			"", login,
		},
		{
			"a table without a key",
			"CREATE SCHEMA old; CREATE TABLE old.onced_effects (LIKE onced_effects); " +
				"GRANT ALL ON SCHEMA old TO tenant; GRANT ALL ON old.onced_effects TO tenant",
			"", "old.onced_effects may have the marker",
		},
	} {
		key := fmt.Sprint("order-00000", i)
		must(r.db.Exec(row.setUp + ";"))
		id := r.makeUncertain(t, key)
		if row.marked != "" {
			insertMarkerAsOldClient(r.db, row.marked, id, `{"verdict":"committed","response":"first"}`)
		}
		out, err := client.Tx(t.Context(), r.client, db, redrivableCall(key), func(_ context.Context, tx *sql.Tx) (user string, err error) {
			err = tx.QueryRow("SELECT current_user").Scan(&user)
			return user, err
		})
		if out.Value != row.want && (!errors.Is(err, client.ErrUncertain) || !strings.Contains(err.Error(), row.want)) {
			t.Errorf("%s: redrive = %q, %v, want %q as the value or in an ErrUncertain",
				row.name, out.Value, err, row.want)
		}
	}
}

// Each would hold its own table's marker and wait for the other's, if they did not queue.
func TestRedrivesInTwoSchemasRunOnce(t *testing.T) {
	r := newRig(t, false)
	tenant := must(sql.Open("pgx", r.directURL+"&search_path=tenant,public"))
	defer tenant.Close()
	const key = "order-000001"
	r.makeUncertain(t, key)
	gate := must(r.db.Begin())
	must(gate.Exec("LOCK onced_effects, tenant.onced_effects"))
	errs := make(chan error, 2)
	for i, db := range []*sql.DB{r.db, tenant} {
		call := redrivableCall(key)
		call.Lease = 5 * time.Minute
		r.expireLeases()
		go func() {
			_, err := client.Tx(t.Context(), r.client, db, call, func(_ context.Context, tx *sql.Tx) (any, error) {
				_, err := tx.Exec("INSERT INTO orders (key, receipt) VALUES ($1, '')", key)
				return nil, err
			})
			errs <- err
		}()
		waitUntil(t, "the redrive waits", func() bool { return r.countLockWaiters() == i+1 })
	}
	must(0, gate.Commit())
	err := errors.Join(mustReceive(t, "a redrive", errs), mustReceive(t, "a redrive", errs))
	if strings.Contains(fmt.Sprint(err), "deadlock") || r.keyStatus(t, key) != "committed" || len(r.receiptsInDatabase(key)) != 1 {
		t.Errorf("after two redrives: status = %s, rows = %q, errors = %v, want committed, one row and no deadlock",
			r.keyStatus(t, key), r.receiptsInDatabase(key), err)
	}
}
