package e2e

import (
	"context"
	"encoding/json/jsontext"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/internal/lab/nodetest"
)

// callUntilDecided repeats a call until it is decided, and returns the decision. After a 503 or
// no response it tries the next node, with the same attemptId or token, and counts that in seen.
func (n *nodesAPI) callUntilDecided(t testing.TB, i int, op string, m map[string]any, seen *undecidedCounts) *apiResponse {
	deadline := time.Now().Add(60 * time.Second)
	for ; ; i++ {
		a := n.callOperation(i%3, "default", op, m, "Onced-Timeout", timeoutForTry(i))
		if seen.isDecidedElseCount(t, a, op+" "+toJSON(m)) {
			return a
		}
		if time.Now().After(deadline) {
			t.Errorf("no decision within 60 s: %s %s: %s", op, toJSON(m), a)
			return a
		}
		sleepBeforeRetry()
	}
}

// timeoutForTry returns the timeout of try i. Every fourth is so short that a
// change of leader leaves the caller without a decision.
func timeoutForTry(i int) string {
	if i%4 == 3 {
		return "150ms"
	}
	return "2s"
}

// undecidedCounts counts the calls that ended without a decision.
type undecidedCounts struct{ noResponse, unknown, notApplied atomic.Int64 }

// isDecidedElseCount reports whether a is a decision. If not, it counts the call, and checks
// the fields of a 503.
func (u *undecidedCounts) isDecidedElseCount(t testing.TB, a *apiResponse, what string) bool {
	switch {
	case a.err != nil:
		u.noResponse.Add(1)
	case a.status != 503:
		return true
	case a.Code != "idempotency_unavailable" && a.Code != "overloaded", !a.Retryable, a.RetryAfterMs < 1:
		t.Errorf("%s: got %s, want a 503 to be unavailable or overloaded, retryable, and with retryAfterMs", what, a)
	case a.Applied == "unknown":
		u.unknown.Add(1)
	case a.Applied == "no":
		u.notApplied.Add(1)
	default:
		t.Errorf("%s: 503 that does not say whether it was applied: %s", what, a)
	}
	return false
}

func (u *undecidedCounts) String() string {
	return fmt.Sprintf("%d cut off, %d unknown, %d surely not applied", u.noResponse.Load(), u.unknown.Load(), u.notApplied.Load())
}

// ackedCommit is one acknowledged commit.
type ackedCommit struct {
	key, token string
	request    int
	response   string
}

// writeLoad is callers that reserve and commit fresh keys on all nodes, without a pause, and
// remember what was acknowledged and when.
type writeLoad struct {
	n     *nodesAPI
	seen  undecidedCounts
	stop  chan struct{}
	group sync.WaitGroup

	mu    sync.Mutex
	acks  []ackedCommit
	times []time.Time // of each acknowledgement, reserves and commits
}

func startWriteLoad(t *testing.T, n *nodesAPI, clients int, prefix string) *writeLoad {
	w := &writeLoad{n: n, stop: make(chan struct{})}
	for c := range clients {
		w.group.Go(func() { w.reserveAndCommitUntilStopped(t, c, prefix) })
	}
	return w
}

func (w *writeLoad) reserveAndCommitUntilStopped(t *testing.T, client int, prefix string) {
	newest := ""
	for k := 0; ; k++ {
		select {
		case <-w.stop:
			return
		default:
		}

		a := ackedCommit{key: fmt.Sprintf("%s-%03d-%06d", prefix, client, k), request: k, response: fmt.Sprintf("done %d/%d", client, k)}
		attempt := fmt.Sprintf("attempt-%x", rand.Uint64())
		grant := w.n.callUntilDecided(t, client+k, "reserve", map[string]any{"key": a.key, "attemptId": attempt, "request": k, "lease": "5m"}, &w.seen)
		if grant.status != 201 || grant.Attempt != 1 || grant.AttemptID != attempt {
			t.Errorf("reserve of a new key: got %s, want 201 with attempt 1 and attemptId %s", grant, attempt)
			return
		}
		w.recordAckTime()

		if a.token = grant.Token; newest != "" && !isHigherToken(a.token, newest) {
			t.Errorf("fencing token %s was granted after %s, want a higher one", a.token, newest)
		}
		newest = a.token

		done := w.n.callUntilDecided(t, client+k+1, "commit", map[string]any{"key": a.key, "token": a.token, "response": a.response}, &w.seen)
		if done.status != 200 || done.Outcome != "committed" {
			t.Errorf("commit by the holder: got %s, want 200 committed", done)
			return
		}
		w.recordAckTime()
		w.mu.Lock()
		w.acks = append(w.acks, a)
		w.mu.Unlock()
	}
}

func (w *writeLoad) recordAckTime() {
	now := time.Now()
	w.mu.Lock()
	w.times = append(w.times, now)
	w.mu.Unlock()
}

func (w *writeLoad) ackCount() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.times)
}

// stopAndWait stops the writers; those under way come to their end first.
func (w *writeLoad) stopAndWait() {
	close(w.stop)
	w.group.Wait()
	slices.SortFunc(w.times, time.Time.Compare)
}

// longestAckGap returns the longest time without an acknowledgement between two moments.
func (w *writeLoad) longestAckGap(from, to time.Time) (longest time.Duration) {
	last := from
	for _, at := range w.times {
		if at.Before(from) || at.After(to) {
			continue
		}
		longest, last = max(longest, at.Sub(last)), at
	}
	return longest
}

// wantCommitsReplayed checks that each node replays every acknowledged commit with the same record.
func (n *nodesAPI) wantCommitsReplayed(t *testing.T, acks []ackedCommit) {
	t.Helper()
	n.awaitSameState(0, 1, 2)

	var first []string
	for i := range 3 {
		var items []map[string]any
		for _, a := range acks {
			items = append(items, map[string]any{"op": "reserve", "key": a.key, "request": a.request, "attemptId": "verify-attempt-0001"})
		}
		for k, a := range n.batch(i, "default", items) {
			want := acks[k]
			if a.status != 200 || a.Outcome != "replayed" || a.Record.Status != "committed" || a.Record.Attempt != 1 ||
				string(a.Record.Response) != strconv.Quote(want.response) {
				t.Errorf("acknowledged commit of %s, from n%d: %s, want %q", want.key, i+1, a, want.response)
				continue
			}
			record := toJSON(withoutReplayCount(a.Record))
			if i == 0 {
				first = append(first, record)
			} else if k < len(first) && record != first[k] {
				t.Errorf("n%d replays %s, want the same as n1: %s", i+1, record, first[k])
			}
		}

		// Some are also sent as single calls, in case only batches replay them.
		for k := 0; k < len(acks); k += max(1, len(acks)/50) {
			a := n.callOperation(i, "default", "reserve", map[string]any{"key": acks[k].key, "request": acks[k].request})
			if a.status != 200 || string(a.Record.Response) != strconv.Quote(acks[k].response) {
				t.Errorf("acknowledged commit of %s, from n%d: got %s, want a replay of %q", acks[k].key, i+1, a, acks[k].response)
			}
		}

		if len(acks) > 0 {
			r := n.readRecord(i, "default", acks[0].key)
			if r == nil || r.Token != acks[0].token || jsontext.Value(r.Response).Kind() != '"' {
				t.Errorf("record %s from n%d = %s, want token %s and a string response", acks[0].key, i+1, recordJSON(r), acks[0].token)
			}
		}
	}

	tokens := map[string]string{}
	for _, a := range acks {
		if tokens[a.token] != "" {
			t.Errorf("token %s was given to %s and %s", a.token, tokens[a.token], a.key)
		}
		tokens[a.token] = a.key
	}
}

// sleepBeforeRetry is the pause before a call is sent again.
func sleepBeforeRetry() {
	timer := time.NewTimer(3 * time.Millisecond)
	<-timer.C
}

// startClientLoad has callers reserve keys through package client until end, which first
// waits for some more calls. None may fail.
func startClientLoad(t *testing.T, name string, options ...client.Option) (end func()) {
	t.Helper()
	c, err := client.New(options...)
	if err != nil {
		t.Fatal(err)
	}
	var calls atomic.Int64
	var callers sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	for caller := range 3 {
		callers.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				_, err := c.Reserve(context.WithoutCancel(ctx), client.ReserveRequest{Key: fmt.Sprintf("%s-%d-%06d", name, caller, n)})
				if err != nil {
					t.Errorf("%s, call %d: %v", name, n, err)
					return
				}
				calls.Add(1)
			}
		})
	}
	return func() {
		enough := calls.Load() + 20
		nodetest.Eventually(t, "20 more reserves succeed", func() bool { return calls.Load() > enough || t.Failed() })
		cancel()
		callers.Wait()
		_ = c.Close()
	}
}

func sleepFor(d time.Duration) {
	timer := time.NewTimer(d)
	<-timer.C
}
