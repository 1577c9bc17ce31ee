// Command consoletest shows the web console in all of its states, served by a fake
// node, and takes pictures of it. Its tests drive the console in Chromium, with the
// fake node and with a real cluster. scripts/check/console.sh runs them.
package main

import (
	"flag"
	"log"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
)

func main() {
	log.SetFlags(0)
	names := strings.Join(slices.Sorted(maps.Keys(scenarios)), ", ")
	state := flag.String("state", "healthy", "one of "+names)
	address := flag.String("listen", "127.0.0.1:4700", "where to serve it")
	pictures := flag.String("pictures", "", "do not serve: write pictures of all pages and states into this folder")
	flag.Parse()
	if *pictures != "" {
		if err := takeScreenshots(*pictures, flag.Args()); err != nil {
			log.Fatal(err)
		}
		return
	}
	situation, known := scenarios[*state]
	if !known {
		log.Fatalf("there is no state %q: use one of %s", *state, names)
	}
	l, err := net.Listen("tcp", *address)
	if err != nil {
		log.Fatal(err)
	}
	log.Printf("%s at http://%s", *state, l.Addr())
	log.Fatal(http.Serve(l, situation().handler()))
}
