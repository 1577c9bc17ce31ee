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
func TestASynchronousStandbyIsCutOffAndPromoted(t *testing.T) {
	pair := startPair(t)
	var shops []*shop
	for i, a := range standbyAdapters() {
		name := fmt.Sprint("shop", i)
		must(pair.admin.Exec("CREATE DATABASE " + name))
		r := newRigIn(t, pair.url, name, false)
		r.db.SetMaxIdleConns(0) // they would not survive the failover
		shops = append(shops, &shop{r, a, r.start(t, a)})
	}
	const before = "order-000000"
	together(t, "before", shops, func(s *shop, t *testing.T) { s.placeOnce(t, before, "first") })
	pair.cutOff(t)
	together(t, "cut off", shops, (*shop).getsNoOutcome)
	pair.promote(t)
	together(t, "promoted", shops, func(s *shop, t *testing.T) {
		s.placeOnce(t, before, "first")
		for _, call := range s.doomedCalls() {
			s.placeOnce(t, call.Key, "after the failover")
		}
	})
}

// The short run leaves out the adapters that see a COMMIT as another does.
func standbyAdapters() (all []adapter) {
	for _, a := range adapters {
		if long || !slices.Contains([]string{"psycopg-async", "sqlalchemy+psycopg", "sqlalchemy-async+psycopg", "drizzle", "knex", "spring-jdbc"}, a.name) {
			all = append(all, a)
		}
		if slices.Contains([]string{"pgx", "psycopg-async", "prisma", "jdbc"}, a.name) {
			a.impatient = true
			all = append(all, a)
		}
	}
	return all
}

// shop is a worker with a database of its own.
type shop struct {
	*rig
	adapter adapter
	worker  *worker
}

func together(t *testing.T, phase string, shops []*shop, test func(*shop, *testing.T)) {
	var all sync.WaitGroup
	for _, s := range shops {
		name := phase + " " + strings.ReplaceAll(s.adapter.name, "/", "-")
		if s.adapter.impatient {
			name += " impatient"
		}
		all.Go(func() { t.Run(name, func(t *testing.T) { test(s, t) }) })
	}
	all.Wait()
}

// doomedCall is made while the standby is away.
type doomedCall struct {
	request
	end string // the function that ends its waits; "" if the caller times out
}

func (s *shop) doomedCalls() []doomedCall {
	order := request{Key: "order-000001", Receipt: "lost", Steps: []string{"insert"}}
	if s.adapter.impatient {
		return []doomedCall{{order, ""}}
	}
	quiet := []string{"insert", "sql:SET LOCAL client_min_messages = error"}
	return []doomedCall{
		{order, "pg_terminate_backend"},
		{request{Key: "order-000002", Receipt: "lost", Steps: quiet}, "pg_cancel_backend"},
		{request{Key: "order-000003", Steps: []string{"insert", "fail"}}, "pg_cancel_backend"},
	}
}

// endWaits ends the waits for the standby with a function of PostgreSQL, and counts them.
func (s *shop) endWaits(with string) int {
	return number(s.db, "SELECT count("+with+"(pid)) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'SyncRep'")
}

func (s *shop) getsNoOutcome(t *testing.T) {
	s.db.SetMaxIdleConns(1)
	defer s.db.SetMaxIdleConns(0)
	for _, call := range s.doomedCalls() {
		for attempt := 1; attempt <= 2; attempt++ {
			told := s.worker.send(call.request)
			for deadline := time.Now().Add(patience); call.end != "" && len(told) == 0 && time.Now().Before(deadline); {
				s.endWaits(call.end)
				time.Sleep(20 * time.Millisecond)
			}
			got := receive(t, "the response", told)
			if got.Result == "ok" || call.end != "" && (got.Result != "Uncertain" || !got.Window) {
				t.Errorf("attempt %d without the standby, wait ended by %q: Tx = %+v, "+
					"want an error, which is Uncertain with a redrive window if the wait was ended",
					attempt, call.end, got)
			}
			eventually(t, "no COMMIT waits", func() bool { return s.endWaits("pg_terminate_backend") == 0 })
			s.outliveLeases()
		}
		if rows := s.receipts(call.Key); call.end != "" && call.Receipt != "" && len(rows) != 1 {
			t.Errorf("the primary has the rows %q for %s, want exactly one", rows, call.Key)
		}
	}
}

// placeOnce retries until the key has an outcome, which must be the receipt in its only row.
func (s *shop) placeOnce(t *testing.T, key, receipt string) {
	var got response
	for range 100 { // pools still have connections to the old primary
		got = s.worker.call(t, request{Key: key, Receipt: receipt, Steps: []string{"insert"}})
		if got.Result == "ok" {
			break
		}
		s.outliveLeases()
	}
	rows, status := s.receipts(key), s.status(t, key)
	if got.Value != receipt || status != "committed" || !slices.Equal(rows, []string{receipt}) {
		t.Errorf("Tx = %+v, status = %s, rows = %q, want committed with %q as the value and the only row",
			got, status, rows, receipt)
	}
}

// pair is a primary with a synchronous standby.
type pair struct {
	programs, dir, url string
	port               int // of the primary. The standby has the next one until it is promoted
	admin              *sql.DB
	primary, standby   *exec.Cmd
}

const nobody = 65534 // PostgreSQL refuses to run as root

func startPair(t *testing.T) *pair {
	initdb := must(filepath.EvalSymlinks(output(root+"/scripts/postgres.sh", "--programs") + "/initdb"))
	p := &pair{programs: filepath.Dir(initdb), dir: must(os.MkdirTemp("", "standby")), port: nodetest.FreePorts(t, 2)}
	t.Cleanup(func() { must(0, os.RemoveAll(p.dir)) })
	if os.Getuid() == 0 {
		must(0, os.Chown(p.dir, nobody, nobody))
	}
	p.url = "postgresql://onced@" + nodetest.Address(p.port) + "/postgres"
	p.admin = must(sql.Open("pgx", p.url))
	p.admin.SetMaxIdleConns(0)
	t.Cleanup(func() { p.admin.Close() })

	p.run(t, "initdb", "-D", "primary", "-U", "onced", "-A", "trust", "-E", "UTF8", "--no-locale", "--no-sync")
	p.primary = p.serve(t, "primary", p.port, "-c", "synchronous_standby_names=*")
	eventually(t, "the primary is ready", func() bool { return p.admin.Ping() == nil })
	p.run(t, "pg_basebackup", "-D", "standby", "-d", p.url, "-R", "-c", "fast", "--no-sync")
	p.standby = p.serve(t, "standby", p.port+1)
	eventually(t, "the standby is synchronous", func() bool {
		return number(p.admin, "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync'") == 1
	})
	must(p.admin.Exec("CREATE ROLE tenant"))
	return p
}

func (p *pair) command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(p.programs+"/"+program, args...)
	cmd.Dir = p.dir
	if os.Getuid() == 0 {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	}
	return cmd
}

func (p *pair) run(t *testing.T, program string, args ...string) {
	if out, err := p.command(program, args...).CombinedOutput(); err != nil {
		t.Fatalf("running %s: %v\n%s", program, err, out)
	}
}

func (p *pair) serve(t *testing.T, data string, port int, more ...string) *exec.Cmd {
	usual := []string{"-D", data, "-h", "127.0.0.1", "-p", fmt.Sprint(port), "-k", "", "-N", "200", "-F", "-c", "wal_keep_size=1GB"}
	server := p.command("postgres", append(usual, more...)...)
	must(0, server.Start())
	t.Cleanup(func() { crash(server) })
	return server
}

// crash ends a server and its backends without a checkpoint.
func crash(server *exec.Cmd) {
	_ = server.Process.Signal(syscall.SIGQUIT) // it may have ended already
	_ = server.Wait()
}

func (p *pair) cutOff(t *testing.T) {
	crash(p.standby)
	eventually(t, "the primary has no standby", func() bool { return number(p.admin, "SELECT count(*) FROM pg_stat_replication") == 0 })
}

// promote gives the standby the address of the primary.
func (p *pair) promote(t *testing.T) {
	crash(p.primary)
	p.standby = p.serve(t, "standby", p.port, "-c", "primary_conninfo=")
	eventually(t, "the standby is ready", func() bool { return p.admin.Ping() == nil })
	if number(p.admin, "SELECT pg_promote(true, 600)::int") != 1 {
		t.Fatal("the standby was not promoted")
	}
}
