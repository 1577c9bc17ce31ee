package chaos

import (
	"math/rand/v2"
	"testing"
	"time"
)

// Each case changes a correct history so that the cluster seems to have broken one rule.
func TestCheckFindsEachBrokenRedriveRule(t *testing.T) {
	t.Parallel()
	type calls struct{ first, second, extend, fail, other, freed, anew, kept, dropped, last *Op }
	for name, spoil := range map[string]func(c calls){
		"": func(calls) {},
		"1, the earlier attempt": func(c calls) {
			c.first.RedriveFor, c.first.Answer.Record.EffectID, c.first.Answer.Record.Until = 0, "", 0
		},
		"1, the later attempt": func(c calls) { c.second.RedriveFor = 0 },
		"2":                    func(c calls) { c.second.Credential = "account-b" },
		"3, the shorter one":   func(c calls) { c.second.RedriveFor = 1500 },
		"3, from the first":    func(c calls) { c.second.Answer.Record.Until += 500 },
		"4, the lease":         func(c calls) { c.second.Answer.Left = 1600 },
		"4, the renewal":       func(c calls) { c.extend.Answer.Record.Lease += 1000 },
		"5, a new id":          func(c calls) { c.second.Answer.Record.EffectID = "another" },
		"5, a shared id":       func(c calls) { c.other.Answer.Record.EffectID = c.first.Answer.Record.EffectID },
		"5, a new id after a release": func(c calls) {
			c.kept.Answer.Record.EffectID, c.kept.Answer.Record.Until = "another", c.kept.Answer.Time+2000
		},
		"5, a new window after a release": func(c calls) { c.kept.Answer.Record.Until += 1000 },
		"5, the id of another request":    func(c calls) { c.kept.Request = "b|" },
		"5, the id after not_applied": func(c calls) {
			c.anew.Answer.Record.EffectID = c.other.Answer.Record.EffectID
			c.kept.Answer.Record.EffectID = c.other.Answer.Record.EffectID
		},
		"5, the id that was dropped": func(c calls) { c.last.Answer.Record.EffectID = c.kept.Answer.Record.EffectID },
		"5, dropped for one attempt": func(c calls) { c.dropped.AllAttempts = false },
		"6, failed":                  func(c calls) { c.fail.AllAttempts = false },
		"6, not applied":             func(c calls) { c.freed.AllAttempts = false },
		"7":                          func(c calls) { c.fail.Token = c.first.Answer.Token },
	} {
		d, rng := newFSMDriver(t), rand.New(rand.NewPCG(1, 2))
		var ops []*Op
		do := func(key string, op Op) *Op {
			d.now = d.now.Add(500 * time.Millisecond)
			op.ID, op.NS, op.Key, op.Fate = len(ops)+1, redriveNS, key, FateKnown
			op.Call, op.Return = int64(d.now)*1000, int64(d.now)*1000+1
			op.Answer = d.applyOp(&op)
			if op.Answer.Status >= 300 {
				t.Fatalf("the state machine refuses a call that follows the rules of redrive: %s", &op)
			}
			ops = append(ops, &op)
			return &op
		}
		reserve := func(key string) *Op {
			return do(key, Op{Kind: Reserve, Request: "a|", AttemptID: newAttemptID(rng), RedriveFor: 2000})
		}

		c := calls{first: reserve("order-0001"), second: reserve("order-0001")}
		c.extend = do("order-0001", Op{Kind: Extend, Token: c.second.Answer.Token, Lease: 2000})
		c.fail = do("order-0001", Op{Kind: Fail, Token: c.second.Answer.Token, Verdict: "failed", ErrorCode: "no", AllAttempts: true})

		c.other = reserve("order-0002")
		c.freed = do("order-0002", Op{Kind: Resolve, Token: c.other.Answer.Token, Verdict: "not_applied", AllAttempts: true})
		c.anew = reserve("order-0002")
		do("order-0002", Op{Kind: Release, Token: c.anew.Answer.Token, Unbound: true}) // wrong: the work has run
		c.kept = reserve("order-0002")
		do("order-0002", Op{Kind: Release, Token: c.kept.Answer.Token})
		c.dropped = do("order-0002", Op{Kind: Resolve, Token: c.kept.Answer.Token, Verdict: "not_applied", AllAttempts: true})
		c.last = reserve("order-0002")

		spoil(c)
		if f := Check(t.Context(), ops, nil, CheckLimits{}); (len(f.Reasons) == 0) != (name == "") {
			t.Errorf("broken rule %q: Check reports %q, want a violation exactly if a rule is broken", name, f.Reasons)
		}
	}
}
