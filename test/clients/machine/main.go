// Command machine serves the state machine with a clock that the caller moves, by POST
// /advance?by=25h. clients/fakes.py compares the fakes of Python and TypeScript with
// it.
package main

import (
	"fmt"
	"log"
	"net"
	"net/http"
	"time"

	"github.com/onced/onced/oncedtest"
)

func main() {
	cluster := oncedtest.New(nil)
	mux := http.NewServeMux()
	mux.Handle("/", cluster)
	mux.HandleFunc("POST /advance", func(w http.ResponseWriter, r *http.Request) {
		d, err := time.ParseDuration(r.URL.Query().Get("by"))
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		cluster.Advance(d)
	})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("http://" + l.Addr().String())
	log.Fatal(http.Serve(l, mux))
}
