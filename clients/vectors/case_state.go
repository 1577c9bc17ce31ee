package main

import (
	"cmp"
	"encoding/json/v2"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/onced/onced/idem"
)

// caseState is a case in progress.
type caseState struct {
	*vector
	Key string

	mu            sync.Mutex // guards all below
	changed       chan struct{}
	received      int // number of calls
	answered      int
	runs          int
	failures      []string
	reported      int // how many failures were reported with the result
	resultChecked bool

	attempts       []string  // attemptIds, the latest last
	token          string    // the latest token
	knowsLogTime   bool      // the client knows log time
	lineage        string    // the first that the client has received
	retryNotBefore time.Time // the latest Retry-After
}

func (c *caseState) failf(format string, args ...any) {
	c.failures = append(c.failures, fmt.Sprintf(format, args...))
}

// waitUntil waits until ok returns true or over is closed.
func (c *caseState) waitUntil(over <-chan struct{}, ok func() bool) {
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

// checkResult compares the result of a call with the case.
func (c *caseState) checkResult(result []byte) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !sameCanonicalJSON(result, c.Result) {
		c.failf("it ended with %s, want %s", result, c.Result)
	}
	if c.runs != c.Runs {
		c.failf("%d runs, want %d", c.runs, c.Runs)
	}
	if c.received < len(c.Calls) {
		c.failf("the calls %q are missing", c.Calls[c.received:])
	}
	c.resultChecked, c.reported = true, len(c.failures)
	return append([]string{}, c.failures...)
}

// simulatedNode is one simulated node of the cluster.
type simulatedNode struct {
	*simulator
	name string
}

func (n *simulatedNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	began := time.Now()
	op, inNamespace := strings.CutPrefix(r.URL.Path, "/v1/namespaces/default/")
	b, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}

	var body struct {
		Key string `json:"key"`
	}
	_ = json.Unmarshal(b, &body)
	c := n.cases[body.Key]
	if !inNamespace || r.Method != http.MethodPost || c == nil {
		http.NotFound(w, r) // for clients that call other paths
		return
	}

	scripted, attempt := c.checkCallAndPickReply(n.name, op, b, r, began)
	if scripted == nil {
		http.Error(w, "this call is not in the case", http.StatusServiceUnavailable)
		return
	}
	defer c.countResponse() // even if the connection is closed here
	time.Sleep(time.Duration(scripted.DelayMs) * time.Millisecond)
	c.writeReply(w, scripted, op, attempt)
}

// countResponse counts a response, and wakes those who wait for one.
func (c *caseState) countResponse() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.answered++
	close(c.changed)
	c.changed = make(chan struct{})
}

// checkCallAndPickReply checks a call. It returns the reply, or nil if the case has none, and the
// attempt that the call belongs to.
func (c *caseState) checkCallAndPickReply(node, op string, body []byte, r *http.Request, now time.Time) (scripted *scriptedReply, attempt string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.hasInvalidRequest() && op == "reserve" {
		return &scriptedReply{Refuse: idem.CodeInvalidRequest, Status: http.StatusBadRequest}, ""
	}

	nth := c.received
	c.received++
	if nth >= len(c.Calls) {
		c.failf("call %d is %s %s, want none", nth+1, node, op)
		return nil, ""
	}
	want := strings.SplitN(c.Calls[nth], " ", 3)
	if want[0] != node || want[1] != op {
		c.failf("call %d is %s %s, want %s", nth+1, node, op, c.Calls[nth])
	}

	special := ""
	if len(want) > 2 {
		special = want[2]
	}
	if special == "later" && now.Before(c.retryNotBefore) {
		c.failf("call %d comes %s before its node wanted to be asked again", nth+1, c.retryNotBefore.Sub(now))
	}

	if media := r.Header.Get("Content-Type"); media != "application/json" {
		c.failf("call %d has the Content-Type %q", nth+1, media)
	}
	wantToken := ""
	if c.Token != "" {
		wantToken = "Bearer " + c.Token
	}
	if got := r.Header.Get("Authorization"); got != wantToken {
		c.failf("call %d has the Authorization %q", nth+1, got)
	}
	if _, err := idem.ParseDuration("Onced-Timeout", r.Header.Get("Onced-Timeout"), time.Millisecond, time.Minute); err != nil {
		c.failf("call %d: %s", nth+1, err.Detail)
	}
	if got := r.Header.Get(idem.LineageHeader); got != c.lineage {
		c.failf("call %d has the Onced-Lineage %q, want %q", nth+1, got, c.lineage)
	}

	switch op {
	case "reserve":
		c.checkReserve(nth, body, r.Header, special == "anew")
	case "abandon":
		c.checkAbandon(nth, body)
	default:
		c.checkSettle(nth, op, body, special == "without response")
	}

	scripted = &c.Server[nth]
	if scripted.Grant != "" && scripted.AttemptID == "" && scripted.Key == "" && !scripted.Cut {
		c.token = scripted.Grant
	}
	c.knowsLogTime = c.knowsLogTime || scripted.Headers["Onced-Time"] != ""
	c.lineage = cmp.Or(c.lineage, scripted.Headers[idem.LineageHeader])
	if scripted.RetryAfterMs > 0 {
		c.retryNotBefore = now.Add(time.Duration(scripted.RetryAfterMs) * time.Millisecond)
	}
	if len(c.attempts) > 0 {
		attempt = c.attempts[len(c.attempts)-1]
	}
	return scripted, attempt
}

func (c *caseState) checkReserve(nth int, body []byte, h http.Header, anew bool) {
	var w idem.ReserveRequest
	if err := idem.Unmarshal(body, &w); err != nil {
		c.failf("call %d: %s", nth+1, err.Detail)
		return
	}

	if err := idem.CheckAttemptID(w.AttemptID); err != nil || w.AttemptID == "" {
		c.failf("call %d has the attemptId %q", nth+1, w.AttemptID)
	}
	known := slices.Contains(c.attempts, w.AttemptID)
	if known == (anew || len(c.attempts) == 0) {
		c.failf("call %d has the attemptId %q, after %q", nth+1, w.AttemptID, c.attempts)
	}
	c.attempts = append(c.attempts, w.AttemptID)

	digest := w.RequestHash
	if len(w.Request) > 0 || digest == "" {
		digest, _ = idem.Digest(w.Request)
	}
	if digest != c.digest {
		c.failf("call %d is for the request %s, want %s", nth+1, digest, c.digest)
	}
	if w.Operation != "vector" {
		c.failf("call %d is for the operation %q", nth+1, w.Operation)
	}

	if (w.Wait != "") != (c.Wait != "") {
		c.failf("call %d waits %q, want %q", nth+1, w.Wait, c.Wait)
	}
	if _, err := time.Parse(time.RFC3339, h.Get("Onced-Deadline")); c.knowsLogTime && err != nil {
		c.failf("call %d has the Onced-Deadline %q, though the time is known", nth+1, h.Get("Onced-Deadline"))
	}
}

func (c *caseState) checkAbandon(nth int, body []byte) {
	var w idem.AbandonRequest
	if err := idem.Unmarshal(body, &w); err != nil {
		c.failf("call %d: %s", nth+1, err.Detail)
	} else if !slices.Contains(c.attempts, w.AttemptID) {
		c.failf("call %d abandons the attemptId %q, after %q", nth+1, w.AttemptID, c.attempts)
	}
}

func (c *caseState) checkSettle(nth int, op string, body []byte, omitted bool) {
	var w idem.SettleRequest
	if err := idem.Unmarshal(body, &w); err != nil {
		c.failf("call %d: %s", nth+1, err.Detail)
		return
	}
	if w.Token == nil || *w.Token != c.token {
		c.failf("call %d has another token than %s", nth+1, c.token)
	}
	want := c.Run.Returns
	switch op {
	case "fail":
		want = c.Run.Response
		if w.ErrorCode != c.Run.Code {
			c.failf("call %d fails with %q", nth+1, w.ErrorCode)
		}
	case "commit":
	default:
		return
	}
	if omitted != w.ResponseOmitted || !omitted && !sameCanonicalJSON(want, w.Response) {
		c.failf("call %d records %s (omitted: %t), want %s", nth+1, w.Response, w.ResponseOmitted, want)
	}
}
