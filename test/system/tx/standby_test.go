package txtest

import (
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

// The standby is cut off, so each COMMIT waits until it is cancelled, terminated or timed
// out. Its row is then visible on the primary alone, where the retries find its marker. No
// caller may get a receipt for it, because the promotion loses it.
func TestStandbyFailoverLosesNoAcknowledgedCommit(t *testing.T) {
	pair := startPrimaryWithStandby(t)
	var workers []*workerWithDatabase
	for i, a := range adaptersForStandbyTest() {
		name := fmt.Sprint("shop", i)
		must(pair.admin.Exec("CREATE DATABASE " + name))
		r := newRigInDatabase(t, pair.url, name, false)
		r.db.SetMaxIdleConns(0) // they would not survive the failover
		workers = append(workers, &workerWithDatabase{r, a, r.startWorker(t, a)})
	}
	const before = "order-000000"
	runSubtestPerWorkerInParallel(t, "before", workers, func(w *workerWithDatabase, t *testing.T) {
		w.placeOrderAndAssertOneRow(t, before, "first")
	})
	pair.crashStandby(t)
	runSubtestPerWorkerInParallel(t, "cut off", workers, (*workerWithDatabase).assertNoSuccessWithoutStandby)
	pair.crashPrimaryAndPromoteStandby(t)
	runSubtestPerWorkerInParallel(t, "promoted", workers, func(w *workerWithDatabase, t *testing.T) {
		w.placeOrderAndAssertOneRow(t, before, "first")
		for _, call := range w.callsToMakeWithoutStandby() {
			w.placeOrderAndAssertOneRow(t, call.Key, "after the failover")
		}
	})
}

// The short run leaves out the adapters that see a COMMIT as another does.
func adaptersForStandbyTest() (all []databaseAdapter) {
	for _, a := range adapters {
		onlyLong := []string{"psycopg-async", "sqlalchemy+psycopg", "sqlalchemy-async+psycopg", "drizzle", "knex", "spring-jdbc"}
		if isLongRun || !slices.Contains(onlyLong, a.name) {
			all = append(all, a)
		}
		if slices.Contains([]string{"pgx", "psycopg-async", "prisma", "jdbc"}, a.name) {
			a.shortTimeout = true
			all = append(all, a)
		}
	}
	return all
}

// workerWithDatabase is a worker with a database of its own.
type workerWithDatabase struct {
	*txTestRig
	adapter databaseAdapter
	worker  *workerProcess
}

func runSubtestPerWorkerInParallel(t *testing.T, phase string, workers []*workerWithDatabase, test func(*workerWithDatabase, *testing.T)) {
	var all sync.WaitGroup
	for _, w := range workers {
		name := phase + " " + strings.ReplaceAll(w.adapter.name, "/", "-")
		if w.adapter.shortTimeout {
			name += " impatient"
		}
		all.Go(func() { t.Run(name, func(t *testing.T) { test(w, t) }) })
	}
	all.Wait()
}

// callWithoutStandby is made while the standby is away.
type callWithoutStandby struct {
	workerRequest
	end string // the function that ends its waits; "" if the caller times out
}

func (w *workerWithDatabase) callsToMakeWithoutStandby() []callWithoutStandby {
	order := workerRequest{Key: "order-000001", Receipt: "lost", Steps: []string{"insert"}}
	if w.adapter.shortTimeout {
		return []callWithoutStandby{{order, ""}}
	}
	quiet := []string{"insert", "sql:SET LOCAL client_min_messages = error"}
	return []callWithoutStandby{
		{order, "pg_terminate_backend"},
		{workerRequest{Key: "order-000002", Receipt: "lost", Steps: quiet}, "pg_cancel_backend"},
		{workerRequest{Key: "order-000003", Steps: []string{"insert", "fail"}}, "pg_cancel_backend"},
	}
}

// endStandbyWaits ends the waits for the standby with a function of PostgreSQL, and counts them.
func (w *workerWithDatabase) endStandbyWaits(with string) int {
	return queryInt(w.db, "SELECT count("+with+"(pid)) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'SyncRep'")
}

func (w *workerWithDatabase) assertNoSuccessWithoutStandby(t *testing.T) {
	w.db.SetMaxIdleConns(1)
	defer w.db.SetMaxIdleConns(0)
	for _, call := range w.callsToMakeWithoutStandby() {
		for attempt := 1; attempt <= 2; attempt++ {
			pending := w.worker.send(call.workerRequest)
			for deadline := time.Now().Add(waitTimeout); call.end != "" && len(pending) == 0 && time.Now().Before(deadline); {
				w.endStandbyWaits(call.end)
				time.Sleep(20 * time.Millisecond)
			}
			got := mustReceive(t, "the response", pending)
			if got.Result == "ok" || call.end != "" && (got.Result != "Uncertain" || !got.Window) {
				t.Errorf("attempt %d without the standby, wait ended by %q: Tx = %+v, "+
					"want an error, which is Uncertain with a redrive window if the wait was ended",
					attempt, call.end, got)
			}
			waitUntil(t, "no COMMIT waits", func() bool { return w.endStandbyWaits("pg_terminate_backend") == 0 })
			w.expireLeases()
		}
		if rows := w.receiptsInDatabase(call.Key); call.end != "" && call.Receipt != "" && len(rows) != 1 {
			t.Errorf("the primary has the rows %q for %s, want exactly one", rows, call.Key)
		}
	}
}

// placeOrderAndAssertOneRow retries until the key has an outcome, which must be the receipt in its only row.
func (w *workerWithDatabase) placeOrderAndAssertOneRow(t *testing.T, key, receipt string) {
	var got workerResponse
	for range 100 { // pools still have connections to the old primary
		got = w.worker.call(t, workerRequest{Key: key, Receipt: receipt, Steps: []string{"insert"}})
		if got.Result == "ok" {
			break
		}
		w.expireLeases()
	}
	rows, status := w.receiptsInDatabase(key), w.keyStatus(t, key)
	if got.Value != receipt || status != "committed" || !slices.Equal(rows, []string{receipt}) {
		t.Errorf("Tx = %+v, status = %s, rows = %q, want committed with %q as the value and the only row",
			got, status, rows, receipt)
	}
}

// primaryWithStandby is a primary with a synchronous standby.
type primaryWithStandby struct {
	programs, dir, url string
	port               int // of the primary. The standby has the next one until it is promoted
	admin              *sql.DB
	primary, standby   *exec.Cmd
}

const nobodyUID = 65534 // PostgreSQL refuses to run as root

func startPrimaryWithStandby(t *testing.T) *primaryWithStandby {
	initdb := must(filepath.EvalSymlinks(commandOutput(repositoryRoot+"/scripts/install/postgres.sh", "--programs") + "/initdb"))
	p := &primaryWithStandby{programs: filepath.Dir(initdb), dir: must(os.MkdirTemp("", "standby")), port: nodetest.FreePorts(t, 2)}
	t.Cleanup(func() { must(0, os.RemoveAll(p.dir)) })
	if os.Getuid() == 0 {
		must(0, os.Chown(p.dir, nobodyUID, nobodyUID))
	}
	p.url = "postgresql://onced@" + nodetest.Address(p.port) + "/postgres"
	p.admin = must(sql.Open("pgx", p.url))
	p.admin.SetMaxIdleConns(0)
	t.Cleanup(func() { p.admin.Close() })

	p.run(t, "initdb", "-D", "primary", "-U", "onced", "-A", "trust", "-E", "UTF8", "--no-locale", "--no-sync")
	p.primary = p.startServer(t, "primary", p.port, "-c", "synchronous_standby_names=*")
	waitUntil(t, "the primary is ready", func() bool { return p.admin.Ping() == nil })
	p.run(t, "pg_basebackup", "-D", "standby", "-d", p.url, "-R", "-c", "fast", "--no-sync")
	p.standby = p.startServer(t, "standby", p.port+1)
	waitUntil(t, "the standby is synchronous", func() bool {
		return queryInt(p.admin, "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync'") == 1
	})
	must(p.admin.Exec("CREATE ROLE tenant"))
	return p
}

func (p *primaryWithStandby) command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(p.programs+"/"+program, args...)
	cmd.Dir = p.dir
	if os.Getuid() == 0 {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobodyUID, Gid: nobodyUID}}
	}
	return cmd
}

func (p *primaryWithStandby) run(t *testing.T, program string, args ...string) {
	if out, err := p.command(program, args...).CombinedOutput(); err != nil {
		t.Fatalf("running %s: %v\n%s", program, err, out)
	}
}

func (p *primaryWithStandby) startServer(t *testing.T, data string, port int, more ...string) *exec.Cmd {
	usual := []string{"-D", data, "-h", "127.0.0.1", "-p", fmt.Sprint(port), "-k", "", "-N", "200", "-F", "-c", "wal_keep_size=1GB"}
	server := p.command("postgres", append(usual, more...)...)
	must(0, server.Start())
	t.Cleanup(func() { crashPostgres(server) })
	return server
}

// crashPostgres ends a server and its backends without a checkpoint.
func crashPostgres(server *exec.Cmd) {
	_ = server.Process.Signal(syscall.SIGQUIT) // it may have ended already
	_ = server.Wait()
}

func (p *primaryWithStandby) crashStandby(t *testing.T) {
	crashPostgres(p.standby)
	waitUntil(t, "the primary has no standby", func() bool { return queryInt(p.admin, "SELECT count(*) FROM pg_stat_replication") == 0 })
}

// crashPrimaryAndPromoteStandby gives the standby the address of the primary.
func (p *primaryWithStandby) crashPrimaryAndPromoteStandby(t *testing.T) {
	crashPostgres(p.primary)
	p.standby = p.startServer(t, "standby", p.port, "-c", "primary_conninfo=")
	waitUntil(t, "the standby is ready", func() bool { return p.admin.Ping() == nil })
	if queryInt(p.admin, "SELECT pg_promote(true, 600)::int") != 1 {
		t.Fatal("the standby was not promoted")
	}
}
