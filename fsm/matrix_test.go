package fsm

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/onced/onced/fsm/fsmpb"
)

// matrixStateWords spells out the letters of the states, for failure messages.
var matrixStateWords = map[string]string{
	"A": "absent",
	"H": "absent, before the horizon",
	"P": "pending",
	"U": "uncertain",
	"L": "lapsed, may be taken over",
	"S": "settled",
	"E": "expired",
	"X": "expired, may run again",
	"R": "released",
	"C": "cancelled",
	"K": "cancelled after a release",
}

func describeMatrixState(letter string) string { return letter + " (" + matrixStateWords[letter] + ")" }

// The states of docs/reference/semantics.md, section 11, each made by calls alone. If the key
// has a record, attempt "mine" claimed it with request digestA and operation "pay",
// and settled it with outcome "o1".
var matrixStates = []struct {
	name  string
	build func(g *testMachine, k string, verdict fsmpb.Op)
}{
	{"A", func(g *testMachine, k string, v fsmpb.Op) {}},
	{"H", func(g *testMachine, k string, v fsmpb.Op) {
		other := uuidV7At(t0, 99)
		res := g.mustApply(reserveCmd(other, "gone"))
		g.mustApply(commitCmd(other, res.Record.Token, "o1"))
		g.advanceClock(8 * 24 * time.Hour).mustApply(sweepCmd(0))
	}},
	{"P", func(g *testMachine, k string, v fsmpb.Op) {
		g.mustApply(reserveCmd(k, "mine"))
		g.advanceClock(time.Second)
	}},
	{"U", func(g *testMachine, k string, v fsmpb.Op) {
		g.mustApply(reserveCmd(k, "mine"))
		g.advanceClock(leaseWithMargin)
	}},
	{"L", func(g *testMachine, k string, v fsmpb.Op) {
		g.putNamespace("default", rerunPolicy())
		g.mustApply(reserveCmd(k, "mine"))
		g.advanceClock(leaseWithMargin)
	}},
	{"S", func(g *testMachine, k string, v fsmpb.Op) {
		reserveAndSettle(g, k, v)
		g.advanceClock(24*time.Hour - time.Microsecond)
	}},
	{"E", func(g *testMachine, k string, v fsmpb.Op) { reserveAndSettle(g, k, v); g.advanceClock(24 * time.Hour) }},
	{"X", func(g *testMachine, k string, v fsmpb.Op) {
		g.putNamespace("default", rerunPolicy())
		reserveAndSettle(g, k, v)
		g.advanceClock(24 * time.Hour)
	}},
	{"R", func(g *testMachine, k string, v fsmpb.Op) {
		res := g.mustApply(reserveCmd(k, "mine"))
		g.advanceClock(time.Second).mustApply(releaseCmd(k, res.Record.Token))
	}},
	{"C", func(g *testMachine, k string, v fsmpb.Op) { g.mustApply(cancelCmd(k)); g.advanceClock(time.Second) }},
	{"K", func(g *testMachine, k string, v fsmpb.Op) {
		res := g.mustApply(reserveCmd(k, "mine"))
		g.mustApply(releaseCmd(k, res.Record.Token))
		g.advanceClock(time.Second).mustApply(cancelCmd(k))
	}},
}

func reserveAndSettle(tm *testMachine, k string, v fsmpb.Op) {
	tm.tb.Helper()
	res := tm.mustApply(reserveCmd(k, "mine"))
	tm.advanceClock(time.Second).mustApply(commitOrFailCmd(v, k, res.Record.Token, "o1"))
}

func commitOrFailCmd(v fsmpb.Op, k string, token uint64, digest string) *Command {
	if v == fsmpb.Op_OP_FAIL {
		return failCmd(k, token, digest)
	}
	return commitCmd(k, token, digest)
}

func swapCommitAndFail(v fsmpb.Op) fsmpb.Op {
	if v == fsmpb.Op_OP_FAIL {
		return fsmpb.Op_OP_COMMIT
	}
	return fsmpb.Op_OP_FAIL
}

// stateLetterOfKey returns the column for a record.
func stateLetterOfKey(m *Machine, k string) string {
	r, ok := m.Record("default", k)
	if !ok {
		return "A"
	}
	switch status, _, _ := m.ViewStatus(r, m.Moment()); {
	case status == "pending":
		return "P"
	case status == "uncertain" && canTakeOverAfterLease(r, m.namespaces["default"].ns):
		return "L"
	case status == "uncertain":
		return "U"
	case status == "expired" && canRerunAfterTTL(r, m.namespaces["default"].ns):
		return "X"
	case status == "expired":
		return "E"
	case status == "released":
		return "R"
	case status == "cancelled" && r.Token != 0:
		return "K"
	case status == "cancelled":
		return "C"
	}
	return "S"
}

func resultName(res Result) string {
	switch {
	case res.Code != "":
		return strings.TrimPrefix(strings.TrimPrefix(string(res.Code), "idempotency_"), "key_")
	case res.Outcome == OutcomeReserved && res.Resumed:
		return "resumed"
	case res.Outcome == OutcomeReserved && res.Record.Attempt > 1:
		return "granted+1"
	case res.Outcome == OutcomeReserved:
		return "granted"
	case res.Outcome == OutcomeReplayed:
		return "replayed"
	case res.Outcome == OutcomeUnclaimed:
		return "unclaimed"
	case !res.Changed:
		return "repeat"
	}
	return "ok"
}

func TestMatrixOfEveryCallInEveryState(t *testing.T) {
	t.Parallel()
	type call func(k string, token uint64, v fsmpb.Op) *Command
	with := func(c *Command, f func(*Command)) *Command { f(c); return c }
	verdictOf := func(v fsmpb.Op) fsmpb.Verdict {
		if v == fsmpb.Op_OP_FAIL {
			return fsmpb.Verdict_VERDICT_FAILED
		}
		return fsmpb.Verdict_VERDICT_COMMITTED
	}
	stated := func(k string, token uint64, v fsmpb.Op, digest string) *Command {
		c := commitOrFailCmd(v, k, token, digest)
		c.Op, c.Verdict = fsmpb.Op_OP_RESOLVE, verdictOf(v)
		return c
	}

	const absent = "not_found not_found "
	// Columns: A H P U L S E X R C K. "result>STATE" changes the record.
	rows := []struct {
		name  string
		cells string
		calls []call
	}{
		{
			"reserve, last attemptId, same request",
			"granted>P expired resumed>P resumed>P resumed>P replayed expired granted+1>P attempt_spent cancelled cancelled",
			[]call{func(k string, _ uint64, _ fsmpb.Op) *Command { return reserveCmd(k, "mine") }},
		},
		{
			"reserve, other attemptId, same request",
			"granted>P expired in_flight uncertain granted+1>P replayed expired granted+1>P granted+1>P cancelled cancelled",
			[]call{func(k string, _ uint64, _ fsmpb.Op) *Command { return reserveCmd(k, "other") }},
		},
		{
			"reserve, other request or operation, any attemptId",
			"granted>P expired conflict conflict conflict conflict expired granted+1>P conflict cancelled cancelled",
			[]call{
				func(k string, _ uint64, _ fsmpb.Op) *Command {
					return with(reserveCmd(k, "other"), func(c *Command) { c.RequestDigest = digestB })
				},
				func(k string, _ uint64, _ fsmpb.Op) *Command {
					return with(reserveCmd(k, "mine"), func(c *Command) { c.RequestDigest = digestB })
				},
				func(k string, _ uint64, _ fsmpb.Op) *Command {
					return with(reserveCmd(k, "other"), func(c *Command) { c.Operation = "refund" })
				},
				func(k string, _ uint64, _ fsmpb.Op) *Command {
					return with(reserveCmd(k, "mine"), func(c *Command) { c.Operation = "refund" })
				},
			},
		},
		{
			"commit / fail, last token, first time or same outcome",
			absent + "ok>S ok>S ok>S repeat repeat repeat ok>S stale_token ok>S",
			[]call{func(k string, tok uint64, v fsmpb.Op) *Command { return commitOrFailCmd(v, k, tok, "o1") }},
		},
		{
			"commit / fail, last token, another outcome",
			absent + "ok>S ok>S ok>S already_settled already_settled already_settled ok>S stale_token ok>S",
			[]call{
				func(k string, tok uint64, v fsmpb.Op) *Command { return commitOrFailCmd(v, k, tok, "o2") },
				func(k string, tok uint64, v fsmpb.Op) *Command {
					return commitOrFailCmd(swapCommitAndFail(v), k, tok, "o1")
				},
			},
		},
		{
			"release, last token",
			absent + "ok>R ok>R ok>R already_settled already_settled already_settled repeat stale_token stale_token",
			[]call{func(k string, tok uint64, _ fsmpb.Op) *Command { return releaseCmd(k, tok) }},
		},
		{
			"extend, last token",
			absent + "ok>P ok>P ok>P already_settled already_settled already_settled stale_token stale_token stale_token",
			[]call{func(k string, tok uint64, _ fsmpb.Op) *Command { return extendCmd(k, tok) }},
		},
		{
			"any of these four, another token",
			absent + strings.Repeat("stale_token ", 9),
			[]call{
				func(k string, tok uint64, v fsmpb.Op) *Command { return commitCmd(k, tok-1, "o1") },
				func(k string, tok uint64, v fsmpb.Op) *Command { return failCmd(k, tok+1, "o1") },
				func(k string, tok uint64, v fsmpb.Op) *Command { return releaseCmd(k, tok-1) },
				func(k string, tok uint64, v fsmpb.Op) *Command { return extendCmd(k, tok-1) },
			},
		},
		{
			"any of these four, and resolve, no token",
			strings.Repeat("token_missing ", 11),
			[]call{
				func(k string, _ uint64, v fsmpb.Op) *Command { return commitCmd(k, 0, "o1") },
				func(k string, _ uint64, v fsmpb.Op) *Command { return failCmd(k, 0, "o1") },
				func(k string, _ uint64, v fsmpb.Op) *Command { return releaseCmd(k, 0) },
				func(k string, _ uint64, v fsmpb.Op) *Command { return extendCmd(k, 0) },
				func(k string, _ uint64, v fsmpb.Op) *Command { return stated(k, 0, v, "o1") },
				func(k string, _ uint64, v fsmpb.Op) *Command {
					return resolveCmd(k, 0, fsmpb.Verdict_VERDICT_NOT_APPLIED)
				},
			},
		},
		{
			"resolve committed / failed, last token, same verdict",
			absent + "in_flight ok>S ok>S repeat repeat repeat ok>S stale_token ok>S",
			[]call{
				func(k string, tok uint64, v fsmpb.Op) *Command { return stated(k, tok, v, "o1") },
				func(k string, tok uint64, v fsmpb.Op) *Command { return resolveCmd(k, tok, verdictOf(v)) },
			},
		},
		{
			"resolve committed / failed, last token, other verdict or outcome",
			absent + "in_flight ok>S ok>S already_settled already_settled already_settled ok>S stale_token ok>S",
			[]call{
				func(k string, tok uint64, v fsmpb.Op) *Command { return stated(k, tok, v, "o2") },
				func(k string, tok uint64, v fsmpb.Op) *Command { return stated(k, tok, swapCommitAndFail(v), "o1") },
				func(k string, tok uint64, v fsmpb.Op) *Command {
					return resolveCmd(k, tok, verdictOf(swapCommitAndFail(v)))
				},
			},
		},
		{
			"resolve not_applied, last token",
			absent + "in_flight ok>R ok>R already_settled already_settled already_settled repeat stale_token stale_token",
			[]call{func(k string, tok uint64, _ fsmpb.Op) *Command {
				return resolveCmd(k, tok, fsmpb.Verdict_VERDICT_NOT_APPLIED)
			}},
		},
		{
			"resolve, another token",
			absent + strings.Repeat("stale_token ", 9),
			[]call{
				func(k string, tok uint64, v fsmpb.Op) *Command { return stated(k, tok-1, v, "o1") },
				func(k string, tok uint64, v fsmpb.Op) *Command {
					return resolveCmd(k, tok+1, fsmpb.Verdict_VERDICT_NOT_APPLIED)
				},
			},
		},
		{
			"cancel",
			"ok>C expired in_flight uncertain uncertain already_settled expired ok>C ok>K repeat repeat",
			[]call{func(k string, _ uint64, _ fsmpb.Op) *Command { return cancelCmd(k) }},
		},
		{
			"any command that is late",
			strings.Repeat("unavailable ", 11),
			[]call{
				func(k string, _ uint64, _ fsmpb.Op) *Command {
					return with(reserveCmd(k, "mine"), func(c *Command) { c.NotAfterUs = 1 })
				},
				func(k string, _ uint64, _ fsmpb.Op) *Command {
					return with(cancelCmd(k), func(c *Command) { c.NotAfterUs = 1 })
				},
			},
		},
	}

	// The cells that differ while the namespace is held, and while it is held after
	// its cluster was restored from a backup of that state.
	held := map[string]string{
		"reserve, last attemptId, same request": "held expired resumed>P resumed>P resumed>P " +
			"replayed expired held attempt_spent cancelled cancelled",
		"reserve, other attemptId, same request":             "held expired in_flight uncertain held replayed expired held held cancelled cancelled",
		"reserve, other request or operation, any attemptId": "held expired conflict conflict conflict conflict expired held conflict cancelled cancelled",
		"cancel": "held expired in_flight uncertain uncertain already_settled expired held held repeat repeat",
	}
	restored := map[string]string{
		"reserve, last attemptId, same request": "held expired held held held replayed expired held attempt_spent cancelled cancelled",
		"extend, last token":                    absent + "ok>P ok>P held already_settled already_settled already_settled stale_token stale_token stale_token",
	}

	for _, row := range rows {
		text := row.cells
		for _, way := range []struct {
			name  string
			cells map[string]string
			then  func(*testMachine)
		}{
			{"", nil, func(*testMachine) {}},
			{", held", held, func(tm *testMachine) { tm.mustApply(holdNamespaceCmd("default")) }},
			{", restored", restored, (*testMachine).backUpAndRestoreWithHold},
		} {
			if other := way.cells[row.name]; other != "" {
				text = other
			}
			cells := strings.Fields(text)
			if len(cells) != len(matrixStates) {
				t.Fatalf("row %s has %d cells, want %d", row.name, len(cells), len(matrixStates))
			}

			for i, state := range matrixStates {
				k := uuidV7At(t0.Add(-time.Hour), 1)
				if way.name != "" && state.name == "A" { // after a restore, a key at or before the horizon would be in state H
					k = key1
				}
				for _, verdict := range []fsmpb.Op{fsmpb.Op_OP_COMMIT, fsmpb.Op_OP_FAIL} {
					for _, call := range row.calls {
						assertCallResultAndNextState(t, row.name+way.name, state.name, cells[i], func() *testMachine {
							tm := newTestMachine(t)
							state.build(tm, k, verdict)
							way.then(tm)
							tm.applyEntry()
							return tm
						}, k, func(token uint64) *Command { return call(k, token, verdict) })
					}
				}
			}
		}
	}
}

func assertCallResultAndNextState(
	t *testing.T, row, state, cell string, build func() *testMachine, k string, call func(token uint64) *Command,
) {
	t.Helper()
	want, next, changes := strings.Cut(cell, ">")
	tm, twin := build(), build()
	before, token := Record{}, tm.m.LastToken()
	if r, ok := tm.m.Record("default", k); ok {
		before = *r
		token = r.Token
	}
	if at := stateLetterOfKey(tm.m, k); at != state && (state != "H" || at != "A") {
		t.Fatalf("the set-up has built state %s, want %s", describeMatrixState(at), describeMatrixState(state))
	}
	if token == 0 { // never claimed: every token is a wrong one
		token = 77
	}

	res := tm.apply(call(token))
	twin.applyEntry()
	if got := resultName(res); got != want {
		t.Errorf("%s, in state %s: result = %s, want %s", row, describeMatrixState(state), got, want)
	}
	assertIndexesAndCountsConsistent(t, tm.m)

	after, _ := tm.m.Record("default", k)
	if !changes {
		if after != nil && !cmp.Equal(before, *after) {
			t.Errorf("%s, in state %s: the record has changed, want it unchanged:\n%s",
				row, describeMatrixState(state), cmp.Diff(before, *after))
		}
		if tm.m.StateHash() != twin.m.StateHash() || !bytes.Equal(snapshotOf(t, tm.m), snapshotOf(t, twin.m)) {
			t.Errorf("%s, in state %s: the machine's state has changed, want it unchanged", row, describeMatrixState(state))
		}
		if res.Changed {
			t.Errorf("%s, in state %s: the result reports a change, want none", row, describeMatrixState(state))
		}
		return
	}

	switch {
	case after == nil || stateLetterOfKey(tm.m, k) != next:
		t.Errorf("%s, in state %s: next state = %s, want %s",
			row, describeMatrixState(state), describeMatrixState(stateLetterOfKey(tm.m, k)), describeMatrixState(next))
	case !cmp.Equal(after, res.Record) || !res.Changed:
		t.Errorf("%s, in state %s: the result lacks the stored record, or reports no change", row, describeMatrixState(state))
	case after.Version != before.Version+1:
		t.Errorf("%s, in state %s: version = %d, want %d", row, describeMatrixState(state), after.Version, before.Version+1)
	case strings.HasPrefix(want, "granted") && (after.Token <= before.Token || after.Attempt != before.Attempt+1):
		t.Errorf("%s, in state %s: fencing token %d, attempt %d; want a token above %d and attempt %d",
			row, describeMatrixState(state), after.Token, after.Attempt, before.Token, before.Attempt+1)
	case want == "resumed" && (after.Token != before.Token || after.LeaseExpiresAt != tm.now.Add(30*time.Second)):
		t.Errorf("%s, in state %s: the resumed claim has another fencing token, or no renewed lease",
			row, describeMatrixState(state))
	}
}

// The row "sweep, when due": nothing happens a microsecond before the time, and the
// expected change at the time.
func TestMatrixSweepRemovesEachStateWhenDue(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	for _, c := range []struct {
		state   string
		due     time.Duration // after the call that made the state; -1: never
		horizon bool
	}{
		{"A", -1, false},
		{"P", -1, false},
		{"U", -1, false},
		{"L", 8 * day, false},                 // lease end + ttl + retention
		{"S", 7*day + time.Microsecond, true}, // the end of its ttl writes nothing
		{"E", 7 * day, true},
		{"X", 7 * day, false},
		{"R", day, false},
		{"C", 8 * day, true},
		{"K", 8 * day, true},
	} {
		tm := newTestMachine(t)
		k := uuidV7At(t0.Add(-time.Hour), 1)
		for _, s := range matrixStates {
			if s.name == c.state {
				s.build(tm, k, fsmpb.Op_OP_COMMIT)
			}
		}
		if c.state == "C" || c.state == "K" {
			tm.now = tm.m.Now()
		}

		if c.due < 0 {
			before := tm.m.sum
			tm.advanceClock(10 * 365 * day)
			if res := tm.mustApply(sweepCmd(0)); res.Removed != 0 || res.More || tm.m.sum != before {
				t.Errorf("state %s: sweep after ten years = %+v, want no change", describeMatrixState(c.state), res)
			}
			continue
		}

		tm.advanceClock(c.due - time.Microsecond)
		if res := tm.mustApply(sweepCmd(0)); res.Removed != 0 {
			t.Errorf("state %s: a sweep has removed the record before it was due", describeMatrixState(c.state))
		}
		if at, ok := tm.m.NextDue(); !ok || at != tm.now+1 {
			t.Errorf("state %s: the next sweep is due at %d, want %d", describeMatrixState(c.state), at, tm.now+1)
		}

		tm.advanceClock(time.Microsecond)
		if res := tm.mustApply(sweepCmd(0)); res.Removed != 1 || res.More {
			t.Errorf("state %s: sweep when due = %+v, want 1 removed and no more due", describeMatrixState(c.state), res)
		}
		if ns, _ := tm.m.Namespace("default"); (ns.Horizon == t0) != c.horizon || (ns.Horizon == 0) == c.horizon {
			t.Errorf("state %s: horizon after the sweep = %d; want it raised to the record's creation: %t",
				describeMatrixState(c.state), ns.Horizon, c.horizon)
		}
		assertIndexesAndCountsConsistent(t, tm.m)
	}
}

// The rows "time passes", "GET status" and "answered from a node's own memory".
func TestMatrixOfStatusAndLocalReplayInEveryState(t *testing.T) {
	t.Parallel()
	k := uuidV7At(t0.Add(-time.Hour), 1)
	for i, want := range []string{
		"404 no", "404 no", "pending no", "uncertain no", "uncertain takeover no",
		"failed yes", "expired failed no", "expired failed no", "released no", "cancelled no", "cancelled no",
	} {
		s := matrixStates[i]
		tm := newTestMachine(t)
		s.build(tm, k, fsmpb.Op_OP_FAIL)

		got := "404"
		if r, ok := tm.m.Record("default", k); ok {
			status, verdict, takeover := tm.m.ViewStatus(r, tm.logAndLeaseTime())
			got = strings.TrimSpace(status + " " + verdict)
			if takeover {
				got += " takeover"
			}
		}
		if _, ok := tm.m.Replay(reserveCmd(k, "other"), tm.now); ok {
			got += " yes"
		} else {
			got += " no"
		}
		if got != want {
			t.Errorf("state %s: status and replay from memory = %q, want %q", describeMatrixState(s.name), got, want)
		}

		// A microsecond before the edge, the state is still the former one.
		edge := map[string]string{"U": "pending", "L": "pending", "E": "failed", "X": "failed"}
		if was, ok := edge[s.name]; ok {
			if status, _, _ := tm.m.ViewStatus(tm.mustGetRecord(k), Moment{tm.now - 1, tm.leaseTime() - 1}); status != was {
				t.Errorf("state %s: status a microsecond earlier = %s, want %s", describeMatrixState(s.name), status, was)
			}
		}
	}
}

// The checks before all rows.
func TestCommandsNeedAValidNamespaceKeyAndDeadline(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.putNamespace("gone", nil)
	tm.mustApply(&Command{Op: fsmpb.Op_OP_NAMESPACE_DELETE, Namespace: "gone"})
	for _, op := range []fsmpb.Op{1, 2, 3, 4, 5, 6, 7} {
		c := &Command{Op: op, Namespace: "nowhere", Key: key1, AttemptId: "a", Token: 1}
		tm.mustRefuse("namespace_not_found", c)
		c.Namespace = "gone"
		tm.mustRefuse("namespace_retired", c)
		c.Namespace, c.Key = "default", ""
		tm.mustRefuse("idempotency_key_missing", c)
	}
	tm.mustRefuse("invalid_request", reserveCmd(key1, ""))
	both := reserveCmd(key1, "a")
	both.Fingerprint = "trade:x"
	tm.mustRefuse("invalid_request", both)

	c := reserveCmd(key1, "a")
	c.NotAfterUs = int64(tm.now) - 1
	tm.mustRefuse("idempotency_unavailable", c)
	c.NotAfterUs++
	tm.mustApply(c)
	assertIndexesAndCountsConsistent(t, tm.m)
}
