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

func describeState(letter string) string { return letter + " (" + matrixStateWords[letter] + ")" }

// The states of docs/reference/semantics.md, section 11, each made by calls alone. If the key
// has a record, attempt "mine" claimed it with request aHash and operation "pay",
// and settled it with outcome "o1".
var matrixStates = []struct {
	name  string
	build func(g *rig, k string, verdict fsmpb.Op)
}{
	{"A", func(g *rig, k string, v fsmpb.Op) {}},
	{"H", func(g *rig, k string, v fsmpb.Op) {
		other := keyBorn(t0, 99)
		res := g.must(reserve(other, "gone"))
		g.must(commit(other, res.Record.Token, "o1"))
		g.pass(8 * 24 * time.Hour).must(sweep(0))
	}},
	{"P", func(g *rig, k string, v fsmpb.Op) { g.must(reserve(k, "mine")); g.pass(time.Second) }},
	{"U", func(g *rig, k string, v fsmpb.Op) { g.must(reserve(k, "mine")); g.pass(lease30) }},
	{"L", func(g *rig, k string, v fsmpb.Op) {
		g.namespace("default", rerunBoth())
		g.must(reserve(k, "mine"))
		g.pass(lease30)
	}},
	{"S", func(g *rig, k string, v fsmpb.Op) { settled(g, k, v); g.pass(24*time.Hour - time.Microsecond) }},
	{"E", func(g *rig, k string, v fsmpb.Op) { settled(g, k, v); g.pass(24 * time.Hour) }},
	{"X", func(g *rig, k string, v fsmpb.Op) {
		g.namespace("default", rerunBoth())
		settled(g, k, v)
		g.pass(24 * time.Hour)
	}},
	{"R", func(g *rig, k string, v fsmpb.Op) {
		res := g.must(reserve(k, "mine"))
		g.pass(time.Second).must(release(k, res.Record.Token))
	}},
	{"C", func(g *rig, k string, v fsmpb.Op) { g.must(cancel(k)); g.pass(time.Second) }},
	{"K", func(g *rig, k string, v fsmpb.Op) {
		res := g.must(reserve(k, "mine"))
		g.must(release(k, res.Record.Token))
		g.pass(time.Second).must(cancel(k))
	}},
}

func settled(g *rig, k string, v fsmpb.Op) {
	g.tb.Helper()
	res := g.must(reserve(k, "mine"))
	g.pass(time.Second).must(outcome(v, k, res.Record.Token, "o1"))
}

func outcome(v fsmpb.Op, k string, token uint64, digest string) *Command {
	if v == fsmpb.Op_OP_FAIL {
		return fail(k, token, digest)
	}
	return commit(k, token, digest)
}

func otherVerdict(v fsmpb.Op) fsmpb.Op {
	if v == fsmpb.Op_OP_FAIL {
		return fsmpb.Op_OP_COMMIT
	}
	return fsmpb.Op_OP_FAIL
}

// stateName returns the column for a record.
func stateName(m *Machine, k string) string {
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

func answerName(res Result) string {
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

func TestMatrix(t *testing.T) {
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
		c := outcome(v, k, token, digest)
		c.Op, c.Verdict = fsmpb.Op_OP_RESOLVE, verdictOf(v)
		return c
	}

	const absent = "not_found not_found "
	// Columns: A H P U L S E X R C K. "answer>STATE" changes the record.
	rows := []struct {
		name  string
		cells string
		calls []call
	}{
		{
			"reserve, last attemptId, same request",
			"granted>P expired resumed>P resumed>P resumed>P replayed expired granted+1>P attempt_spent cancelled cancelled",
			[]call{func(k string, _ uint64, _ fsmpb.Op) *Command { return reserve(k, "mine") }},
		},
		{
			"reserve, other attemptId, same request",
			"granted>P expired in_flight uncertain granted+1>P replayed expired granted+1>P granted+1>P cancelled cancelled",
			[]call{func(k string, _ uint64, _ fsmpb.Op) *Command { return reserve(k, "other") }},
		},
		{
			"reserve, other request or operation, any attemptId",
			"granted>P expired conflict conflict conflict conflict expired granted+1>P conflict cancelled cancelled",
			[]call{
				func(k string, _ uint64, _ fsmpb.Op) *Command {
					return with(reserve(k, "other"), func(c *Command) { c.RequestDigest = bHash })
				},
				func(k string, _ uint64, _ fsmpb.Op) *Command {
					return with(reserve(k, "mine"), func(c *Command) { c.RequestDigest = bHash })
				},
				func(k string, _ uint64, _ fsmpb.Op) *Command {
					return with(reserve(k, "other"), func(c *Command) { c.Operation = "refund" })
				},
				func(k string, _ uint64, _ fsmpb.Op) *Command {
					return with(reserve(k, "mine"), func(c *Command) { c.Operation = "refund" })
				},
			},
		},
		{
			"commit / fail, last token, first time or same outcome",
			absent + "ok>S ok>S ok>S repeat repeat repeat ok>S stale_token ok>S",
			[]call{func(k string, tok uint64, v fsmpb.Op) *Command { return outcome(v, k, tok, "o1") }},
		},
		{
			"commit / fail, last token, another outcome",
			absent + "ok>S ok>S ok>S already_settled already_settled already_settled ok>S stale_token ok>S",
			[]call{
				func(k string, tok uint64, v fsmpb.Op) *Command { return outcome(v, k, tok, "o2") },
				func(k string, tok uint64, v fsmpb.Op) *Command { return outcome(otherVerdict(v), k, tok, "o1") },
			},
		},
		{
			"release, last token",
			absent + "ok>R ok>R ok>R already_settled already_settled already_settled repeat stale_token stale_token",
			[]call{func(k string, tok uint64, _ fsmpb.Op) *Command { return release(k, tok) }},
		},
		{
			"extend, last token",
			absent + "ok>P ok>P ok>P already_settled already_settled already_settled stale_token stale_token stale_token",
			[]call{func(k string, tok uint64, _ fsmpb.Op) *Command { return extend(k, tok) }},
		},
		{
			"any of these four, another token",
			absent + strings.Repeat("stale_token ", 9),
			[]call{
				func(k string, tok uint64, v fsmpb.Op) *Command { return commit(k, tok-1, "o1") },
				func(k string, tok uint64, v fsmpb.Op) *Command { return fail(k, tok+1, "o1") },
				func(k string, tok uint64, v fsmpb.Op) *Command { return release(k, tok-1) },
				func(k string, tok uint64, v fsmpb.Op) *Command { return extend(k, tok-1) },
			},
		},
		{
			"any of these four, and resolve, no token",
			strings.Repeat("token_missing ", 11),
			[]call{
				func(k string, _ uint64, v fsmpb.Op) *Command { return commit(k, 0, "o1") },
				func(k string, _ uint64, v fsmpb.Op) *Command { return fail(k, 0, "o1") },
				func(k string, _ uint64, v fsmpb.Op) *Command { return release(k, 0) },
				func(k string, _ uint64, v fsmpb.Op) *Command { return extend(k, 0) },
				func(k string, _ uint64, v fsmpb.Op) *Command { return stated(k, 0, v, "o1") },
				func(k string, _ uint64, v fsmpb.Op) *Command {
					return resolve(k, 0, fsmpb.Verdict_VERDICT_NOT_APPLIED)
				},
			},
		},
		{
			"resolve committed / failed, last token, same verdict",
			absent + "in_flight ok>S ok>S repeat repeat repeat ok>S stale_token ok>S",
			[]call{
				func(k string, tok uint64, v fsmpb.Op) *Command { return stated(k, tok, v, "o1") },
				func(k string, tok uint64, v fsmpb.Op) *Command { return resolve(k, tok, verdictOf(v)) },
			},
		},
		{
			"resolve committed / failed, last token, other verdict or outcome",
			absent + "in_flight ok>S ok>S already_settled already_settled already_settled ok>S stale_token ok>S",
			[]call{
				func(k string, tok uint64, v fsmpb.Op) *Command { return stated(k, tok, v, "o2") },
				func(k string, tok uint64, v fsmpb.Op) *Command { return stated(k, tok, otherVerdict(v), "o1") },
				func(k string, tok uint64, v fsmpb.Op) *Command { return resolve(k, tok, verdictOf(otherVerdict(v))) },
			},
		},
		{
			"resolve not_applied, last token",
			absent + "in_flight ok>R ok>R already_settled already_settled already_settled repeat stale_token stale_token",
			[]call{func(k string, tok uint64, _ fsmpb.Op) *Command {
				return resolve(k, tok, fsmpb.Verdict_VERDICT_NOT_APPLIED)
			}},
		},
		{
			"resolve, another token",
			absent + strings.Repeat("stale_token ", 9),
			[]call{
				func(k string, tok uint64, v fsmpb.Op) *Command { return stated(k, tok-1, v, "o1") },
				func(k string, tok uint64, v fsmpb.Op) *Command {
					return resolve(k, tok+1, fsmpb.Verdict_VERDICT_NOT_APPLIED)
				},
			},
		},
		{
			"cancel",
			"ok>C expired in_flight uncertain uncertain already_settled expired ok>C ok>K repeat repeat",
			[]call{func(k string, _ uint64, _ fsmpb.Op) *Command { return cancel(k) }},
		},
		{
			"any command that is late",
			strings.Repeat("unavailable ", 11),
			[]call{
				func(k string, _ uint64, _ fsmpb.Op) *Command {
					return with(reserve(k, "mine"), func(c *Command) { c.NotAfterUs = 1 })
				},
				func(k string, _ uint64, _ fsmpb.Op) *Command {
					return with(cancel(k), func(c *Command) { c.NotAfterUs = 1 })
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
			then  func(*rig)
		}{
			{"", nil, func(*rig) {}},
			{", held", held, func(g *rig) { g.must(hold("default")) }},
			{", restored", restored, (*rig).restore},
		} {
			if other := way.cells[row.name]; other != "" {
				text = other
			}
			cells := strings.Fields(text)
			if len(cells) != len(matrixStates) {
				t.Fatalf("row %s has %d cells, want %d", row.name, len(cells), len(matrixStates))
			}

			for i, state := range matrixStates {
				k := keyBorn(t0.Add(-time.Hour), 1)
				if way.name != "" && state.name == "A" { // after a restore, a key at or before the horizon would be in state H
					k = key1
				}
				for _, verdict := range []fsmpb.Op{fsmpb.Op_OP_COMMIT, fsmpb.Op_OP_FAIL} {
					for _, call := range row.calls {
						matrixCell(t, row.name+way.name, state.name, cells[i], func() *rig {
							g := newRig(t)
							state.build(g, k, verdict)
							way.then(g)
							g.entry()
							return g
						}, k, func(token uint64) *Command { return call(k, token, verdict) })
					}
				}
			}
		}
	}
}

func matrixCell(t *testing.T, row, state, cell string, build func() *rig, k string, call func(token uint64) *Command) {
	t.Helper()
	want, next, changes := strings.Cut(cell, ">")
	g, twin := build(), build()
	before, token := Record{}, g.m.LastToken()
	if r, ok := g.m.Record("default", k); ok {
		before = *r
		token = r.Token
	}
	if at := stateName(g.m, k); at != state && (state != "H" || at != "A") {
		t.Fatalf("the set-up has built state %s, want %s", describeState(at), describeState(state))
	}
	if token == 0 { // never claimed: every token is a wrong one
		token = 77
	}

	res := g.do(call(token))
	twin.entry()
	if got := answerName(res); got != want {
		t.Errorf("%s, in state %s: result = %s, want %s", row, describeState(state), got, want)
	}
	audit(t, g.m)

	after, _ := g.m.Record("default", k)
	if !changes {
		if after != nil && !cmp.Equal(before, *after) {
			t.Errorf("%s, in state %s: the record has changed, want it unchanged:\n%s", row, describeState(state), cmp.Diff(before, *after))
		}
		if g.m.StateHash() != twin.m.StateHash() || !bytes.Equal(snapshotOf(t, g.m), snapshotOf(t, twin.m)) {
			t.Errorf("%s, in state %s: the machine's state has changed, want it unchanged", row, describeState(state))
		}
		if res.Changed {
			t.Errorf("%s, in state %s: the result reports a change, want none", row, describeState(state))
		}
		return
	}

	switch {
	case after == nil || stateName(g.m, k) != next:
		t.Errorf("%s, in state %s: next state = %s, want %s", row, describeState(state), describeState(stateName(g.m, k)), describeState(next))
	case !cmp.Equal(after, res.Record) || !res.Changed:
		t.Errorf("%s, in state %s: the result lacks the stored record, or reports no change", row, describeState(state))
	case after.Version != before.Version+1:
		t.Errorf("%s, in state %s: version = %d, want %d", row, describeState(state), after.Version, before.Version+1)
	case strings.HasPrefix(want, "granted") && (after.Token <= before.Token || after.Attempt != before.Attempt+1):
		t.Errorf("%s, in state %s: fencing token %d, attempt %d; want a token above %d and attempt %d", row, describeState(state), after.Token, after.Attempt, before.Token, before.Attempt+1)
	case want == "resumed" && (after.Token != before.Token || after.LeaseExpiresAt != g.now.Add(30*time.Second)):
		t.Errorf("%s, in state %s: the resumed claim has another fencing token, or no renewed lease", row, describeState(state))
	}
}

// The row "sweep, when due": nothing happens a microsecond before the time, and the
// expected change at the time.
func TestMatrixSweep(t *testing.T) {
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
		g := newRig(t)
		k := keyBorn(t0.Add(-time.Hour), 1)
		for _, s := range matrixStates {
			if s.name == c.state {
				s.build(g, k, fsmpb.Op_OP_COMMIT)
			}
		}
		if c.state == "C" || c.state == "K" {
			g.now = g.m.Now()
		}

		if c.due < 0 {
			before := g.m.sum
			g.pass(10 * 365 * day)
			if res := g.must(sweep(0)); res.Removed != 0 || res.More || g.m.sum != before {
				t.Errorf("state %s: sweep after ten years = %+v, want no change", describeState(c.state), res)
			}
			continue
		}

		g.pass(c.due - time.Microsecond)
		if res := g.must(sweep(0)); res.Removed != 0 {
			t.Errorf("state %s: a sweep has removed the record before it was due", describeState(c.state))
		}
		if at, ok := g.m.NextDue(); !ok || at != g.now+1 {
			t.Errorf("state %s: the next sweep is due at %d, want %d", describeState(c.state), at, g.now+1)
		}

		g.pass(time.Microsecond)
		if res := g.must(sweep(0)); res.Removed != 1 || res.More {
			t.Errorf("state %s: sweep when due = %+v, want 1 removed and no more due", describeState(c.state), res)
		}
		if ns, _ := g.m.Namespace("default"); (ns.Horizon == t0) != c.horizon || (ns.Horizon == 0) == c.horizon {
			t.Errorf("state %s: horizon after the sweep = %d; want it raised to the record's creation: %t", describeState(c.state), ns.Horizon, c.horizon)
		}
		audit(t, g.m)
	}
}

// The rows "time passes", "GET status" and "answered from a node's own memory".
func TestMatrixRead(t *testing.T) {
	t.Parallel()
	k := keyBorn(t0.Add(-time.Hour), 1)
	for i, want := range []string{
		"404 no", "404 no", "pending no", "uncertain no", "uncertain takeover no",
		"failed yes", "expired failed no", "expired failed no", "released no", "cancelled no", "cancelled no",
	} {
		s := matrixStates[i]
		g := newRig(t)
		s.build(g, k, fsmpb.Op_OP_FAIL)

		got := "404"
		if r, ok := g.m.Record("default", k); ok {
			status, verdict, takeover := g.m.ViewStatus(r, g.moment())
			got = strings.TrimSpace(status + " " + verdict)
			if takeover {
				got += " takeover"
			}
		}
		if _, ok := g.m.Replay(reserve(k, "other"), g.now); ok {
			got += " yes"
		} else {
			got += " no"
		}
		if got != want {
			t.Errorf("state %s: status and replay from memory = %q, want %q", describeState(s.name), got, want)
		}

		// A microsecond before the edge, the state is still the former one.
		edge := map[string]string{"U": "pending", "L": "pending", "E": "failed", "X": "failed"}
		if was, ok := edge[s.name]; ok {
			if status, _, _ := g.m.ViewStatus(g.rec(k), Moment{g.now - 1, g.lease() - 1}); status != was {
				t.Errorf("state %s: status a microsecond earlier = %s, want %s", describeState(s.name), status, was)
			}
		}
	}
}

// The checks before all rows.
func TestBeforeAllRows(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	g.namespace("gone", nil)
	g.must(&Command{Op: fsmpb.Op_OP_NAMESPACE_DELETE, Namespace: "gone"})
	for _, op := range []fsmpb.Op{1, 2, 3, 4, 5, 6, 7} {
		c := &Command{Op: op, Namespace: "nowhere", Key: key1, AttemptId: "a", Token: 1}
		g.refused("namespace_not_found", c)
		c.Namespace = "gone"
		g.refused("namespace_retired", c)
		c.Namespace, c.Key = "default", ""
		g.refused("idempotency_key_missing", c)
	}
	g.refused("invalid_request", reserve(key1, ""))
	both := reserve(key1, "a")
	both.Fingerprint = "trade:x"
	g.refused("invalid_request", both)

	c := reserve(key1, "a")
	c.NotAfterUs = int64(g.now) - 1
	g.refused("idempotency_unavailable", c)
	c.NotAfterUs++
	g.must(c)
	audit(t, g.m)
}

func TestConflictNamesWhichDiffers(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	g.must(reserve(key1, "a"))
	for want, f := range map[string]func(*Command){
		"the key was used with another request":                       func(c *Command) { c.RequestDigest = "secret" },
		"the key was used with another operation":                     func(c *Command) { c.Operation = "secret" },
		"the key was used with another request and another operation": func(c *Command) { c.RequestDigest, c.Operation = "secret", "x" },
	} {
		c := reserve(key1, "b")
		f(c)
		if res := g.refused("idempotency_key_conflict", c); res.Detail != want {
			t.Errorf("detail %q, want %q", res.Detail, want)
		}
	}
}
