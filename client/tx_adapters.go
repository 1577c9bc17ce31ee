package client

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"reflect"
	"regexp"
)

// Database adapts a PostgreSQL library for TxIn. H is the library's transaction. SQL,
// Pgx and Gorm return one. They match the libraries by their methods, so that this
// module depends on none of them.
type Database[H any] interface {
	// Check returns why the database cannot be used. It is called before the key is
	// claimed.
	Check() error
	// Transact calls run in a new transaction, never in a savepoint of another. It
	// rolls back and returns the error if run fails. Otherwise it commits, and returns
	// nil only if PostgreSQL has confirmed that, and without a warning if the library
	// shows those. tx must refuse queries afterwards.
	Transact(ctx context.Context, run func(tx H, query Query) error) error
}

// Query runs a statement in a transaction. Its parameters are $1, $2 and so on, each
// once and in order. It returns the text in the only column of the first row, or nil if
// there is no row. Errors of PostgreSQL must have a method SQLState() string.
type Query func(ctx context.Context, statement string, args ...any) (*string, error)

// rowScanner is a row of database/sql or of pgx.
type rowScanner interface{ Scan(dest ...any) error }

func scanOptionalString(row rowScanner) (*string, error) {
	var text string
	switch err := row.Scan(&text); {
	case errors.Is(err, sql.ErrNoRows):
		return nil, nil
	case err != nil:
		return nil, err
	}
	return &text, nil
}

// transactFuncDatabase is a Database made of a function.
type transactFuncDatabase[H any] struct {
	check    func() error // may be nil
	transact func(context.Context, func(H, Query) error) error
}

func (d transactFuncDatabase[H]) Check() error {
	if d.check == nil {
		return nil
	}
	return d.check()
}

func (d transactFuncDatabase[H]) Transact(ctx context.Context, run func(H, Query) error) error {
	return d.transact(ctx, run)
}

func newUnusableDatabase[H any](name, why string) Database[H] {
	return transactFuncDatabase[H]{check: func() error { return newUnusableDatabaseError(name, why) }}
}

func newUnusableDatabaseError(name, why string) error {
	return fmt.Errorf("the %s adapter of Tx cannot use this database: %s", name, why)
}

const reasonInTransaction = "it is inside a transaction, which could still roll back"

// SQL adapts database/sql. opts may be nil.
func SQL(db *sql.DB, opts *sql.TxOptions) Database[*sql.Tx] {
	if db == nil {
		return newUnusableDatabase[*sql.Tx]("database/sql", "it is nil")
	}

	check := func() error { return refuseNonPostgresDatabase(db) }
	transact := func(ctx context.Context, run func(*sql.Tx, Query) error) error {
		watch, err := newSQLCommitWatcher(ctx, db)
		if err != nil {
			return err
		}
		defer watch.close()

		begin := db.BeginTx
		if watch.conn != nil {
			begin = watch.conn.BeginTx
		}
		tx, err := begin(ctx, opts)
		if err != nil {
			return err
		}
		defer tx.Rollback()

		if err := run(tx, func(ctx context.Context, statement string, args ...any) (*string, error) {
			return scanOptionalString(tx.QueryRowContext(ctx, statement, args...))
		}); err != nil {
			return err
		}

		if err := watch.start(); err != nil {
			return err
		}
		return watch.commitErrorOrWarning(tx.Commit())
	}
	return transactFuncDatabase[*sql.Tx]{check: check, transact: transact}
}

// pgxTx is a pgx.Tx.
type pgxTx[Row rowScanner] interface {
	QueryRow(ctx context.Context, sql string, args ...any) Row
	Commit(context.Context) error
	Rollback(context.Context) error
}

// pgxBeginner is a pool or a connection of pgx.
type pgxBeginner[H, Options any] interface {
	BeginTx(context.Context, Options) (H, error)
}

// Pgx adapts a *pgxpool.Pool of pgx 5.7 or later, with a pgx.TxOptions. The function gets
// a pgx.Tx. A single connection works too, but after it breaks only a retry can settle
// the key.
func Pgx[H pgxTx[Row], Row rowScanner, Options any](db pgxBeginner[H, Options], opts Options) Database[H] {
	if isNil(db) {
		return newUnusableDatabase[H]("pgx", "it is nil")
	}
	return pgxAdapter[H]{db, transactFuncDatabase[H]{transact: func(ctx context.Context, run func(H, Query) error) error {
		tx, err := db.BeginTx(ctx, opts)
		if err != nil {
			return err
		}
		defer func() {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
			defer cancel()
			_ = tx.Rollback(ctx) // if it fails, pgx closes the connection
		}()
		if err := run(tx, func(ctx context.Context, statement string, args ...any) (*string, error) {
			return scanOptionalString(tx.QueryRow(ctx, statement, args...))
		}); err != nil {
			return err
		}
		var watch commitWarningWatcher
		watch.watchPgxProtocolTrace(tx)
		return watch.commitErrorOrWarning(tx.Commit(ctx))
	}}}
}

// pgxAdapter checks the state of a single connection at each call.
type pgxAdapter[H any] struct {
	db any
	transactFuncDatabase[H]
}

func (a pgxAdapter[H]) Check() error {
	conn := reflect.ValueOf(a.db)
	if get, ok := callGetterByReflection(conn.MethodByName("Conn")); ok { // of a pgxpool.Conn
		conn = get
	}
	if wire, ok := callGetterByReflection(conn.MethodByName("PgConn")); ok {
		if state, ok := wire.Interface().(interface{ TxStatus() byte }); ok && state.TxStatus() != 'I' {
			return newUnusableDatabaseError("pgx", reasonInTransaction)
		}
	}
	return nil
}

// callGetterByReflection calls a method without arguments, if it exists.
func callGetterByReflection(method reflect.Value) (reflect.Value, bool) {
	if !method.IsValid() || method.Type().NumIn() != 0 || method.Type().NumOut() != 1 {
		return method, false
	}
	return method.Call(nil)[0], true
}

// gormDB is a *gorm.DB.
type gormDB[H any] interface {
	Name() string
	WithContext(context.Context) H
	Transaction(func(H) error, ...*sql.TxOptions) error
	Raw(sql string, values ...any) H
	Rows() (*sql.Rows, error)
}

var numberedParameter = regexp.MustCompile(`\$\d`)

// Gorm adapts a *gorm.DB with the driver gorm.io/driver/postgres. The function gets a
// *gorm.DB. opts may be nil.
func Gorm[H gormDB[H]](db H, opts *sql.TxOptions) Database[H] {
	switch {
	case isNil(db):
		return newUnusableDatabase[H]("GORM", "it is nil")
	case db.Name() != "postgres":
		return newUnusableDatabase[H]("GORM", "it needs PostgreSQL, and this is "+db.Name())
	case isGormInTransaction(db):
		return newUnusableDatabase[H]("GORM", reasonInTransaction)
	}

	return transactFuncDatabase[H]{transact: func(ctx context.Context, run func(H, Query) error) error {
		session := db.WithContext(ctx)
		watch, err := newGormCommitWatcher(ctx, session)
		if err != nil {
			return err
		}
		defer watch.close()

		return watch.commitErrorOrWarning(session.Transaction(func(tx H) error {
			own := tx.WithContext(ctx) // without the errors that the function adds to tx
			err := run(tx, func(ctx context.Context, statement string, args ...any) (*string, error) {
				rows, err := own.WithContext(ctx).Raw(numberedParameter.ReplaceAllString(statement, "?"), args...).Rows()
				if err != nil {
					return nil, err
				}
				defer rows.Close()
				if !rows.Next() {
					return nil, rows.Err()
				}
				text, err := scanOptionalString(rows)
				return text, errors.Join(err, rows.Close())
			})
			if err != nil {
				return err
			}
			return watch.start()
		}, opts))
	}}
}

// isGormInTransaction makes the test by which GORM's Transaction becomes a savepoint.
func isGormInTransaction(db any) bool {
	pool := gormConnPool(db)
	return pool.IsValid() && !pool.IsZero() && pool.Elem().MethodByName("Commit").IsValid()
}

// gormConnPool returns the field through which a *gorm.DB sends its statements.
func gormConnPool(db any) reflect.Value {
	v := reflect.ValueOf(db)
	for _, name := range []string{"Statement", "ConnPool"} {
		if v = reflect.Indirect(v); v.Kind() != reflect.Struct {
			return reflect.Value{}
		}
		v = v.FieldByName(name)
	}
	return v
}

func isNil(db any) bool {
	v := reflect.ValueOf(db)
	return !v.IsValid() || v.Kind() == reflect.Pointer && v.IsNil()
}
