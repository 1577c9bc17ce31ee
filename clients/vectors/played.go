package main

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/onced/onced/idem"
)

// played is a case in progress.
type played struct {
	*vector
	Key string

	mu       sync.Mutex // guards all below
	changed  chan struct{}
	came     int // number of calls
	answered int
	runs     int
	wrong    []string
	told     int // how many of wrong were reported with the result
	judged   bool

	attempts []string  // attemptIds, the latest last
	token    string    // the latest token
	time     bool      // the client knows log time
	lineage  string    // the first that the client has received
	later    time.Time // the latest Retry-After
}

func (c *played) fault(format string, args ...any) {
	c.wrong = append(c.wrong, fmt.Sprintf(format, args...))
}

// await waits until ok returns true or over is closed.
func (c *played) await(over <-chan struct{}, ok func() bool) {
	for {
		c.mu.Lock()
		done, changed := ok(), c.changed
		c.mu.Unlock()
		if done {
			return
		}
		select {
		case <-changed:
		case <-over:
			return
		}
	}
}

// judge compares the result of a call with the case.
func (c *played) judge(result []byte) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !same(result, c.Result) {
		c.fault("it ended with %s, want %s", result, c.Result)
	}
	if c.runs != c.Runs {
		c.fault("%d runs, want %d", c.runs, c.Runs)
	}
	if c.came < len(c.Calls) {
		c.fault("the calls %q are missing", c.Calls[c.came:])
	}
	c.judged, c.told = true, len(c.wrong)
	return append([]string{}, c.wrong...)
}

// node is one simulated node of the cluster.
type node struct {
	*player
	name string
}

func (n *node) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	began := time.Now()
	op, data := strings.CutPrefix(r.URL.Path, "/v1/namespaces/default/")
	b, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}

	var of struct {
		Key string `json:"key"`
	}
	_ = json.Unmarshal(b, &of)
	c := n.cases[of.Key]
	if !data || r.Method != http.MethodPost || c == nil {
		http.NotFound(w, r) // for clients that call other paths
		return
	}

	if op == "abandon" { // the cases are those of a cluster below feature level 6
		w.Header().Set("Content-Type", "application/problem+json")
		w.Header().Set("Onced-Node", n.name)
		w.WriteHeader(http.StatusNotFound)
		_ = json.MarshalWrite(w, &idem.Problem{Code: idem.CodeRouteNotFound, Status: http.StatusNotFound, Title: "No such route"})
		return
	}

	does, attempt := c.take(n.name, op, b, r, began)
	if does == nil {
		http.Error(w, "this call is not in the case", http.StatusServiceUnavailable)
		return
	}
	defer c.count() // even if the connection is closed here
	time.Sleep(time.Duration(does.DelayMs) * time.Millisecond)
	c.answer(w, does, op, attempt)
}

// count counts a response, and wakes those who wait for one.
func (c *played) count() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.answered++
	close(c.changed)
	c.changed = make(chan struct{})
}

// take checks a call. It returns the reply, or nil if the case has none, and the
// attempt that the call belongs to.
func (c *played) take(node, op string, body []byte, r *http.Request, now time.Time) (does *reply, attempt string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.refused() && op == "reserve" {
		return &reply{Refuse: idem.CodeInvalidRequest, Status: http.StatusBadRequest}, ""
	}

	nth := c.came
	c.came++
	if nth >= len(c.Calls) {
		c.fault("call %d is %s %s, want none", nth+1, node, op)
		return nil, ""
	}
	want := strings.SplitN(c.Calls[nth], " ", 3)
	if want[0] != node || want[1] != op {
		c.fault("call %d is %s %s, want %s", nth+1, node, op, c.Calls[nth])
	}

	special := ""
	if len(want) > 2 {
		special = want[2]
	}
	if special == "later" && now.Before(c.later) {
		c.fault("call %d comes %s before its node wanted to be asked again", nth+1, c.later.Sub(now))
	}

	if media := r.Header.Get("Content-Type"); media != "application/json" {
		c.fault("call %d has the Content-Type %q", nth+1, media)
	}
	wantToken := ""
	if c.Token != "" {
		wantToken = "Bearer " + c.Token
	}
	if got := r.Header.Get("Authorization"); got != wantToken {
		c.fault("call %d has the Authorization %q", nth+1, got)
	}
	if _, err := idem.ParseDuration("Onced-Timeout", r.Header.Get("Onced-Timeout"), time.Millisecond, time.Minute); err != nil {
		c.fault("call %d: %s", nth+1, err.Detail)
	}
	if got := r.Header.Get(idem.LineageHeader); got != c.lineage {
		c.fault("call %d has the Onced-Lineage %q, want %q", nth+1, got, c.lineage)
	}

	if op == "reserve" {
		c.checkReserve(nth, body, r.Header, special == "anew")
	} else {
		c.checkSettle(nth, op, body, special == "without response")
	}

	does = &c.Server[nth]
	if does.Grant != "" && does.AttemptID == "" && does.Key == "" && !does.Cut {
		c.token = does.Grant
	}
	c.time = c.time || does.Headers["Onced-Time"] != ""
	c.lineage = cmp.Or(c.lineage, does.Headers[idem.LineageHeader])
	if does.RetryAfterMs > 0 {
		c.later = now.Add(time.Duration(does.RetryAfterMs) * time.Millisecond)
	}
	if len(c.attempts) > 0 {
		attempt = c.attempts[len(c.attempts)-1]
	}
	return does, attempt
}

func (c *played) checkReserve(nth int, body []byte, h http.Header, anew bool) {
	var w idem.ReserveRequest
	if err := idem.Unmarshal(body, &w); err != nil {
		c.fault("call %d: %s", nth+1, err.Detail)
		return
	}

	if err := idem.CheckAttemptID(w.AttemptID); err != nil || w.AttemptID == "" {
		c.fault("call %d has the attemptId %q", nth+1, w.AttemptID)
	}
	known := slices.Contains(c.attempts, w.AttemptID)
	if known == (anew || len(c.attempts) == 0) {
		c.fault("call %d has the attemptId %q, after %q", nth+1, w.AttemptID, c.attempts)
	}
	c.attempts = append(c.attempts, w.AttemptID)

	digest := w.RequestHash
	if len(w.Request) > 0 || digest == "" {
		digest, _ = idem.Digest(w.Request)
	}
	if digest != c.digest {
		c.fault("call %d is for the request %s, want %s", nth+1, digest, c.digest)
	}
	if w.Operation != "vector" {
		c.fault("call %d is for the operation %q", nth+1, w.Operation)
	}

	if (w.Wait != "") != (c.Wait != "") {
		c.fault("call %d waits %q, want %q", nth+1, w.Wait, c.Wait)
	}
	if _, err := time.Parse(time.RFC3339, h.Get("Onced-Deadline")); c.time && err != nil {
		c.fault("call %d has the Onced-Deadline %q, though the time is known", nth+1, h.Get("Onced-Deadline"))
	}
}

func (c *played) checkSettle(nth int, op string, body []byte, omitted bool) {
	var w idem.SettleRequest
	if err := idem.Unmarshal(body, &w); err != nil {
		c.fault("call %d: %s", nth+1, err.Detail)
		return
	}
	if w.Token == nil || *w.Token != c.token {
		c.fault("call %d has another token than %s", nth+1, c.token)
	}
	want := c.Run.Returns
	switch op {
	case "fail":
		want = c.Run.Response
		if w.ErrorCode != c.Run.Code {
			c.fault("call %d fails with %q", nth+1, w.ErrorCode)
		}
	case "commit":
	default:
		return
	}
	if omitted != w.ResponseOmitted || !omitted && !same(want, w.Response) {
		c.fault("call %d records %s (omitted: %t), want %s", nth+1, w.Response, w.ResponseOmitted, want)
	}
}
