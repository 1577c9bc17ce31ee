package httpapi

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// fixedResultNode decides nothing: every command gets the same result.
type fixedResultNode struct {
	*fakeNode
	result  fsm.Result
	results []fsm.Result
}

func (n *fixedResultNode) Leader() string { return "n1" }

func (n *fixedResultNode) ProposeForCaller(ctx context.Context, _ fsm.Basis, cmds []*fsm.Command, _ fsm.ProposeOptions) (*fsm.Decision, error) {
	_, _ = ctx.Deadline() // all that a response from memory needs
	n.results = n.results[:0]
	for range cmds {
		n.results = append(n.results, n.result)
	}
	return &fsm.Decision{Index: 123_456, Time: testStartTime.Add(time.Minute), Results: n.results}, nil
}

func (n *fixedResultNode) Read(_ context.Context, _ fsm.ReadOptions, f func(*fsm.Machine, fsm.Moment)) (uint64, fsm.Time, error) {
	f(n.machine, n.currentMoment())
	return 123_456, n.clock, nil
}

func (n *fixedResultNode) View() *fsm.View {
	return n.machine.View()
}

const benchCommitBody = `{"key":"bench-key-0123456789012345678901234567","token":"1796052345678901",` +
	`"response":{"chargeId":"ch_1","amount":12.50,"currency":"EUR","status":"ok"}}`

// BenchmarkServe measures what this package adds to a call: all of ServeHTTP, without
// net/http and with a node that does nothing.
func BenchmarkServe(b *testing.B) {
	pending := &fsm.Record{
		Namespace: "default", Key: "bench-key-0123456789012345678901234567", Operation: "payments.charge",
		RequestDigest: "sha256-74234e98afe7498fb5daf1f36ac2d78acc339464f950703b8c019892f982b90b",
		Status:        fsm.Pending, AttemptID: attemptA, Token: 1796052345678901, Attempt: 1, Version: 1,
		CreatedAt: testStartTime, ClaimedAt: testStartTime, LeaseExpiresAt: testStartTime.Add(2 * time.Minute), CorrelationID: "corr-0123456789abcdef",
	}
	done := *pending
	done.Status, done.Version, done.SettledAt, done.LeaseExpiresAt = fsm.Committed, 2, testStartTime, testStartTime
	done.ExpiresAt, done.RetainedUntil = testStartTime.Add(time.Hour), testStartTime.Add(2*time.Hour)
	done.HasResponse, done.Response = true, []byte(`{"chargeId":"ch_1","amount":12.50,"currency":"EUR","status":"ok"}`)

	batchOf50 := func(item string) string {
		item = strings.Replace(item, "{", `{"op":"reserve",`, 1)
		if strings.Contains(item, "token") {
			item = strings.Replace(item, "reserve", "commit", 1)
		}
		return `{"operations":[` + strings.Repeat(item+",", 49) + item + `]}`
	}

	for _, c := range []struct {
		name, op, body string
		status         int
		result         fsm.Result
	}{
		{
			"reserve", "reserve", benchReserveBody, 201,
			fsm.Result{Outcome: fsm.OutcomeReserved, Record: pending, Changed: true, LeaseRemaining: 30 * time.Second},
		},
		{"replay", "reserve", benchReserveBody, 200, fsm.Result{Outcome: fsm.OutcomeReplayed, Record: &done}},
		{"inflight", "reserve", benchReserveBody, 409, fsm.Result{Code: idem.CodeInFlight, Record: pending, RetryAfter: 30 * time.Second}},
		{"commit", "commit", benchCommitBody, 200, fsm.Result{Outcome: fsm.OutcomeCommitted, Record: &done, Changed: true}},
		{
			"batch50reserve", "batch", batchOf50(benchReserveBody), 200,
			fsm.Result{Outcome: fsm.OutcomeReserved, Record: pending, Changed: true, LeaseRemaining: 30 * time.Second},
		},
		{"batch50replay", "batch", batchOf50(benchReserveBody), 200, fsm.Result{Outcome: fsm.OutcomeReplayed, Record: &done}},
		{"batch50commit", "batch", batchOf50(benchCommitBody), 200, fsm.Result{Outcome: fsm.OutcomeCommitted, Record: &done, Changed: true}},
	} {
		b.Run(c.name, func(b *testing.B) {
			s := New(Options{Node: &fixedResultNode{fakeNode: newFakeNode(), result: c.result}})
			w := &discardResponseWriter{h: map[string][]string{}}
			r, rd := newBenchRequest("/v1/namespaces/default/"+c.op, []byte(c.body))
			b.ReportAllocs()
			for b.Loop() {
				w.reset()
				_, _ = rd.Seek(0, io.SeekStart)
				s.ServeHTTP(w, r)
				if w.status != c.status {
					b.Fatalf("%s: status = %d, want %d", c.op, w.status, c.status)
				}
			}
		})
	}
}
