package peers

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/jackc/pgx/v5"

	"github.com/onced/onced/internal/localcluster"
)

// postgres is a server with synchronous commit.
type postgres struct {
	server *localcluster.Process
	url    string
}

// No checkpoint and no vacuum during a run: they would slow down the other systems, and
// not PostgreSQL.
var postgresSettings = []string{
	"fsync=on", "synchronous_commit=on", "full_page_writes=on", "wal_sync_method=fdatasync", "shared_buffers=1GB",
	"max_connections=400", "checkpoint_timeout=1h", "max_wal_size=16GB", "autovacuum=off",
	"dynamic_shared_memory_type=mmap", // in its directory, which is removed
}

func (p *postgres) start(ctx context.Context, dir string) error {
	bin, err := postgresBin()
	if err != nil {
		return err
	}
	owner, err := postgresOwner(dir)
	if err != nil {
		return err
	}

	data := filepath.Join(dir, "data")
	initdb, err := startProcess(dir, "initdb", owner, filepath.Join(bin, "initdb"),
		"-D", data, "-U", "postgres", "-A", "trust", "-E", "UTF8", "--locale=C")
	if err != nil {
		return err
	}
	select {
	case <-initdb.Done:
	case <-ctx.Done():
		localcluster.Stop(syscall.SIGTERM, initdb)
		return ctx.Err()
	}
	if !initdb.Cmd.ProcessState.Success() {
		return initdb.Ended()
	}

	port, err := localcluster.FreePorts(1)
	if err != nil {
		return err
	}
	args := []string{"-D", data, "-h", "127.0.0.1", "-p", strconv.Itoa(port), "-k", ""}
	for _, s := range postgresSettings {
		args = append(args, "-c", s)
	}
	if p.server, err = startProcess(dir, "postgres", owner, filepath.Join(bin, "postgres"), args...); err != nil {
		return err
	}

	p.url = fmt.Sprintf("postgres://postgres@127.0.0.1:%d/postgres?sslmode=disable", port)
	return awaitReady(ctx, "PostgreSQL", []*localcluster.Process{p.server}, func(ctx context.Context) error {
		c, err := pgx.Connect(ctx, p.url)
		if err != nil {
			return err
		}
		defer c.Close(ctx)
		_, err = c.Exec(ctx, `CREATE TABLE guarded (key text PRIMARY KEY, token text NOT NULL, `+
			`settled boolean NOT NULL, response bytea, expires timestamptz NOT NULL)`)
		return err
	})
}

// postgresBin returns the directory of the server's programs. Debian does not have it
// in PATH.
func postgresBin() (string, error) {
	if path, err := exec.LookPath("initdb"); err == nil {
		return filepath.Dir(path), nil
	}
	all, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres")
	if len(all) == 0 {
		return "", errors.New("no PostgreSQL server: install the package postgresql")
	}
	return filepath.Dir(all[len(all)-1]), nil
}

// postgresOwner returns the user that the server must run as, and makes that user the
// owner of dir. PostgreSQL refuses to run as root.
func postgresOwner(dir string) (*syscall.Credential, error) {
	if os.Getuid() != 0 {
		return nil, nil
	}
	u, err := user.Lookup("postgres")
	if err != nil {
		return nil, fmt.Errorf("PostgreSQL does not run as root: %w", err)
	}
	uid, err := strconv.ParseUint(u.Uid, 10, 32)
	if err != nil {
		return nil, err
	}
	gid, err := strconv.ParseUint(u.Gid, 10, 32)
	if err != nil {
		return nil, err
	}
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}, os.Chown(dir, int(uid), int(gid))
}

func (p *postgres) stop() {
	if p.server != nil {
		localcluster.Stop(syscall.SIGQUIT, p.server) // at once, because the data is no longer needed
	}
}

func (p *postgres) pids() []int { return []int{p.server.Pid()} }

func (p *postgres) info() systemInfo {
	bin, _ := postgresBin()
	said, _ := commandOutput(filepath.Join(bin, "postgres"), "--version")
	return systemInfo{
		"PostgreSQL", parseVersion(said, "(PostgreSQL)"),
		"one node, `" + strings.Join(postgresSettings, "`, `") + "`",
	}
}

const (
	claimSQL = `INSERT INTO guarded (key, token, settled, expires) ` +
		`VALUES ($1, $2, false, now() + interval '24 hours') ON CONFLICT (key) DO NOTHING RETURNING token`
	settleSQL = `UPDATE guarded SET settled = true, response = $3 WHERE key = $1 AND token = $2 AND NOT settled`
	readSQL   = `SELECT settled, response FROM guarded WHERE key = $1`
)

// postgresGuard is a guarded operation on one connection. It needs two transactions, because the
// guarded work happens between them.
func postgresGuard(ctx context.Context, c *pgx.Conn, key string) error {
	var token string
	if err := c.QueryRow(ctx, claimSQL, key, claimValue(key)).Scan(&token); err != nil {
		return err
	}
	done, err := c.Exec(ctx, settleSQL, key, token, []byte(responseTo(key)))
	if err == nil && done.RowsAffected() != 1 {
		err = errWrongResponse
	}
	return err
}

func (p *postgres) connect(ctx context.Context, j callerJob) (callers, error) {
	return connectGoroutines(ctx, j, true, func() (systemClient, error) {
		c, err := pgx.Connect(ctx, p.url)
		return systemClient{
			guard: func(ctx context.Context, key string) error { return postgresGuard(ctx, c, key) },
			replay: func(ctx context.Context, key string) error {
				var settled bool
				var got []byte
				err := c.QueryRow(ctx, readSQL, key).Scan(&settled, &got)
				return checkResponse(err, settled && string(got) == responseTo(key))
			},
			close: func() { c.Close(context.Background()) },
		}, err
	})
}
