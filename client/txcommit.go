package client

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"reflect"
	"strings"
	"sync/atomic"
)

var errWarned = errors.New("PostgreSQL has warned at COMMIT, as it does when a wait for a synchronous standby is cancelled")

// commitWatch finds out whether PostgreSQL warns at COMMIT. A COMMIT whose wait for a
// synchronous standby is cancelled succeeds, and only that warning says that the standby
// may lack the transaction.
//
// pgx takes a handler for warnings only before it connects, so this reads its trace of the
// protocol. Other drivers show nothing.
type commitWatch struct {
	conn    *sql.Conn // if not nil, the transaction must begin on it
	warned  atomic.Bool
	untrace func()
}

// watchSQL takes a connection from db if its driver is pgx, because a *sql.Tx does not
// show its own.
func watchSQL(ctx context.Context, db *sql.DB) (*commitWatch, error) {
	if !strings.Contains(driverPackage(db), "jackc/pgx") {
		return &commitWatch{}, nil
	}
	conn, err := db.Conn(ctx)
	return &commitWatch{conn: conn}, err
}

// watchGorm is watchSQL for a new session of GORM, which then uses that connection.
func watchGorm(ctx context.Context, session any) (*commitWatch, error) {
	field := gormPool(session)
	if !field.IsValid() || field.IsZero() {
		return &commitWatch{}, nil
	}
	pool := field
	// pgx prepares statements itself, so GORM's cache of them can be left out.
	if cache := reflect.Indirect(field.Elem()); cache.Type().Name() == "PreparedStmtDB" {
		pool = cache.FieldByName("ConnPool")
	}
	db, plain := pool.Interface().(*sql.DB)
	if !plain {
		return &commitWatch{}, nil
	}
	w, err := watchSQL(ctx, db)
	if w.conn != nil {
		field.Set(reflect.ValueOf(w.conn))
	}
	return w, err
}

// start begins to watch conn. It is called just before COMMIT.
func (w *commitWatch) start() error {
	if w.conn == nil {
		return nil
	}
	return w.conn.Raw(func(driverConn any) error {
		w.trace(driverConn)
		return nil
	})
}

// trace begins to watch the *pgx.Conn that the method Conn of owner returns.
func (w *commitWatch) trace(owner any) {
	conn, ok := getter(reflect.ValueOf(owner).MethodByName("Conn"))
	if !ok || isNil(conn.Interface()) { // a mock may have none
		return
	}
	wire, ok := getter(conn.MethodByName("PgConn"))
	if !ok || isNil(wire.Interface()) {
		return
	}
	frontend, ok := getter(wire.MethodByName("Frontend"))
	if !ok {
		return
	}
	w.untrace = frontend.Interface().(interface{ Untrace() }).Untrace
	trace := frontend.MethodByName("Trace")
	trace.Call([]reflect.Value{reflect.ValueOf(w), reflect.Zero(trace.Type().In(1))})
}

// Write gets the trace of one message. It ends the trace when the connection is idle,
// because Commit gives the connection back to its pool.
func (w *commitWatch) Write(line []byte) (int, error) {
	switch {
	case bytes.Contains(line, []byte("\tB\tNoticeResponse\t")):
		w.warned.Store(true)
	case bytes.Contains(line, []byte("\tB\tReadyForQuery\t")) && bytes.HasSuffix(line, []byte(" I\n")):
		w.untrace()
	}
	return len(line), nil
}

// result returns the error of COMMIT, or else one for its warning.
func (w *commitWatch) result(commit error) error {
	if commit == nil && w.warned.Load() {
		return errWarned
	}
	return commit
}

func (w *commitWatch) close() {
	if w.conn != nil {
		_ = w.conn.Close() // it fails only if the connection is closed already
	}
}
