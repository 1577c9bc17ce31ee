package txtest

import (
	"bufio"
	"database/sql"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/oncedtest"
)

// databaseAdapter is a library that Tx is tested with.
type databaseAdapter struct {
	name, language   string
	singleConnection bool   // the function uses one connection, so nothing can ask the marker once that is cut
	release          string // the commit of a released client; "" for today's
	shortTimeout     bool   // its calls, or the driver's queries, time out after 2 seconds
}

var adapters = []databaseAdapter{
	{name: "database/sql", language: "go"},
	{name: "pgx", language: "go"},
	{name: "gorm", language: "go"},
	{name: "psycopg", language: "python", singleConnection: true},
	{name: "psycopg-async", language: "python", singleConnection: true},
	{name: "asyncpg", language: "python", singleConnection: true},
	{name: "django", language: "python"},
	{name: "sqlalchemy+psycopg", language: "python"},
	{name: "sqlalchemy+psycopg2", language: "python"},
	{name: "sqlalchemy-async+asyncpg", language: "python"},
	{name: "sqlalchemy-async+psycopg", language: "python"},
	{name: "pg", language: "node"},
	{name: "drizzle", language: "node"},
	{name: "knex", language: "node"},
	{name: "prisma", language: "node"},
	{name: "prisma8", language: "node"},
	{name: "jdbc", language: "java"},
	{name: "spring-jdbc", language: "java"},
	{name: "jpa-boot4", language: "java"},
}

func init() {
	if isLongRun {
		adapters = append(adapters, databaseAdapter{name: "jpa-boot3", language: "java"})
	}
}

// springTestClassCommand returns the command that starts a class among the tests of onced-spring.
func springTestClassCommand(adapter, class string) []string {
	jars := projectDir + "/boot3"
	if strings.HasSuffix(adapter, "boot4") {
		jars = projectDir + "/boot4"
	}
	target := repositoryRoot + "/clients/java/onced-spring/target"
	path := target + "/test-classes:" + target + "/classes:" + string(must(os.ReadFile(jars)))
	return []string{"java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", path, "io.github.onced.txtest." + class}
}

func forEachAdapter(t *testing.T, adapters []databaseAdapter, test func(*testing.T, databaseAdapter)) {
	for _, a := range adapters {
		t.Run(strings.ReplaceAll(a.name, "/", "-"), func(t *testing.T) { t.Parallel(); test(t, a) })
	}
}

// waitTimeout includes the start of a JVM with Hibernate on a busy machine.
const waitTimeout = 10 * time.Minute

func waitUntil(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(waitTimeout); !holds(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func mustReceive[T any](t *testing.T, what string, from <-chan T) (v T) {
	t.Helper()
	select {
	case v, ok := <-from:
		if ok {
			return v
		}
	case <-time.After(waitTimeout):
	}
	t.Fatalf("timed out, or the worker ended, while waiting for %s", what)
	return v
}

func commandOutput(name string, args ...string) string {
	cmd := exec.Command(name, args...)
	cmd.Stderr = os.Stderr
	return strings.TrimSpace(string(must(cmd.Output())))
}

var (
	projectDir      = os.Getenv("TXTEST_PROJECT")
	repositoryRoot  = must(filepath.Abs("../../.."))
	databaseCounter atomic.Int32

	goWorker = sync.OnceValue(func() string {
		commandOutput("go", "build", "-o", projectDir+"/worker", "./worker")
		return projectDir + "/worker"
	})
	releasedGoWorkers = map[string]func() string{
		release010:    sync.OnceValue(func() string { return buildReleasedWorker(release010, "released") }),
		release020:    sync.OnceValue(func() string { return buildReleasedWorker(release020, "") }),
		newestRelease: sync.OnceValue(func() string { return buildReleasedWorker(newestRelease, "") }),
	}
	adminDB = sync.OnceValue(func() *sql.DB {
		db := must(sql.Open("pgx", os.Getenv("ONCED_TEST_POSTGRES")))
		must(db.Exec("DO $$ BEGIN CREATE ROLE tenant; EXCEPTION WHEN duplicate_object THEN END $$"))
		return db
	})
)

const release010, release020, newestRelease = "d58780a", "5d8e1df", "newest"

func releasedSourceDir(commit string) string {
	return commandOutput(repositoryRoot+"/scripts/install/released.sh", "--source", commit) + "/source"
}

func buildReleasedWorker(commit, tags string) string {
	program := projectDir + "/" + commit
	commandOutput("cp", "../go.mod", program+".mod")
	commandOutput("cp", "../go.sum", program+".sum")
	commandOutput("go", "mod", "edit", "-replace", "github.com/onced/onced="+releasedSourceDir(commit), program+".mod")
	commandOutput("go", "build", "-mod=mod", "-modfile", program+".mod", "-tags", tags, "-o", program, "./worker")
	return program
}

// txTestRig is a cluster in memory, and a database of its own behind a proxy that makes faults.
type txTestRig struct {
	cluster   *oncedtest.Cluster
	client    *client.Client
	endpoint  string
	db        *sql.DB
	directURL string // the URL of the database
	url       url.URL
	proxy     *postgresProxy
}

func newRig(t *testing.T, viaPgBouncer bool) *txTestRig {
	name := fmt.Sprintf("txtest_%d_%d", os.Getpid(), databaseCounter.Add(1))
	must(adminDB().Exec("CREATE DATABASE " + name))
	t.Cleanup(func() { must(adminDB().Exec("DROP DATABASE " + name + " WITH (FORCE)")) })
	return newRigInDatabase(t, os.Getenv("ONCED_TEST_POSTGRES"), name, viaPgBouncer)
}

// newRigInDatabase uses an empty database of a server.
func newRigInDatabase(t *testing.T, server, name string, viaPgBouncer bool) *txTestRig {
	r := &txTestRig{cluster: oncedtest.New(t), url: *must(url.Parse(server))}
	r.url.Path, r.url.RawQuery = name, "sslmode=disable"
	r.directURL = r.url.String()
	r.db, r.client = must(sql.Open("pgx", r.directURL)), r.cluster.Client()
	must(r.db.Exec(string(must(os.ReadFile("testdata/schema.sql")))))
	node := httptest.NewServer(r.cluster)
	t.Cleanup(func() {
		node.Close()
		r.db.Close()
	})
	if viaPgBouncer {
		r.url.Host, r.url.RawQuery = startPgBouncer(t, r.url), "sslmode=disable&application_name=bouncer"
	}
	r.endpoint, r.proxy = node.URL, startPostgresProxy(t, r.url.Host)
	r.url.Host = r.proxy.Addr().String()
	return r
}

// startPgBouncer starts PgBouncer in transaction mode, and returns its address.
func startPgBouncer(t *testing.T, server url.URL) string {
	free := must(net.Listen("tcp", "127.0.0.1:0"))
	address := free.Addr().(*net.TCPAddr)
	config := fmt.Sprintf(`[databases]
* = host=%s port=%s user=%s
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %d
unix_socket_dir =
auth_type = any
pool_mode = transaction
default_pool_size = 60
max_client_conn = 500
server_round_robin = 1
`, server.Hostname(), server.Port(), server.User.Username(), address.Port)
	if os.Getuid() == 0 {
		config += "user = nobody\n"
	}
	file := filepath.Join(t.TempDir(), "pgbouncer.ini")
	must(0, os.WriteFile(file, []byte(config), 0o600))

	cmd := exec.CommandContext(t.Context(), "pgbouncer", "--quiet", file)
	free.Close()
	must(0, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })

	// An open port is not enough: a process that another test is starting may still hold the listener.
	server.Host = address.String()
	db := must(sql.Open("pgx", server.String()))
	defer db.Close()
	waitUntil(t, "PgBouncer responds", func() bool { return db.PingContext(t.Context()) == nil })
	return address.String()
}

// receiptsInDatabase returns those in the rows of a key.
func (r *txTestRig) receiptsInDatabase(key string) (receipts []string) {
	rows := must(r.db.Query("SELECT receipt FROM orders WHERE key = $1", key))
	for rows.Next() {
		receipts = append(receipts, "")
		must(0, rows.Scan(&receipts[len(receipts)-1]))
	}
	return must(receipts, rows.Err())
}

func (r *txTestRig) keyStatus(t *testing.T, key string) string {
	return must(r.client.Get(t.Context(), client.GetRequest{Key: key})).Status
}

// countLockWaiters counts the transactions that wait for a marker.
func (r *txTestRig) countLockWaiters() int {
	return queryInt(r.db, "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'")
}

// expireLeases lets the leases of the workers end.
func (r *txTestRig) expireLeases() { r.cluster.Advance(6 * time.Minute) }

// workerRequest asks a worker to call Tx with a function of these steps that returns Receipt.
type workerRequest struct {
	Key, Receipt, Isolation string
	Steps                   []string
}

// workerResponse has "ok" as its Result, or the class of the error.
type workerResponse struct {
	Key, Result, Value, Error string
	Window                    bool
}

// workerProcess is a process that calls Tx, for many keys at once.
type workerProcess struct {
	cmd     *exec.Cmd
	in      io.Writer
	pending sync.Map // chan response, by key
}

func (r *txTestRig) startWorker(t *testing.T, a databaseAdapter) *workerProcess {
	source, database, program := repositoryRoot, r.url, []string{"node", "testdata/worker.mjs"}
	if a.release != "" {
		source = releasedSourceDir(a.release)
	}
	switch {
	case a.language == "python":
		program = []string{"python", "testdata/worker.py"}
	case a.language == "java":
		program = springTestClassCommand(a.name, "Worker")
	case a.language == "go" && a.release != "":
		program = []string{releasedGoWorkers[a.release]()}
	case a.language == "go":
		program = []string{goWorker()}
		if strings.Contains(database.RawQuery, "bouncer") {
			database.RawQuery += "&default_query_exec_mode=exec"
		}
	}

	w := &workerProcess{cmd: exec.Command(program[0], slices.Concat(program[1:], []string{a.name, r.endpoint, database.String()})...)}
	w.cmd.Env = append(os.Environ(), "ONCED_SOURCE="+source, "PYTHONPATH="+source+"/clients/python", "NODE_NO_WARNINGS=1")
	if a.shortTimeout {
		w.cmd.Env = append(w.cmd.Env, "TXTEST_IMPATIENT=1")
	}
	w.cmd.Stderr, w.in = t.Output(), must(w.cmd.StdinPipe())
	lines := bufio.NewScanner(must(w.cmd.StdoutPipe()))
	must(0, w.cmd.Start())
	t.Cleanup(w.kill)

	go func() {
		for lines.Scan() {
			var reported workerResponse
			must(0, json.Unmarshal(lines.Bytes(), &reported))
			if to, ok := w.pending.LoadAndDelete(reported.Key); ok {
				to.(chan workerResponse) <- reported
			}
		}
		w.pending.Range(func(_, to any) bool { close(to.(chan workerResponse)); return true })
	}()
	return w
}

func (w *workerProcess) send(r workerRequest) <-chan workerResponse {
	to := make(chan workerResponse, 1)
	w.pending.Store(r.Key, to)
	must(0, json.NewEncoder(w.in).Encode(r))
	return to
}

func (w *workerProcess) call(t *testing.T, r workerRequest) workerResponse {
	t.Helper()
	return mustReceive(t, "a response to "+r.Key, w.send(r))
}

func (w *workerProcess) kill() {
	_ = w.cmd.Process.Kill()
	_ = w.cmd.Wait()
}
