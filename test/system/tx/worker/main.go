// Command worker makes the calls of Tx that the tests of txtest send it, as
// testdata/worker.py and testdata/worker.mjs do in their languages.
//
// Usage: worker ADAPTER ENDPOINT DATABASE_URL
package main

import (
	"bufio"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"log"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/onced/onced/client"
)

type request struct {
	Key, Receipt, Isolation string
	Steps                   []string
}

type response struct {
	Key, Result, Value, Error string
	Window                    bool
}

// library is what the steps need of a transaction.
type library struct {
	exec   func(statement string) error
	insert func() error
	nested func(body func(library) error) error
	commit func() error
	undo   func() error
}

// place runs a request's function in a transaction of one library.
type place func(
	ctx context.Context, c *client.Client, call client.Call, r request, run func(library) (string, error),
) (client.Outcome[string], error)

var adapters = map[string]func(url string) place{
	"database/sql": func(url string) place {
		db := openSQL(url)
		return func(
			ctx context.Context, c *client.Client, call client.Call, r request, run func(library) (string, error),
		) (client.Outcome[string], error) {
			return client.Tx(ctx, c, db, call, func(_ context.Context, tx *sql.Tx) (string, error) { return run(ofSQL(tx, r)) })
		}
	},
}

const insertOrder = "INSERT INTO orders (key, receipt) VALUES ($1, $2)"

func openSQL(url string) *sql.DB {
	config := must(pgx.ParseConfig(url))
	return stdlib.OpenDB(*config)
}

func ofSQL(tx *sql.Tx, r request) library {
	exec := func(statement string, args ...any) error { _, err := tx.Exec(statement, args...); return err }
	return library{
		exec:   func(statement string) error { return exec(statement) },
		insert: func() error { return exec(insertOrder, r.Key, r.Receipt) },
		commit: tx.Commit,
		undo:   tx.Rollback,
		nested: func(body func(library) error) error {
			_ = exec("SAVEPOINT own")
			if err := body(ofSQL(tx, r)); err != nil {
				return errors.Join(err, exec("ROLLBACK TO own"))
			}
			return exec("RELEASE own")
		},
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

var errBroke = errors.New("broke")

// step does one step of a function. later is called when Tx has returned.
func step(tx library, text string, later *func()) error {
	switch name, statement, _ := strings.Cut(text, ":"); name {
	case "insert", "unflushed":
		return tx.insert()
	case "sql":
		return tx.exec(statement)
	case "swallow", "stray":
		_ = tx.exec(statement)
	case "throw":
		return errBroke
	case "fail":
		return client.Failed("declined", nil)
	case "commit":
		return tx.commit()
	case "rollback":
		return tx.undo()
	case "nested":
		return tx.nested(func(inner library) error { return inner.insert() })
	case "nested-throw":
		_ = tx.nested(func(inner library) error { return errors.Join(inner.insert(), errBroke) })
	case "branches":
		*later = func() { _ = tx.insert() }
		return tx.insert()
	default:
		log.Fatalf("no step %q", text)
	}
	return nil
}

func serve(c *client.Client, place place, r request) response {
	later := func() {}
	call := client.Call{Key: r.Key, Operation: "place", Request: r.Key, Lease: 5 * time.Minute}
	ctx := context.Background()
	if os.Getenv("TXTEST_IMPATIENT") != "" {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
	}

	out, err := place(ctx, c, call, r, func(tx library) (string, error) {
		for _, text := range r.Steps {
			if err := step(tx, text, &later); err != nil {
				return "", err
			}
		}
		return r.Receipt, nil
	})
	later()
	if err == nil {
		return response{Key: r.Key, Result: "ok", Value: out.Value}
	}

	told := response{Key: r.Key, Result: "other", Error: err.Error(), Window: hasWindow(err)}
	for name, kind := range map[string]error{
		"NotStarted": client.ErrNotStarted,
		"Failed":     client.ErrFailed,
		"Uncertain":  client.ErrUncertain,
	} {
		if errors.Is(err, kind) {
			told.Result = name
		}
	}
	if errors.Is(err, client.ErrUnrecorded) {
		told.Result = "Unrecorded"
	}
	return told
}

func main() {
	place := adapters[os.Args[1]](os.Args[3])
	c := must(client.New(client.WithEndpoints(os.Args[2]), client.WithoutDiscovery(), client.WithBudget(time.Minute)))
	var writing sync.Mutex
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var r request
		must(0, json.Unmarshal(lines.Bytes(), &r))
		go func() {
			told := serve(c, place, r)
			writing.Lock()
			defer writing.Unlock()
			must(0, json.NewEncoder(os.Stdout).Encode(told))
		}()
	}
}
