// Command receiver is a payment service that runs each X-Effect-Id once, and every request
// without one. It answers 500 to 1 % of requests before the effect, and to 1 % after it.
//
// Usage: receiver ADDRESS BOOK
//
// An effect is a line in the file BOOK: the request's body, and its id. The answer is the
// number of that line.
package main

import (
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"
)

type receiver struct {
	mu     sync.Mutex
	book   *os.File
	lines  int
	lineOf map[string]int // by id
	dice   *rand.Rand
}

func (s *receiver) pay(order, id string) (status, line int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	roll := s.dice.IntN(100)
	if roll == 0 {
		return http.StatusInternalServerError, 0
	}
	if id == "" || s.lineOf[id] == 0 {
		// A line of 64 bytes crosses no page, so a kill cannot tear it.
		must(fmt.Fprintf(s.book, "%-30s %-32s\n", order, id))
		s.lines++
		s.lineOf[id] = s.lines
	}
	if roll == 1 {
		return http.StatusInternalServerError, 0
	}
	return http.StatusCreated, s.lineOf[id]
}

func (s *receiver) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	order, err := io.ReadAll(r.Body)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	status, line := s.pay(string(order), r.Header.Get("X-Effect-Id"))
	time.Sleep(5 * time.Millisecond) // so that kills fall between effect and answer
	w.WriteHeader(status)
	fmt.Fprint(w, line)
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func main() {
	s := &receiver{book: must(os.OpenFile(os.Args[2], os.O_CREATE|os.O_RDWR|os.O_APPEND, 0o600)), lineOf: map[string]int{}}
	for line := range strings.Lines(string(must(io.ReadAll(s.book)))) {
		_, id, _ := strings.Cut(line, " ")
		s.lines++
		s.lineOf[strings.TrimSpace(id)] = s.lines
	}
	s.dice = rand.New(rand.NewPCG(1, uint64(s.lines)))
	l := must(net.Listen("tcp", os.Args[1]))
	fmt.Println("listening")
	log.Fatal(http.Serve(l, s))
}
