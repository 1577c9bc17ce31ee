// Command vectors simulates a cluster that follows the script in vectors.json, and
// checks that a client makes the expected calls. It prints the URL from which a driver,
// in any language, gets the test cases (docs/code/write-a-client.md).
package main

import (
	"bytes"
	"context"
	_ "embed"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/onced/onced/idem"
)

//go:embed vectors.json
var file []byte

// lateCalls is how long a client may take for the calls that it makes in the
// background.
const lateCalls = 5 * time.Second

func main() {
	gone, err := newDeadEnd()
	if err != nil {
		log.Fatal(err)
	}
	p, err := newPlayer(file, listen, gone)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(p.url)
	select {} // until it is killed
}

// player has the cases, and the nodes that it simulates.
type player struct {
	url   string // URL for the driver
	nodes []string
	gone  deadEnd
	cases map[string]*played
	order []*played
}

func newPlayer(b []byte, listen func(http.Handler) (url string, err error), gone deadEnd) (*player, error) {
	cases, err := read(b)
	if err != nil {
		return nil, err
	}

	p := &player{gone: gone, cases: map[string]*played{}}
	for i := range cases {
		c := &played{vector: &cases[i], Key: fmt.Sprintf("vector-%04d", i+1), changed: make(chan struct{})}
		p.cases[c.Key] = c
		p.order = append(p.order, c)
	}

	for n := 1; n <= 3; n++ {
		url, err := listen(&node{p, fmt.Sprintf("n%d", n)})
		if err != nil {
			return nil, err
		}
		p.nodes = append(p.nodes, url)
	}

	mux := http.NewServeMux()
	mux.HandleFunc("GET /cases", p.list)
	mux.HandleFunc("GET /run/{key}", p.run)
	mux.HandleFunc("POST /result/{key}", p.result)
	mux.HandleFunc("GET /verdict", p.verdict)
	p.url, err = listen(mux)
	return p, err
}

func listen(h http.Handler) (url string, err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	go func() { log.Fatal(http.Serve(l, h)) }()
	return "http://" + l.Addr().String(), nil
}

// deadEnd is an address where nothing listens. An open connection keeps the system from
// giving its port to another listener.
type deadEnd struct {
	url     string
	in, out net.Conn
}

func newDeadEnd() (d deadEnd, err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return d, err
	}
	defer l.Close()
	d.url = "http://" + l.Addr().String()
	if d.out, err = net.Dial("tcp", l.Addr().String()); err != nil {
		return d, err
	}
	d.in, err = l.Accept()
	return d, err
}

// assignment is a case as the driver gets it.
type assignment struct {
	Name      string   `json:"name"`
	Endpoints []string `json:"endpoints"`
	Token     string   `json:"token,omitempty"`
	Key       string   `json:"key"`
	Operation string   `json:"operation"`
	Request   string   `json:"request"` // JSON as a string, because some languages change large numbers
	Wait      string   `json:"wait,omitempty"`
	Run       string   `json:"run"`    // URL where the guarded function asks what to do
	Result    string   `json:"result"` // URL for the result of the call
}

func (p *player) list(w http.ResponseWriter, _ *http.Request) {
	var all []assignment
	for _, c := range p.order {
		a := assignment{
			Name: c.Name, Token: c.Token, Key: c.Key, Operation: "vector", Request: c.Request, Wait: c.Wait,
			Run: p.url + "/run/" + c.Key, Result: p.url + "/result/" + c.Key,
		}
		for n := range c.Nodes {
			url := p.nodes[n]
			if c.Gone == fmt.Sprintf("n%d", n+1) {
				url = p.gone.url
			}
			a.Endpoints = append(a.Endpoints, url)
		}
		all = append(all, a)
	}
	answer(w, http.StatusOK, all)
}

// run tells the guarded function what to do, once the case allows it.
func (p *player) run(w http.ResponseWriter, r *http.Request) {
	c := p.cases[r.PathValue("key")]
	if c == nil {
		http.NotFound(w, r)
		return
	}
	c.await(r.Context().Done(), func() bool { return c.answered >= c.Run.After })
	c.mu.Lock()
	c.runs++
	c.mu.Unlock()
	answer(w, http.StatusOK, c.Run)
}

// result receives the result of a call, and responds with the errors in the case.
func (p *player) result(w http.ResponseWriter, r *http.Request) {
	c := p.cases[r.PathValue("key")]
	if c == nil {
		http.NotFound(w, r)
		return
	}
	b, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	late, cancel := context.WithTimeout(context.Background(), lateCalls)
	defer cancel()
	c.await(late.Done(), func() bool { return c.answered >= len(c.Calls) })
	status, wrong := http.StatusOK, c.judge(b)
	if len(wrong) > 0 {
		status = http.StatusConflict
	}
	answer(w, status, wrong)
}

// verdict reports on all cases at the end. It includes cases that were not run, and
// calls that came after their result.
func (p *player) verdict(w http.ResponseWriter, _ *http.Request) {
	wrong := []string{}
	for _, c := range p.order {
		c.mu.Lock()
		if !c.judged {
			wrong = append(wrong, c.Name+": not played")
		} else if len(c.wrong) > c.told {
			wrong = append(wrong, c.Name+": after its result: "+strings.Join(c.wrong[c.told:], "; "))
		}
		c.mu.Unlock()
	}
	status := http.StatusOK
	if len(wrong) > 0 {
		status = http.StatusConflict
	}
	answer(w, status, wrong)
}

func answer(w http.ResponseWriter, status int, v any) {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // the value comes from the file
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(b)
}

// same reports whether two JSON values count as the same request.
func same(a, b []byte) bool {
	x, errX := idem.Canonical(a)
	y, errY := idem.Canonical(b)
	return errX == nil && errY == nil && bytes.Equal(x, y)
}
