// Command middleware is a small service that guards POST /orders: requests with the
// same Idempotency-Key get the same answer, and the order is placed once.
//
//	onced dev
//	onced ns set shop
//	go run ./examples/middleware
//	curl -i http://127.0.0.1:8080/orders -H 'Idempotency-Key: middleware-0001' -d '{"amount":10}'
//
// With -plain the service does not guard anything. Then put a gateway in front of it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
)

func main() {
	endpoints := flag.String("endpoints", "", "nodes of the cluster, comma-separated (default $ONCED_ENDPOINTS)")
	listen := flag.String("listen", "127.0.0.1:8080", "address to serve on")
	plain := flag.Bool("plain", false, "serve without the middleware")
	flag.Parse()

	options := []client.Option{client.WithEnvironment(), client.WithNamespace("shop")}
	if *endpoints != "" {
		options = append(options, client.WithEndpoints(strings.Split(*endpoints, ",")...))
	}
	c, err := client.New(options...)
	if err != nil {
		log.Fatal(err)
	}
	guard, err := gateway.New(gateway.Config{Client: c, Rules: []gateway.Rule{{Path: "/orders"}}})
	if err != nil {
		log.Fatal(err)
	}

	var placed atomic.Int64
	mux := http.NewServeMux()
	mux.HandleFunc("POST /orders", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusCreated)
		fmt.Fprintf(w, `{"order":%d}`+"\n", placed.Add(1))
	})
	mux.HandleFunc("GET /placed", func(w http.ResponseWriter, r *http.Request) { fmt.Fprintln(w, placed.Load()) })

	l, err := net.Listen("tcp", *listen)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("listening on", l.Addr())
	server := &http.Server{Handler: guard.Middleware(mux), ReadHeaderTimeout: 5 * time.Second}
	if *plain {
		server.Handler = mux
	}
	stop, _ := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	drained := make(chan struct{})
	go func() {
		defer close(drained)
		<-stop.Done()
		_ = server.Shutdown(context.Background())
	}()
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		log.Fatal(err)
	}
	<-drained
	// Wait until every answer that has been sent is also recorded.
	late, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	if err := guard.Wait(late); err != nil {
		log.Fatal(err)
	}
}
