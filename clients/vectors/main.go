// Command vectors simulates a cluster that follows the script in vectors.json, and
// checks that a client makes the expected calls. It prints the URL from which a driver,
// in any language, gets the test cases (README.md).
package main

import (
	"bytes"
	"context"
	_ "embed"
	"encoding/json/v2"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/onced/onced/idem"
)

//go:embed vectors.json
var vectorsJSON []byte

// backgroundCallTimeout is how long a client may take for the calls that it makes in the
// background.
const backgroundCallTimeout = 5 * time.Second

func main() {
	gone, err := newDeadAddress()
	if err != nil {
		log.Fatal(err)
	}
	s, err := newSimulator(vectorsJSON, serveOnFreePort, gone)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(s.url)
	select {} // until it is killed
}

// simulator has the cases, and the nodes that it simulates.
type simulator struct {
	url         string // URL for the driver
	nodes       []string
	unreachable deadAddress
	cases       map[string]*caseState
	order       []*caseState
}

func newSimulator(b []byte, listen func(http.Handler) (url string, err error), gone deadAddress) (*simulator, error) {
	cases, err := parseVectors(b)
	if err != nil {
		return nil, err
	}

	s := &simulator{unreachable: gone, cases: map[string]*caseState{}}
	for i := range cases {
		c := &caseState{vector: &cases[i], Key: fmt.Sprintf("vector-%04d", i+1), changed: make(chan struct{})}
		s.cases[c.Key] = c
		s.order = append(s.order, c)
	}

	for n := 1; n <= 3; n++ {
		url, err := listen(&simulatedNode{s, fmt.Sprintf("n%d", n)})
		if err != nil {
			return nil, err
		}
		s.nodes = append(s.nodes, url)
	}

	mux := http.NewServeMux()
	mux.HandleFunc("GET /cases", s.serveCases)
	mux.HandleFunc("GET /run/{key}", s.serveRunInstructions)
	mux.HandleFunc("POST /result/{key}", s.serveResultCheck)
	mux.HandleFunc("GET /verdict", s.serveFinalReport)
	s.url, err = listen(mux)
	return s, err
}

func serveOnFreePort(h http.Handler) (url string, err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	go func() { log.Fatal(http.Serve(l, h)) }()
	return "http://" + l.Addr().String(), nil
}

// deadAddress is an address where nothing listens. An open connection keeps the system from
// giving its port to another listener.
type deadAddress struct {
	url     string
	in, out net.Conn
}

func newDeadAddress() (d deadAddress, err error) {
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

// driverCase is a case as the driver gets it.
type driverCase struct {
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

func (s *simulator) serveCases(w http.ResponseWriter, _ *http.Request) {
	var all []driverCase
	for _, c := range s.order {
		a := driverCase{
			Name: c.Name, Token: c.Token, Key: c.Key, Operation: "vector", Request: c.Request, Wait: c.Wait,
			Run: s.url + "/run/" + c.Key, Result: s.url + "/result/" + c.Key,
		}
		for n := range c.Nodes {
			url := s.nodes[n]
			if c.Gone == fmt.Sprintf("n%d", n+1) {
				url = s.unreachable.url
			}
			a.Endpoints = append(a.Endpoints, url)
		}
		all = append(all, a)
	}
	writeJSON(w, http.StatusOK, all)
}

// serveRunInstructions tells the guarded function what to do, once the case allows it.
func (s *simulator) serveRunInstructions(w http.ResponseWriter, r *http.Request) {
	c := s.cases[r.PathValue("key")]
	if c == nil {
		http.NotFound(w, r)
		return
	}
	c.waitUntil(r.Context().Done(), func() bool { return c.answered >= c.Run.After })
	c.mu.Lock()
	c.runs++
	c.mu.Unlock()
	writeJSON(w, http.StatusOK, c.Run)
}

// serveResultCheck receives the result of a call, and responds with the errors in the case.
func (s *simulator) serveResultCheck(w http.ResponseWriter, r *http.Request) {
	c := s.cases[r.PathValue("key")]
	if c == nil {
		http.NotFound(w, r)
		return
	}
	b, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	late, cancel := context.WithTimeout(context.Background(), backgroundCallTimeout)
	defer cancel()
	c.waitUntil(late.Done(), func() bool { return c.answered >= len(c.Calls) })
	status, wrong := http.StatusOK, c.checkResult(b)
	if len(wrong) > 0 {
		status = http.StatusConflict
	}
	writeJSON(w, status, wrong)
}

// serveFinalReport reports on all cases at the end. It includes cases that were not run, and
// calls that came after their result.
func (s *simulator) serveFinalReport(w http.ResponseWriter, _ *http.Request) {
	wrong := []string{}
	for _, c := range s.order {
		c.mu.Lock()
		if !c.resultChecked {
			wrong = append(wrong, c.Name+": not played")
		} else if len(c.failures) > c.reported {
			wrong = append(wrong, c.Name+": after its result: "+strings.Join(c.failures[c.reported:], "; "))
		}
		c.mu.Unlock()
	}
	status := http.StatusOK
	if len(wrong) > 0 {
		status = http.StatusConflict
	}
	writeJSON(w, status, wrong)
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // the value comes from the file
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(b)
}

// sameCanonicalJSON reports whether two JSON values count as the same request.
func sameCanonicalJSON(a, b []byte) bool {
	x, errX := idem.Canonical(a)
	y, errY := idem.Canonical(b)
	return errX == nil && errY == nil && bytes.Equal(x, y)
}
