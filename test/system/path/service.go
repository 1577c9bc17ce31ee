package main

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
)

// runService is the service behind the gateways. Those in services/ do the same.
func runService(stopping context.Context) error {
	ctx := context.Background() // a hang-up does not stop the work
	pool, err := pgxpool.New(ctx, os.Getenv("LEDGER"))
	if err != nil {
		return err
	}
	defer pool.Close()

	return serveUntilStopped(stopping, 3*time.Second, func(w http.ResponseWriter, r *http.Request) {
		var p payment
		if err := json.NewDecoder(r.Body).Decode(&p); err != nil {
			refuseBeforeEffect(w, err)
			return
		}

		time.Sleep(time.Duration(p.BeforeMs) * time.Millisecond)
		trouble := r.Header.Get("X-Trouble")
		if trouble == "before" {
			w.WriteHeader(http.StatusInternalServerError)
			return
		}

		db, err := pool.Acquire(ctx)
		if err != nil {
			refuseBeforeEffect(w, err)
			return
		}
		var receipt string
		err = db.QueryRow(ctx, "SELECT pay($1, $2)", p.Order, r.Header.Get("X-Effect-Id")).Scan(&receipt)
		db.Release()
		time.Sleep(time.Duration(p.AfterMs) * time.Millisecond)
		if err != nil || trouble == "after" {
			w.WriteHeader(http.StatusInternalServerError)
			return
		}

		w.Header().Set("X-Receipt", receipt)
		w.WriteHeader(http.StatusCreated)
		_, _ = io.WriteString(w, strings.Repeat(receipt, p.Copies))
	})
}

// refuseBeforeEffect sends the response after which a guard releases the key.
func refuseBeforeEffect(w http.ResponseWriter, err error) {
	w.Header().Set("Retry-After", "0")
	http.Error(w, err.Error(), http.StatusTooManyRequests)
}

// serveUntilStopped listens on $PORT. When stopping ends, it fails /ready for the time of drain, and
// then finishes its requests.
func serveUntilStopped(stopping context.Context, drain time.Duration, handle http.HandlerFunc) error {
	mux := http.NewServeMux()
	mux.Handle("/", handle)
	mux.HandleFunc("/ready", func(w http.ResponseWriter, _ *http.Request) {
		if stopping.Err() != nil {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})
	server := &http.Server{Addr: "127.0.0.1:" + os.Getenv("PORT"), Handler: mux}
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()
	select {
	case err := <-failed:
		return err
	case <-stopping.Done():
		time.Sleep(drain)
		return server.Shutdown(context.Background())
	}
}
