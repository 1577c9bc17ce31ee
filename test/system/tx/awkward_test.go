package txtest

import (
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// txFunctionCase is a function for Tx. The workers know these steps:
//
//	insert, unflushed   add the key's row as the library does; the second leaves it in memory if it can
//	sql:S, swallow:S    run a statement; the second ignores its error
//	stray:S             start a statement, and do not wait for it
//	branches            start branches that add rows at once, and again after Tx has returned
//	nested              add the row in the library's own transaction
//	nested-throw        the same, but that transaction fails, and the error is caught
//	commit, rollback    end the transaction as the library does
//	autocommit, close   in Java: call setAutoCommit(true) or close on the connection
//	throw, fail         end with an ordinary error; with Failed
//
// KEY in a statement stands for the key.
type txFunctionCase struct {
	name   string
	steps  []string
	result string
	rows   int
}

const insertOrderPrefix = "INSERT INTO public.orders (key, receipt, basket) VALUES ('KEY', "

var awkwardFunctions = []txFunctionCase{
	{"plain", []string{"insert"}, "ok", 1},
	{"error", []string{"insert", "throw"}, "NotStarted", 0},
	{"failure", []string{"insert", "fail"}, "Failed", 0},
	{"failure after a failed statement", []string{"insert", "swallow:SELECT 1/0", "fail"}, "Failed", 0},
	{"ignored error", []string{"insert", "swallow:SELECT 1/0"}, "NotStarted", 0},
	{"a branch throws", []string{"branches", "throw"}, "NotStarted", 0},
	{"a branch fails", []string{"branches", "fail"}, "Failed", 0},
	{"query not awaited", []string{"stray:" + insertOrderPrefix + "'first', NULL)"}, "ok", 1},
	{"failing query not awaited", []string{"insert", "stray:SELECT 1/0"}, "NotStarted", 0},
	{"not flushed", []string{"unflushed"}, "ok", 1},
	{"not flushed, then a failure", []string{"unflushed", "fail"}, "Failed", 0},
	{"nested", []string{"nested"}, "ok", 1},
	{"nested, then an error", []string{"nested", "throw"}, "NotStarted", 0},
	{"nested rolls back", []string{"insert", "nested-throw"}, "ok", 1},
	{"deferred constraint", []string{"sql:" + insertOrderPrefix + "'first', -1)"}, "NotStarted", 0},
	{"tenant", []string{"sql:SET LOCAL ROLE tenant", "sql:SET LOCAL search_path = tenant", "sql:" + insertOrderPrefix + "'of a tenant', NULL)"}, "ok", 1},
	{"tenant fails", []string{"insert", "sql:SET LOCAL ROLE tenant", "sql:SET LOCAL search_path = tenant", "fail"}, "Failed", 0},
	{"writes after its own rollback", []string{"sql:/**/ ROLLBACK", "sql:" + insertOrderPrefix + "'first', NULL)", "sql:/**/ COMMIT"}, "Uncertain", 1},
	{
		"writes after its own rollback and throws",
		[]string{"sql:/**/ ROLLBACK", "sql:" + insertOrderPrefix + "'first', NULL)", "sql:/**/ COMMIT", "throw"},
		"Uncertain", 1,
	},
	{"rolls back with SQL", []string{"insert", "sql:/**/ ROLLBACK"}, "Uncertain", 0},
	{"commits and fails", []string{"insert", "sql:/**/ COMMIT", "fail"}, "Uncertain", 1},
}

func TestAwkwardTxFunctionsNeverWriteTwice(t *testing.T) {
	forEachAdapter(t, adapters, func(t *testing.T, a databaseAdapter) { checkTxEdgeCases(t, a, newRig(t, false)) })
}

// transactionEndingCases returns functions that end the transaction through their library.
// None of those calls succeeds.
func transactionEndingCases(a databaseAdapter) []txFunctionCase {
	spring := a.language == "java" && a.name != "jdbc"
	// A COMMIT is refused where the library lets us see it.
	commits := txFunctionCase{"commits", []string{"insert", "commit"}, "NotStarted", 0}
	if a.language == "go" || a.name == "asyncpg" || a.name == "prisma" || spring {
		commits.result, commits.rows = "Uncertain", 1
	}
	// A ROLLBACK is refused too, or the library refuses what follows it.
	rollsBack := txFunctionCase{"rolls back", []string{"insert", "rollback"}, "NotStarted", 0}
	goesOn := txFunctionCase{"rolls back and goes on", []string{"insert", "rollback", "insert"}, "NotStarted", 0}
	if a.name == "asyncpg" || a.name == "prisma" || spring {
		rollsBack.result, goesOn.result = "Uncertain", "Uncertain"
		if !spring {
			goesOn.rows = 1
		}
	}
	all := []txFunctionCase{commits, rollsBack, goesOn}
	if a.language == "java" {
		closes := txFunctionCase{"closes", []string{"insert", "close"}, "ok", 1}
		if spring {
			closes.result, closes.rows = "NotStarted", 0
		}
		all = append(all, closes, txFunctionCase{"turns on autocommit", []string{"insert", "autocommit"}, commits.result, commits.rows})
	}
	return all
}

func checkTxEdgeCases(t *testing.T, a databaseAdapter, r *txTestRig) {
	w := r.startWorker(t, a)
	for i, f := range slices.Concat(awkwardFunctions, transactionEndingCases(a)) {
		key := fmt.Sprintf("order-9%05d", i)
		steps := strings.Split(strings.ReplaceAll(strings.Join(f.steps, "\n"), "KEY", key), "\n")
		r.assertCallAndRetry(t, w, f, w.call(t, workerRequest{Key: key, Receipt: "first", Steps: steps}))
	}
	r.assertCallAndRetry(t, w, txFunctionCase{name: "serialization failure", result: "NotStarted"}, r.provokeWriteSkew(t, w, "order-800000"))
	r.assertCallAndRetry(t, w, txFunctionCase{name: "waits for a serializable attempt", result: "Unrecorded", rows: 1},
		r.commitWhileRetryWaits(t, w, r.startWorker(t, a), "order-800001"))
	if n := queryInt(r.db, "SELECT count(*) FROM tenant.onced_effects WHERE outcome IS DISTINCT FROM $1", copiedMarkerOutcome); n != 0 {
		t.Errorf("the tenant's table has %d markers that are not copies, want 0", n)
	}
	r.checkMarkersInOtherSchemas(t, w)
	r.checkUnsafeTablesAreRefused(t, w)
}

// assertCallAndRetry checks the first call, and then a retry whose function is plain.
func (r *txTestRig) assertCallAndRetry(t *testing.T, w *workerProcess, f txFunctionCase, first workerResponse) {
	t.Helper()
	if rows := r.receiptsInDatabase(first.Key); first.Result != f.result || len(rows) != f.rows || first.Window {
		t.Errorf("%s: first Tx = %+v with the rows %q, want %s, %d rows and no redrive window",
			f.name, first, rows, f.result, f.rows)
	}
	want, value, rows := f.result, "", f.rows
	switch f.result {
	case "ok", "Unrecorded":
		want, value = "ok", "first"
	case "NotStarted":
		want, value, rows = "ok", "retry", 1
	case "Uncertain":
		r.expireLeases()
	}
	retry := w.call(t, workerRequest{Key: first.Key, Receipt: "retry", Steps: []string{"insert"}})
	if got := r.receiptsInDatabase(first.Key); retry.Result != want || retry.Value != value || len(got) != rows || retry.Window {
		t.Errorf("%s: the retry is %+v with the rows %q, want %s %q and %d rows", f.name, retry, got, want, value, rows)
	}
}

// provokeWriteSkew has PostgreSQL refuse the COMMIT of a serializable transaction.
func (r *txTestRig) provokeWriteSkew(t *testing.T, w *workerProcess, key string) workerResponse {
	const read = "SELECT count(*) FROM orders"
	trap := r.proxy.holdNextCommit(key)
	pending := w.send(workerRequest{Key: key, Receipt: "first", Isolation: "serializable", Steps: []string{"sql:" + read, "insert"}})
	held := awaitHeldCommit(t, key, trap, pending)
	other := must(r.db.BeginTx(t.Context(), &sql.TxOptions{Isolation: sql.LevelSerializable}))
	must(other.Exec(read + "; INSERT INTO orders (key) VALUES ('another')"))
	must(0, other.Commit())
	held.forward()
	return mustReceive(t, "the response", pending)
}

// commitWhileRetryWaits lets a serializable retry wait at the marker of an attempt that then commits.
func (r *txTestRig) commitWhileRetryWaits(t *testing.T, w, second *workerProcess, key string) workerResponse {
	// A JVM may take longer to start than the first transaction may stay open.
	second.call(t, workerRequest{Key: "order-899999", Receipt: "ready", Steps: []string{"insert"}})
	trap := r.proxy.holdNextCommit(key)
	pending := w.send(workerRequest{Key: key, Receipt: "first", Steps: []string{"insert"}})
	held := awaitHeldCommit(t, key, trap, pending)
	r.expireLeases()
	retry := second.send(workerRequest{Key: key, Receipt: "retry", Isolation: "serializable", Steps: []string{"insert"}})
	waitUntil(t, "the retry waits", func() bool { return r.countLockWaiters() == 1 })
	held.forward()
	if got := mustReceive(t, "the retry", retry); got.Value != "first" {
		t.Errorf("a retry that waited at the marker got %+v, want the value of the first attempt", got)
	}
	return mustReceive(t, "the response", pending)
}
