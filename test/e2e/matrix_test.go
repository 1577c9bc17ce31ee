package e2e

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"
)

// policyProfile is one way to come to the states of the matrix: which policy the
// claims were made under and which holds when the cells are asked. States that
// no claim can be in under a preset as it stands need the overrides named
// here: retention, so that an expired record exists at all, and the two re-run
// rules, for L and X under strict and L and E under gateway.
type policyProfile struct {
	name          string
	horizonPolicy string // policy while the horizon is raised
	earlyPolicy   string // policy under which earlyStates are claimed
	earlyStates   string
	finalPolicy   string // policy under which the cells are asked
	finalStates   string // states that are claimed under it
	reject        bool   // onDuplicate
	redacted      bool
}

var policyProfiles = []policyProfile{
	{
		name:          "strict",
		horizonPolicy: `{"preset":"strict","retention":"0s"}`,
		finalPolicy:   `{"preset":"strict"}`, finalStates: "A H P U S E R C K", redacted: true,
	},
	{
		name:          "strict-then-rerun",
		horizonPolicy: `{"preset":"strict","retention":"0s"}`,
		earlyPolicy:   `{"preset":"strict"}`, earlyStates: "U E",
		finalPolicy: `{"preset":"strict","onLeaseExpiry":"rerun","onExpired":"rerun"}`, finalStates: "A H P L S X R C K", redacted: true,
	},
	{
		name:        "rerun-then-strict",
		earlyPolicy: `{"preset":"strict","onLeaseExpiry":"rerun","onExpired":"rerun"}`, earlyStates: "P U S E R K",
		finalPolicy: `{"preset":"strict"}`, redacted: true,
	},
	{
		name:          "gateway",
		horizonPolicy: `{"preset":"gateway","onExpired":"reject"}`,
		finalPolicy:   `{"preset":"gateway","retention":"1h"}`, finalStates: "A H P U S X R C K", reject: true,
	},
	{
		name:          "gateway-then-rerun",
		horizonPolicy: `{"preset":"gateway","onExpired":"reject"}`,
		earlyPolicy:   `{"preset":"gateway","retention":"1h","onExpired":"reject"}`, earlyStates: "U E",
		finalPolicy: `{"preset":"gateway","retention":"1h","onLeaseExpiry":"rerun"}`, finalStates: "A H P L S X R C K", reject: true,
	},
}

const matrixColumns = "A H P U L S E X R C K"

// matrixCallRow is one row of docs/reference/semantics.md, section 11: what each state answers, in the
// order of matrixColumns, and ">P" where the record changes, to which state.
type matrixCallRow struct {
	name  string
	cells string
	calls []func(s *keyInState) map[string]any
}

func reserveBodyBuilder(attempt func(s *keyInState) string, more ...any) func(s *keyInState) map[string]any {
	return func(s *keyInState) map[string]any {
		m := reserveBodyLeadingToState("", s.key, attempt(s))
		m["lease"] = "5m"
		for i := range len(more) / 2 {
			m[more[2*i].(string)] = more[2*i+1]
		}
		return m
	}
}

func otherAttemptID(s *keyInState) string { return "another-" + s.ownAttemptID() }

// fencedBodyBuilder is commit, fail, release, extend or resolve with a token.
func fencedBodyBuilder(op string, token func(s *keyInState) string, more ...any) func(s *keyInState) map[string]any {
	return func(s *keyInState) map[string]any {
		m := map[string]any{"op": op, "key": s.key}
		if t := token(s); t != "" {
			m["token"] = t
		}
		switch op {
		case "fail":
			m["errorCode"] = "REFUSED-o1"
		case "extend":
			m["lease"] = "5m"
		case "resolve":
			m["reason"], m["actor"] = "matrix", "e2e"
		}
		for i := range len(more) / 2 {
			m[more[2*i].(string)] = more[2*i+1]
		}
		return m
	}
}

func lastToken(s *keyInState) string { return s.token }
func noToken(*keyInState) string     { return "" }

// neverIssuedToken is a token that no claim of the key ever had.
func neverIssuedToken(s *keyInState) string {
	b := []byte(s.token)
	b[len(b)-1] = '0' + (b[len(b)-1]-'0'+1)%10
	return string(b)
}

func otherVerdict(v string) string {
	if v == "fail" {
		return "commit"
	}
	return "fail"
}

// settleBodyBuilder builds a commit or a fail, with the subject's verdict or the other one.
func settleBodyBuilder(id string, another bool, more ...any) func(s *keyInState) map[string]any {
	return func(s *keyInState) map[string]any {
		v := s.verdict
		if another {
			v = otherVerdict(v)
		}
		m := settleBody(v, s.key, s.token, id)
		for i := range len(more) / 2 {
			m[more[2*i].(string)] = more[2*i+1]
		}
		return m
	}
}

// resolveBodyBuilder builds a resolve with the subject's verdict or the other one. With an id
// it carries the whole outcome, and otherwise only the verdict.
func resolveBodyBuilder(id string, another bool, token func(s *keyInState) string) func(s *keyInState) map[string]any {
	return func(s *keyInState) map[string]any {
		v := s.verdict
		if another {
			v = otherVerdict(v)
		}
		m := map[string]any{}
		if id != "" {
			m = settleBody(v, s.key, "", id)
		}
		m["op"], m["key"], m["reason"], m["actor"] = "resolve", s.key, "matrix", "e2e"
		m["token"] = token(s)
		m["verdict"] = map[string]string{"commit": "committed", "fail": "failed"}[v]
		return m
	}
}

const absent = "not_found not_found "

var matrixRows = []matrixCallRow{
	{
		"reserve, last attemptId, same request",
		"granted>P expired resumed>P resumed>P resumed>P replayed expired granted+1>P attempt_spent cancelled cancelled",
		[]func(*keyInState) map[string]any{reserveBodyBuilder((*keyInState).ownAttemptID)},
	},
	{
		"reserve, other attemptId, same request",
		"granted>P expired in_flight uncertain granted+1>P replayed expired granted+1>P granted+1>P cancelled cancelled",
		[]func(*keyInState) map[string]any{
			reserveBodyBuilder(otherAttemptID),
			reserveBodyBuilder(otherAttemptID, "request", map[string]any{"amount": 10.0}),
		},
	},
	{
		"reserve, other request or operation, any attemptId",
		"granted>P expired conflict conflict conflict conflict expired granted+1>P conflict cancelled cancelled",
		[]func(*keyInState) map[string]any{
			reserveBodyBuilder(otherAttemptID, "request", 7), reserveBodyBuilder((*keyInState).ownAttemptID, "request", 7),
			reserveBodyBuilder(otherAttemptID, "operation", "refund"), reserveBodyBuilder((*keyInState).ownAttemptID, "operation", ""),
		},
	},
	{
		"commit / fail, last token, first time or same outcome",
		absent + "ok>S ok>S ok>S ok ok ok ok>S stale_token ok>S",
		[]func(*keyInState) map[string]any{settleBodyBuilder("o1", false)},
	},
	{
		"commit / fail, last token, another outcome",
		absent + "ok>S ok>S ok>S already_settled already_settled already_settled ok>S stale_token ok>S",
		[]func(*keyInState) map[string]any{settleBodyBuilder("o2", false), settleBodyBuilder("o1", true)},
	},
	{
		"release, last token",
		absent + "ok>R ok>R ok>R already_settled already_settled already_settled ok stale_token stale_token",
		[]func(*keyInState) map[string]any{fencedBodyBuilder("release", lastToken)},
	},
	{
		"extend, last token",
		absent + "ok>P ok>P ok>P already_settled already_settled already_settled stale_token stale_token stale_token",
		[]func(*keyInState) map[string]any{fencedBodyBuilder("extend", lastToken)},
	},
	{
		"any of these four, another token",
		absent + strings.Repeat("stale_token ", 9),
		[]func(*keyInState) map[string]any{
			fencedBodyBuilder("commit", neverIssuedToken),
			fencedBodyBuilder("fail", neverIssuedToken),
			fencedBodyBuilder("release", neverIssuedToken),
			fencedBodyBuilder("extend", neverIssuedToken),
			settleBodyBuilder("o1", false, "token", "1"), // the recorded outcome, by nobody
		},
	},
	{
		"any of these four, and resolve, no token",
		strings.Repeat("token_missing ", 11),
		[]func(*keyInState) map[string]any{
			fencedBodyBuilder("commit", noToken),
			fencedBodyBuilder("fail", noToken),
			fencedBodyBuilder("release", noToken),
			fencedBodyBuilder("extend", noToken),
			fencedBodyBuilder("resolve", noToken, "verdict", "committed"),
		},
	},
	{
		"resolve committed / failed, last token, same verdict",
		absent + "in_flight ok>S ok>S ok ok ok ok>S stale_token ok>S",
		[]func(*keyInState) map[string]any{resolveBodyBuilder("o1", false, lastToken), resolveBodyBuilder("", false, lastToken)},
	},
	{
		"resolve committed / failed, last token, another outcome",
		absent + "in_flight ok>S ok>S already_settled already_settled already_settled ok>S stale_token ok>S",
		[]func(*keyInState) map[string]any{
			resolveBodyBuilder("o2", false, lastToken),
			resolveBodyBuilder("o1", true, lastToken),
			resolveBodyBuilder("", true, lastToken),
		},
	},
	{
		"resolve not_applied, last token",
		absent + "in_flight ok>R ok>R already_settled already_settled already_settled ok stale_token stale_token",
		[]func(*keyInState) map[string]any{fencedBodyBuilder("resolve", lastToken, "verdict", "not_applied")},
	},
	{
		"resolve, another token",
		absent + strings.Repeat("stale_token ", 9),
		[]func(*keyInState) map[string]any{
			resolveBodyBuilder("o1", false, neverIssuedToken),
			fencedBodyBuilder("resolve", neverIssuedToken, "verdict", "not_applied"),
		},
	},
	{
		"cancel",
		"ok>C expired in_flight uncertain uncertain already_settled expired ok>C ok>K ok ok",
		[]func(*keyInState) map[string]any{func(s *keyInState) map[string]any {
			return map[string]any{"op": "cancel", "key": s.key, "reason": "matrix"}
		}},
	},
	{
		"commit, last token, a wrong expectedVersion: after the repeat, before any change",
		absent + "stale_version stale_version stale_version ok ok ok stale_version stale_token stale_version",
		[]func(*keyInState) map[string]any{settleBodyBuilder("o1", false, "expectedVersion", 99)},
	},
	{
		"release, last token, a wrong expectedVersion",
		absent + "stale_version stale_version stale_version already_settled already_settled already_settled ok stale_token stale_token",
		[]func(*keyInState) map[string]any{fencedBodyBuilder("release", lastToken, "expectedVersion", 99)},
	},
}

// TestMatrixOfCallsAndStatesHoldsOverHTTP asks every cell of docs/reference/semantics.md, section 11 through each of the
// three nodes, and as an item of a batch, under the two presets and under
// policies that changed between claim and call.
func TestMatrixOfCallsAndStatesHoldsOverHTTP(t *testing.T) {
	t.Parallel()
	n := startDevCluster(t)

	var asked, group sync.WaitGroup
	work := make(chan matrixCell)
	for range 24 {
		group.Go(func() {
			for c := range work {
				c.callAndCheck(t)
				asked.Done()
			}
		})
	}

	total := 0
	for _, p := range policyProfiles {
		began := time.Now()
		cells := p.buildCells(n)
		built, term := time.Since(began), n.metric(0, "onced_term")

		var mu sync.Mutex
		var unsteady []string
		report := func(s string) {
			mu.Lock()
			defer mu.Unlock()
			unsteady = append(unsteady, s)
		}

		total += len(cells)
		asked.Add(len(cells))
		for _, c := range cells {
			c.reportIfSameLeader = report
			work <- c
		}
		asked.Wait()

		for _, s := range unsteady {
			if n.metric(0, "onced_term") == term {
				t.Errorf("without a change of leader that would explain it: %s", s)
			}
		}
		t.Logf("%s: %d cells, built in %v, asked in %v", p.name, len(cells), built.Round(time.Millisecond), (time.Since(began) - built).Round(time.Millisecond))
	}

	close(work)
	group.Wait()
	t.Logf("%d cells asked", total)
	n.awaitSameState(0, 1, 2)
}

// buildCells brings a subject for every cell of the profile into its state.
func (p policyProfile) buildCells(n *nodesAPI) (cells []matrixCell) {
	number := 0
	bringAll := func(wanted string) {
		var subjects []*keyInState
		for _, state := range strings.Fields(wanted) {
			column := strings.Index(matrixColumns, state) / 2
			for r := range matrixRows {
				answers := strings.Fields(matrixRows[r].cells)
				for _, call := range matrixRows[r].calls {
					for way := range 4 {
						for _, verdict := range []string{"commit", "fail"} {
							if number++; state != "S" && state != "E" && state != "X" && (number/2+way)%2 == 0 == (verdict == "fail") {
								continue // one verdict is enough where there is none yet
							}
							s := &keyInState{nodes: n, ns: p.name, state: state, verdict: verdict, key: newKeyForState(n.t, state, number)}
							subjects = append(subjects, s)
							want, next, _ := strings.Cut(answers[column], ">")
							cells = append(cells, matrixCell{profile: p, row: &matrixRows[r], keyInState: s, way: way, want: want, next: next, call: call})
						}
					}
				}
			}
		}
		putKeysInStates(n, number%3, p.name, subjects)
	}

	if p.horizonPolicy != "" {
		n.setPolicy(p.name, p.horizonPolicy)
		raiseHorizonBySweepingAKey(n, p.name)
	}
	if p.earlyStates != "" {
		n.setPolicy(p.name, p.earlyPolicy)
		bringAll(p.earlyStates)
	}
	n.setPolicy(p.name, p.finalPolicy)
	if p.finalStates != "" {
		bringAll(p.finalStates)
	}
	return cells
}

// matrixCell is one call on one subject by one way: through node 0, 1 or 2, or as an
// item of a batch (3).
type matrixCell struct {
	profile policyProfile
	row     *matrixCallRow
	*keyInState
	way        int
	want, next string
	call       func(s *keyInState) map[string]any

	// These report faults that a change of leader can cause. They fail the test only
	// if the leader has not changed.
	faultIfSameLeader  reportFailureFunc
	reportIfSameLeader func(report string)
}

func (c *matrixCell) String() string {
	return fmt.Sprintf("%s, state %s (%s), %s, through %s", c.profile.name, c.state, c.verdict, c.row.name,
		[]string{"n1", "n2", "n3", "a batch"}[c.way])
}

// send makes the call through a node or in a batch.
func (c *matrixCell) send(way int, m map[string]any) *apiResponse {
	if way == 3 {
		return c.nodes.batch(len(c.key)%3, c.ns, []map[string]any{m})[0]
	}
	return c.nodes.callOperation(way, c.ns, m["op"].(string), withoutField(m, "op"))
}
