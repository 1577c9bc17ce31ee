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

// txOperations is what the steps need of a transaction.
type txOperations struct {
	exec     func(statement string) error
	insert   func() error
	nested   func(body func(txOperations) error) error
	commit   func() error
	rollback func() error
}

// txRunner runs a request's function in a transaction of one library.
type txRunner func(
	ctx context.Context, c *client.Client, call client.Call, r request, run func(txOperations) (string, error),
) (client.Outcome[string], error)

var adapters = map[string]func(url string) txRunner{
	"database/sql": func(url string) txRunner {
		db := openSQL(url)
		return func(
			ctx context.Context, c *client.Client, call client.Call, r request, run func(txOperations) (string, error),
		) (client.Outcome[string], error) {
			return client.Tx(ctx, c, db, call, func(_ context.Context, tx *sql.Tx) (string, error) {
				return run(sqlOperations(tx, r))
			})
		}
	},
}

const insertOrder = "INSERT INTO orders (key, receipt) VALUES ($1, $2)"

func openSQL(url string) *sql.DB {
	config := must(pgx.ParseConfig(url))
	return stdlib.OpenDB(*config)
}

func sqlOperations(tx *sql.Tx, r request) txOperations {
	exec := func(statement string, args ...any) error { _, err := tx.Exec(statement, args...); return err }
	return txOperations{
		exec:     func(statement string) error { return exec(statement) },
		insert:   func() error { return exec(insertOrder, r.Key, r.Receipt) },
		commit:   tx.Commit,
		rollback: tx.Rollback,
		nested: func(body func(txOperations) error) error {
			_ = exec("SAVEPOINT own")
			if err := body(sqlOperations(tx, r)); err != nil {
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

var errThrown = errors.New("broke")

// runStep does one step of a function. later is called when Tx has returned.
func runStep(tx txOperations, text string, later *func()) error {
	switch name, statement, _ := strings.Cut(text, ":"); name {
	case "insert", "unflushed":
		return tx.insert()
	case "sql":
		return tx.exec(statement)
	case "swallow", "stray":
		_ = tx.exec(statement)
	case "throw":
		return errThrown
	case "fail":
		return client.Failed("declined", nil)
	case "commit":
		return tx.commit()
	case "rollback":
		return tx.rollback()
	case "nested":
		return tx.nested(func(inner txOperations) error { return inner.insert() })
	case "nested-throw":
		_ = tx.nested(func(inner txOperations) error { return errors.Join(inner.insert(), errThrown) })
	case "branches":
		*later = func() { _ = tx.insert() }
		return tx.insert()
	default:
		log.Fatalf("no step %q", text)
	}
	return nil
}

func handleRequest(c *client.Client, runTx txRunner, r request) response {
	later := func() {}
	call := client.Call{Key: r.Key, Operation: "place", Request: r.Key, Lease: 5 * time.Minute}
	ctx := context.Background()
	if os.Getenv("TXTEST_IMPATIENT") != "" {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
	}

	out, err := runTx(ctx, c, call, r, func(tx txOperations) (string, error) {
		for _, text := range r.Steps {
			if err := runStep(tx, text, &later); err != nil {
				return "", err
			}
		}
		return r.Receipt, nil
	})
	later()
	if err == nil {
		return response{Key: r.Key, Result: "ok", Value: out.Value}
	}

	resp := response{Key: r.Key, Result: "other", Error: err.Error(), Window: hasRedriveWindow(err)}
	for name, kind := range map[string]error{
		"NotStarted": client.ErrNotStarted,
		"Failed":     client.ErrFailed,
		"Uncertain":  client.ErrUncertain,
	} {
		if errors.Is(err, kind) {
			resp.Result = name
		}
	}
	if errors.Is(err, client.ErrUnrecorded) {
		resp.Result = "Unrecorded"
	}
	return resp
}

func main() {
	runTx := adapters[os.Args[1]](os.Args[3])
	c := must(client.New(client.WithEndpoints(os.Args[2]), client.WithoutDiscovery(), client.WithBudget(time.Minute)))
	var writing sync.Mutex
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var r request
		must(0, json.Unmarshal(lines.Bytes(), &r))
		go func() {
			resp := handleRequest(c, runTx, r)
			writing.Lock()
			defer writing.Unlock()
			must(0, json.NewEncoder(os.Stdout).Encode(resp))
		}()
	}
}
