package e2e

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// keyInState is one key in one state of the matrix, on its way through one cell.
type keyInState struct {
	nodes   *nodesAPI
	ns, key string
	state   string
	verdict string // commit or fail: how it was settled, where it was
	token   string // of its latest claim; of nobody where it has none
	attempt string // of its latest claim, or the one that will ask first
}

func (s *keyInState) readRecord(i int) *idem.Record { return s.nodes.readRecord(i, s.ns, s.key) }

// ownAttemptID returns the id of the attempt that made the subject's latest claim.
func (s *keyInState) ownAttemptID() string { return "attempt-of-" + s.key[:min(100, len(s.key))] }

// settleBody returns the commit or fail that settles a subject.
func settleBody(verdict, key, token, id string) map[string]any {
	m := map[string]any{"op": verdict, "key": key, "token": token, "response": map[string]any{"id": id, "secret": "s3cr3t"}}
	if verdict == "fail" {
		m["errorCode"] = "REFUSED-" + id
	}
	return m
}

// uuidV7At returns a random UUIDv7 key with the given time.
func uuidV7At(at time.Time) string {
	var u [16]byte
	_, _ = rand.Read(u[:])
	ms := uint64(at.UnixMilli())
	for i := range 6 {
		u[i] = byte(ms >> (40 - 8*i))
	}
	u[6], u[8] = u[6]&0x0f|0x70, u[8]&0x3f|0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", u[:4], u[4:6], u[6:8], u[8:10], u[10:])
}

// reserveBodyLeadingToState returns the reserve that leads to a state. Its lease or ttl is tiny if
// the state begins when that has ended.
func reserveBodyLeadingToState(state, key, attempt string) map[string]any {
	m := map[string]any{
		"op": "reserve", "key": key, "attemptId": attempt,
		"operation": "pay", "request": map[string]any{"amount": 10}, "lease": "2m",
	}
	switch state {
	case "U", "L":
		m["lease"] = "1ms"
	case "E", "X":
		m["ttl"] = "1ms"
	}
	return m
}

// isInState reports whether a record, as GET shows it, is in a state of the matrix.
func isInState(state string, r *idem.Record) bool {
	switch state {
	case "A", "H":
		return r == nil
	case "P":
		return r != nil && r.Status == "pending" && !r.Takeover
	case "U":
		return r != nil && r.Status == "uncertain" && !r.Takeover
	case "L":
		return r != nil && r.Status == "uncertain" && r.Takeover
	case "S":
		return r != nil && (r.Status == "committed" || r.Status == "failed") && r.Verdict == ""
	case "E", "X":
		return r != nil && r.Status == "expired" && (r.Verdict == "committed" || r.Verdict == "failed") && len(r.Response) == 0
	case "R":
		return r != nil && r.Status == "released"
	case "C":
		return r != nil && r.Status == "cancelled" && r.Token == ""
	case "K":
		return r != nil && r.Status == "cancelled" && r.Token != ""
	}
	return false
}

// putKeysInStates brings subjects into their states, all through node i, in batches.
func putKeysInStates(n *nodesAPI, i int, ns string, subjects []*keyInState) {
	n.t.Helper()
	step := func(status int, f func(s *keyInState) map[string]any) {
		n.t.Helper()
		var items []map[string]any
		var whose []*keyInState
		for _, s := range subjects {
			if m := f(s); m != nil {
				items, whose = append(items, m), append(whose, s)
			}
		}

		for k, a := range n.batch(i, ns, items) {
			if a.status != status {
				n.t.Fatalf("setting up state %s with %s: got %s, want %d", whose[k].state, toJSON(items[k]), a, status)
			}
			if a.Outcome == "reserved" {
				whose[k].token = a.Token
			}
		}
	}

	step(201, func(s *keyInState) map[string]any {
		s.token, s.attempt = "77", s.ownAttemptID()
		switch s.state {
		case "A", "H", "C":
			return nil
		}
		return reserveBodyLeadingToState(s.state, s.key, s.ownAttemptID())
	})

	step(200, func(s *keyInState) map[string]any {
		switch s.state {
		case "S", "E", "X":
			return settleBody(s.verdict, s.key, s.token, "o1")
		case "R", "K":
			return map[string]any{"op": "release", "key": s.key, "token": s.token}
		}
		return nil
	})

	step(200, func(s *keyInState) map[string]any {
		if s.state == "C" || s.state == "K" {
			return map[string]any{"op": "cancel", "key": s.key, "reason": "matrix"}
		}
		return nil
	})

	// Leases and ttls end by log time, so poll until the last subject of each state has reached it.
	last := map[string]*keyInState{}
	for _, s := range subjects {
		last[s.state] = s
	}
	for state, status := range map[string]string{"U": "uncertain", "L": "uncertain", "E": "expired", "X": "expired"} {
		if s := last[state]; s != nil {
			nodetest.Eventually(n.t, ns+"/"+s.key+" is "+status, func() bool { return s.readRecord(i).Status == status })
		}
	}
	sweepAll(n)
}

// sweepAll sweeps all that is due, so that no sweep changes a record while a cell is checked.
func sweepAll(n *nodesAPI) {
	n.t.Helper()
	nodetest.Eventually(n.t, "nothing is left to sweep", func() bool {
		a := n.requireResponseStatus(200, n.do(0, "POST", "/v1/sweep", ""))
		return strings.TrimSpace(string(a.raw)) == `{"removed":0,"more":false}`
	})
}

// raiseHorizonBySweepingAKey makes a namespace forget a settled key whose policy was
// onExpired reject, so that keys born before now are expired for ever. The
// namespace must keep nothing beyond the ttl (retention 0).
func raiseHorizonBySweepingAKey(n *nodesAPI, ns string) {
	n.t.Helper()
	key := uuidV7At(time.Now().Add(-time.Minute))
	s := &keyInState{nodes: n, ns: ns, key: key, state: "E", verdict: "commit"}
	token := n.requireResponseStatus(201, n.callOperation(0, ns, "reserve",
		withoutField(reserveBodyLeadingToState("E", key, s.ownAttemptID()), "op"))).Token
	n.requireResponseStatus(200, n.callOperation(0, ns, "commit", map[string]any{"key": key, "token": token}))
	nodetest.Eventually(n.t, "the sweep removes the expired key", func() bool {
		n.requireResponseStatus(200, n.do(0, "POST", "/v1/sweep", ""))
		return s.readRecord(0) == nil
	})
}

// newKeyForState returns a key for a state: absent keys are sometimes UUIDv7 born
// after the horizon and sometimes opaque, forgotten ones are UUIDv7 born
// before it.
func newKeyForState(t testing.TB, state string, n int) string {
	switch {
	case state == "H":
		return uuidV7At(time.Now().Add(-time.Duration(1+n) * time.Minute))
	case state == "A" && n%2 == 0:
		return uuidV7At(time.Now().Add(time.Minute))
	}
	return fmt.Sprintf("matrix-%s-%05d", state, n)
}
