package httpapi

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// discardResponseWriter is a ResponseWriter that does nothing.
type discardResponseWriter struct {
	h      http.Header
	status int
	n      int
}

func (w *discardResponseWriter) Header() http.Header         { return w.h }
func (w *discardResponseWriter) WriteHeader(status int)      { w.status = status }
func (w *discardResponseWriter) Write(p []byte) (int, error) { w.n += len(p); return len(p), nil }

// SetReadDeadline exists because net/http's writer has it.
func (w *discardResponseWriter) SetReadDeadline(time.Time) error { return nil }

func (w *discardResponseWriter) reset() {
	clear(w.h)
	w.status, w.n = 0, 0
}

type nopCloserBody struct{ *bytes.Reader }

func (nopCloserBody) Close() error { return nil }

func newBenchRequest(path string, body []byte) (*http.Request, *bytes.Reader) {
	rd := bytes.NewReader(body)
	return &http.Request{
		Method: "POST", URL: &url.URL{Path: path}, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header: http.Header{"Content-Type": {"application/json"}}, Body: nopCloserBody{rd}, ContentLength: int64(len(body)),
	}, rd
}

const benchReserveBody = `{"key":"bench-key-0123456789012345678901234567","operation":"payments.charge",` +
	`"request":{"amount":1250,"currency":"EUR"},"attemptId":"5f0c1d9e7a3b48c2a1d4"}`

func BenchmarkDecodeReserve(b *testing.B) {
	s := New(Options{Node: newFakeNode()})
	c := &call{srv: s, r: &http.Request{}, credential: anonymousAdmin, namespace: "default", correlationID: "corr-1"}
	data := []byte(benchReserveBody)
	var members []idem.Member
	b.ReportAllocs()
	for b.Loop() {
		var it keyOperation
		in := undecodedOperation{data: data}
		members, in.plain = idem.PlainMembers(members[:0], data)
		in.members = members
		if err := decodeReserve(c, &in, &it); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkDecodeCommit(b *testing.B) {
	s := New(Options{Node: newFakeNode()})
	c := &call{srv: s, credential: anonymousAdmin, namespace: "default", correlationID: "corr-1", timeout: time.Second}
	c.r, _ = newBenchRequest("/", nil)
	data := []byte(benchCommitBody)
	var members []idem.Member
	b.ReportAllocs()
	for b.Loop() {
		var it keyOperation
		in := undecodedOperation{data: data}
		members, in.plain = idem.PlainMembers(members[:0], data)
		in.members = members
		if err := decodeCommit(c, &in, &it); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkRespond(b *testing.B) {
	s := New(Options{Node: newFakeNode()})
	w := &discardResponseWriter{h: http.Header{}}
	r, _ := newBenchRequest("/", nil)
	c := &call{srv: s, credential: anonymousAdmin, w: w, r: r, namespace: "default", correlationID: "corr-1"}
	rec := &fsm.Record{
		Namespace: "default", Key: "bench-key-0001", Operation: "op", RequestDigest: "sha256-74234e98afe7498fb5daf1f36ac2d78acc339464f950703b8c019892f982b90b",
		Status: fsm.Committed, AttemptID: attemptA, Token: 1796052345678901, Attempt: 1, Version: 2, CreatedAt: testStartTime, SettledAt: testStartTime,
		ExpiresAt: testStartTime.Add(time.Hour), RetainedUntil: testStartTime.Add(2 * time.Hour),
		HasResponse: true, Response: []byte(`{"chargeId":"ch_1","amount":12.50}`),
	}
	d := &fsm.Decision{Index: 7, Time: testStartTime, Results: []fsm.Result{{Outcome: fsm.OutcomeReplayed, Record: rec}}}
	it := keyOperation{op: "reserve", cmd: &fsm.Command{Op: fsmpb.Op_OP_RESERVE}}
	b.ReportAllocs()
	for b.Loop() {
		w.reset()
		c.sendReply(c.replyForResult(&it, d, &d.Results[0]))
	}
}

// BenchmarkReplayedReserve measures a duplicate in ServeHTTP, including the state
// machine's decision, but without net/http.
func BenchmarkReplayedReserve(b *testing.B) {
	node := newFakeNode()
	s := New(Options{Node: &localReplayNode{node}})
	w := &discardResponseWriter{h: http.Header{}}
	ask := func(op string, body []byte) {
		r, _ := newBenchRequest("/v1/namespaces/default/"+op, body)
		s.ServeHTTP(w, r)
	}
	ask("reserve", []byte(benchReserveBody))
	node.mu.Lock()
	rec, _ := node.machine.Record("default", "bench-key-0123456789012345678901234567")
	node.mu.Unlock()
	ask("commit", []byte(`{"key":"bench-key-0123456789012345678901234567","token":"`+itoa(rec.Token)+
		`","response":{"chargeId":"ch_1","amount":12.50,"currency":"EUR","status":"ok"}}`))
	r, rd := newBenchRequest("/v1/namespaces/default/reserve", []byte(benchReserveBody))
	b.ReportAllocs()
	for b.Loop() {
		w.reset()
		_, _ = rd.Seek(0, io.SeekStart)
		s.ServeHTTP(w, r)
		if w.status != 200 {
			b.Fatalf("replayed reserve: status = %d, want 200", w.status)
		}
	}
}

// BenchmarkRepeatedVerdict measures a refused resolve, for which the node searches its audit trail.
func BenchmarkRepeatedVerdict(b *testing.B) {
	for _, entries := range []int{100, fsm.AuditKeptPeople} {
		b.Run(fmt.Sprint("entries=", entries), func(b *testing.B) {
			ts := startTestServer(b)
			verdictOn := func(key string) string {
				token := ts.reserveKey(key, attemptA)
				ts.node.advanceClock(time.Hour)
				return `{"key":"` + key + `","token":"` + token + `","verdict":"not_applied","reason":"seen","actor":"ann"}`
			}
			for i := range entries {
				change := &fsm.Command{Op: fsmpb.Op_OP_RESERVE, Namespace: "default", Key: fmt.Sprintf("other-%06d", i), AttemptId: attemptA, RequestDigest: emptyRequestDigest()}
				d, _ := ts.node.Propose(b.Context(), []*fsm.Command{change}, 0)
				ts.node.advanceClock(time.Minute)
				change = &fsm.Command{
					Op: fsmpb.Op_OP_RESOLVE, Namespace: "default", Key: change.Key, Token: d.Results[0].Record.Token,
					Verdict: fsmpb.Verdict_VERDICT_NOT_APPLIED, Reason: "seen", Actor: "bob",
				}
				if d, _ = ts.node.Propose(b.Context(), []*fsm.Command{change}, 0); d.Results[0].Code != "" {
					b.Fatal(d.Results[0].Code)
				}
			}
			verdict := verdictOn("order-0001")
			ts.postOp("resolve", verdict).wantStatus(200)
			ts.reserveKey("order-0001", attemptB)
			for b.Loop() {
				ts.postOp("resolve", verdict).wantDetail("was already recorded")
			}
		})
	}
}
