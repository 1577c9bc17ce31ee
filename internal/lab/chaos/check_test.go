package chaos

import (
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

// validOrderHistory returns a correct history of orders, which were reserved, filled,
// committed, and replayed to others.
func validOrderHistory(t *testing.T, keys int) (ops []*Op, fills []Fill) {
	t.Helper()
	d := newFSMDriver(t)
	rng := rand.New(rand.NewPCG(3, 4))
	clock := int64(0)
	do := func(op *Op) *Op {
		clock += 1000
		d.now = d.now.Add(3_000_000)
		op.ID, op.Client, op.NS, op.Call, op.Return, op.Fate = len(ops)+1, len(ops), "orders", clock, clock+900, FateKnown
		op.Answer = d.applyOp(op)
		ops = append(ops, op)
		return op
	}
	for i := range keys {
		key := newKeyAt(d.clock(), rng, 1, i%2 == 0)
		r := do(&Op{Key: key, Kind: Reserve, Request: "a|", AttemptID: newAttemptID(rng)})
		do(&Op{Key: key, Kind: Reserve, Request: "a|", AttemptID: newAttemptID(rng)}) // in flight
		fill := Fill{ID: i + 1, NS: "orders", Key: key, Attempt: r.AttemptID, Token: r.Answer.Token}
		fills = append(fills, fill)
		do(&Op{Key: key, Kind: Commit, Token: r.Answer.Token, Verdict: "committed", Response: responseForFill(fill)})
		for range 3 {
			do(&Op{Key: key, Kind: Reserve, Request: "a|", AttemptID: newAttemptID(rng)})
		}
	}
	return ops, fills
}

// findNthOp returns the i-th op for which f returns true.
func findNthOp(t *testing.T, ops []*Op, i int, f func(*Op) bool) *Op {
	t.Helper()
	for _, o := range ops {
		if f(o) {
			if i == 0 {
				return o
			}
			i--
		}
	}
	t.Fatal("no such call in the history")
	return nil
}

func isReplayed(o *Op) bool { return o.Fate == FateKnown && o.Answer.Says == "replayed" }

// TestCheckFindsEachKindOfViolation checks that a correct history passes, and that each way to
// spoil it is found and counted in the right place.
func TestCheckFindsEachKindOfViolation(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		spoil func(t *testing.T, ops []*Op, fills []Fill) ([]*Op, []Fill)
		count func(f *Findings) bool
	}{
		"good": {
			func(_ *testing.T, ops []*Op, fills []Fill) ([]*Op, []Fill) { return ops, fills },
			func(f *Findings) bool { return len(f.Reasons) == 0 && f.Linearizable },
		},
		"a second grant": {
			func(t *testing.T, ops []*Op, fills []Fill) ([]*Op, []Fill) {
				o := findNthOp(t, ops, 3, func(o *Op) bool { return o.Answer.Says == "in_flight" })
				first := findNthOp(t, ops, 0, func(x *Op) bool { return x.Key == o.Key })
				a := *first.Answer
				a.AttemptID, a.Index, a.Time = o.AttemptID, o.Answer.Index, o.Answer.Time
				a.Token += "9"
				o.Answer = &a
				return ops, fills
			},
			func(f *Findings) bool { return f.DoubleGrants > 0 && !f.Linearizable },
		},
		"the same token twice": {
			func(t *testing.T, ops []*Op, fills []Fill) ([]*Op, []Fill) {
				findNthOp(t, ops, 4, (*Op).wasGranted).Answer.Token = findNthOp(t, ops, 2, (*Op).wasGranted).Answer.Token
				return ops, fills
			},
			func(f *Findings) bool { return f.DoubleGrants > 0 },
		},
		"a token that fell": {
			func(t *testing.T, ops []*Op, fills []Fill) ([]*Op, []Fill) {
				findNthOp(t, ops, 4, (*Op).wasGranted).Answer.Token = "17"
				return ops, fills
			},
			func(f *Findings) bool { return !f.Linearizable },
		},
		"calls on a key begin after later log entries were acknowledged": { // only the check over all keys finds it
			func(t *testing.T, ops []*Op, fills []Fill) ([]*Op, []Fill) {
				var end int64
				for _, o := range ops {
					end = max(end, o.Return)
				}
				key := findNthOp(t, ops, 0, (*Op).wasGranted).Key
				for _, o := range ops {
					if o.Key == key {
						o.Call, o.Return = o.Call+end, o.Return+end
					}
				}
				return ops, fills
			},
			func(f *Findings) bool { return !f.Linearizable && len(f.Unexplained) == 0 && f.DoubleGrants == 0 },
		},
		"an order filled twice": {
			func(_ *testing.T, ops []*Op, fills []Fill) ([]*Op, []Fill) { return ops, append(fills, fills[2]) },
			func(f *Findings) bool { return f.DoubleGrants > 0 && f.Linearizable },
		},
		"a commit without a fill": {
			func(_ *testing.T, ops []*Op, fills []Fill) ([]*Op, []Fill) { return ops, fills[1:] },
			func(f *Findings) bool { return f.LostOutcomes > 0 },
		},
		"a lost outcome": {
			func(t *testing.T, ops []*Op, fills []Fill) ([]*Op, []Fill) {
				o := findNthOp(t, ops, 5, isReplayed)
				o.Answer = &Answer{
					Says: "uncertain", Status: 409, Index: o.Answer.Index, Time: o.Answer.Time,
					Record: &SeenRecord{Status: "uncertain", Attempt: 1, Version: 1},
				}
				return ops, fills
			},
			func(f *Findings) bool { return f.LostOutcomes > 0 && !f.Linearizable },
		},
		"an outcome lost so that it runs again": {
			func(t *testing.T, ops []*Op, fills []Fill) ([]*Op, []Fill) {
				o := findNthOp(t, ops, 5, isReplayed)
				a := *findNthOp(t, ops, 0, func(x *Op) bool { return x.Key == o.Key }).Answer
				a.Token, a.AttemptID, a.Time, a.Index = "99999999999999999", o.AttemptID, o.Answer.Time, o.Answer.Index
				o.Answer = &a
				return ops, fills
			},
			func(f *Findings) bool { return f.LostOutcomes > 0 && f.DoubleGrants > 0 && !f.Linearizable },
		},
		"another body": {
			func(t *testing.T, ops []*Op, fills []Fill) ([]*Op, []Fill) {
				r := findNthOp(t, ops, 7, isReplayed).Answer.Record
				r.Response = strings.Replace(r.Response, "1.10", "1.1", 1)
				r.Text = strings.Replace(r.Text, "1.10", "1.1", 1)
				return ops, fills
			},
			func(f *Findings) bool { return f.DifferingReplays > 0 && !f.Linearizable },
		},
		"another byte in a record": {
			func(t *testing.T, ops []*Op, fills []Fill) ([]*Op, []Fill) {
				r := findNthOp(t, ops, 7, isReplayed).Answer.Record
				r.Text += " "
				return ops, fills
			},
			func(f *Findings) bool { return f.DifferingReplays > 0 },
		},
		"a stale token accepted": {
			func(t *testing.T, ops []*Op, fills []Fill) ([]*Op, []Fill) {
				findNthOp(t, ops, 2, func(o *Op) bool { return o.Kind == Commit }).Token = "5"
				return ops, fills
			},
			func(f *Findings) bool { return !f.Linearizable },
		},
		"time fell": {
			func(t *testing.T, ops []*Op, fills []Fill) ([]*Op, []Fill) {
				findNthOp(t, ops, 2, func(o *Op) bool { return o.Kind == Commit }).Answer.Time -= 60_000
				return ops, fills
			},
			func(f *Findings) bool { return !f.Linearizable },
		},
		"time fell between keys": {
			func(t *testing.T, ops []*Op, fills []Fill) ([]*Op, []Fill) {
				o := findNthOp(t, ops, 2, func(o *Op) bool { return o.Kind == Commit })
				for _, x := range ops {
					if x.Key == o.Key {
						a := *x.Answer
						a.Time -= 60_000
						if r := a.Record; r != nil {
							seen := *r
							for _, at := range []*int64{&seen.Lease, &seen.Expires, &seen.Retained, &seen.Settled} {
								if *at != 0 {
									*at -= 60_000
								}
							}
							a.Record = &seen
						}
						x.Answer = &a
					}
				}
				return ops, fills
			},
			func(f *Findings) bool { return !f.Linearizable },
		},
		"an index below that of an earlier call on another key": {
			func(t *testing.T, ops []*Op, fills []Fill) ([]*Op, []Fill) {
				o := findNthOp(t, ops, 6, func(o *Op) bool { return o.Kind == Commit })
				first := findNthOp(t, ops, 0, func(x *Op) bool { return x.Key == o.Key })
				first.Answer.Index = ops[0].Answer.Index + 1
				return ops, fills
			},
			func(f *Findings) bool { return !f.Linearizable },
		},
		"an answer before its call": {
			func(t *testing.T, ops []*Op, fills []Fill) ([]*Op, []Fill) {
				o := findNthOp(t, ops, 5, isReplayed)
				first := findNthOp(t, ops, 0, func(x *Op) bool { return x.Key == o.Key })
				o.Call, o.Return = first.Call-20, first.Call-10
				return ops, fills
			},
			func(f *Findings) bool { return !f.Linearizable },
		},
		"nothing applied, but it was": {
			func(t *testing.T, ops []*Op, fills []Fill) ([]*Op, []Fill) {
				o := findNthOp(t, ops, 2, func(o *Op) bool { return o.Kind == Commit })
				o.Fate, o.Answer = FateNotApplied, nil
				return ops, fills
			},
			func(f *Findings) bool { return !f.Linearizable },
		},
		"an internal error": {
			func(t *testing.T, ops []*Op, fills []Fill) ([]*Op, []Fill) {
				o := findNthOp(t, ops, 5, isReplayed)
				o.Answer = &Answer{Says: "internal", Status: 500}
				return ops, fills
			},
			func(f *Findings) bool { return !f.Linearizable },
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ops, fills := validOrderHistory(t, 8)
			ops, fills = c.spoil(t, ops, fills)
			if f := Check(t.Context(), ops, fills, CheckLimits{}); !c.count(f) {
				t.Errorf("Check misjudges this history: double grants %d, lost %d, differing %d, linearizable %v: %q; "+
					"want only the good one to pass, and each violation in its own count",
					f.DoubleGrants, f.LostOutcomes, f.DifferingReplays, f.Linearizable, f.Reasons)
			}
		})
	}
}

// TestCheckFindsRandomlyChangedResponses changes one word of one answer in a mixed history.
// The checks must nearly always find it. The exceptions are changes that no client
// could notice.
func TestCheckFindsRandomlyChangedResponses(t *testing.T) {
	t.Parallel()
	caught, tried := 0, 0
	for seed := range uint64(40) {
		rng := rand.New(rand.NewPCG(seed, 9))
		ops := newFSMDriver(t).randomHistory(rng, 600, 0.02)
		o := ops[rng.IntN(len(ops))]
		for o.Fate != FateKnown || o.Answer.Record == nil {
			o = ops[rng.IntN(len(ops))]
		}

		switch rng.IntN(4) {
		case 0:
			o.Answer.Record.Version++
		case 1:
			o.Answer.Record.Attempt++
		case 2:
			o.Answer.Says = map[bool]string{true: "stale_token", false: "uncertain"}[o.Answer.Status < 300]
		case 3:
			o.Answer.Record.Status = "released"
			if o.Kind == Release {
				o.Answer.Record.Status = "pending"
			}
		}

		tried++
		var part []*Op
		for _, x := range ops {
			if x.NS == o.NS && x.Key == o.Key {
				part = append(part, x)
			}
		}
		if linearizeKey(t.Context(), part, time.Second).result != porcupine.Ok {
			caught++
		}
	}

	if caught < tried*9/10 {
		t.Errorf("the checker noticed %d of %d changed responses, want at least 90 %%", caught, tried)
	}
}

// TestCheckFindsLeasesThatEndEarly: a lease that ends early by the holder's own clock is
// found, even if all answers agree with log time. A lease that ends in time is not
// reported, and neither is one whose holder has said doubt.
func TestCheckFindsLeasesThatEndEarly(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, ns string
		after    time.Duration // by the callers' clock; by the cluster's clock the lease is over
		doubt    bool
		says     string
		early    bool
	}{
		{"uncertain in time", "short", 401 * time.Millisecond, false, "uncertain", false},
		{"uncertain early", "short", 360 * time.Millisecond, false, "uncertain", true},
		{"uncertain after the holder's doubt", "short", 360 * time.Millisecond, true, "uncertain", false},
		{"taken over in time", "rerun", 301 * time.Millisecond, false, "reserved", false},
		{"taken over early", "rerun", 270 * time.Millisecond, false, "reserved", true},
		{"taken over early, in spite of a doubt", "rerun", 270 * time.Millisecond, true, "reserved", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			d := newFSMDriver(t)
			var ops []*Op
			do := func(at time.Duration, op *Op) *Op {
				op.ID, op.NS, op.Key, op.Fate = len(ops)+1, c.ns, "lease-key-1", FateKnown
				op.Call, op.Return = int64(at), int64(at)+1000
				op.Answer = d.applyOp(op)
				ops = append(ops, op)
				return op
			}

			r := do(0, &Op{Kind: Reserve, Request: "r|", AttemptID: "the-first-attempt"})
			r.Answer.Left = policyOf(c.ns).Lease
			if c.doubt {
				do(time.Millisecond, &Op{Kind: Doubt, Token: r.Answer.Token})
			}

			d.now = d.now.Add(time.Duration(policyOf(c.ns).Lease+10) * time.Millisecond)
			if other := do(c.after, &Op{Kind: Reserve, Request: "r|", AttemptID: "another-attempt"}); other.Answer.Says != c.says {
				t.Fatalf("reserve by another attempt: %s, want %s", other, c.says)
			}

			f := Check(t.Context(), ops, nil, CheckLimits{})
			if !f.Linearizable || (len(f.Reasons) == 1 && strings.Contains(f.Reasons[0], "before its end")) != c.early || !c.early && len(f.Reasons) > 0 {
				t.Errorf("Check: linearizable = %v, reasons = %q; want linearizable, and an early lease reported: %v",
					f.Linearizable, f.Reasons, c.early)
			}
		})
	}
}

// TestCheckFindsGrantToSpentAttempt: if an attempt has lost the key and is granted it
// again, that is a double grant.
func TestCheckFindsGrantToSpentAttempt(t *testing.T) {
	t.Parallel()
	grant := func(id int, attemptID string, attempt uint32) *Op {
		return &Op{
			ID: id, NS: "rerun", Key: "spent-key-1", Kind: Reserve, AttemptID: attemptID, Fate: FateKnown,
			Answer: &Answer{
				Says: "reserved", Status: 201, Record: &SeenRecord{Status: "pending", Attempt: attempt, Created: 1},
			},
		}
	}
	part := []*Op{grant(1, "attempt-one", 1), grant(2, "attempt-two", 2), grant(3, "attempt-one", 3)}
	f := &Findings{}
	f.checkSpentAttempts([][]*Op{part[:2]})
	if f.DoubleGrants != 0 {
		t.Errorf("grants to two attempts: %d double grants, want 0: %q", f.DoubleGrants, f.Reasons)
	}
	if f.checkSpentAttempts([][]*Op{part}); f.DoubleGrants != 1 {
		t.Errorf("a new grant to a spent attempt: %d double grants, want 1: %q", f.DoubleGrants, f.Reasons)
	}
	// Seed 1676: a node repeated a command after 500 ms. The first copy had been
	// granted for 453 ms, and the key was taken over since.
	for took, sound := range map[time.Duration]bool{400 * time.Millisecond: false, 511 * time.Millisecond: true} {
		told := &Op{Kind: Reserve, AttemptID: "attempt-one", Fate: FateKnown, Lease: 453, Return: int64(took), Answer: &Answer{Says: "attempt_spent"}}
		f := &Findings{Linearizable: true}
		if f.checkSpentAttempts([][]*Op{{told}}); f.Linearizable != sound {
			t.Errorf("attempt_spent after %v of a 453 ms lease: linearizable = %v, want %v", took, f.Linearizable, sound)
		}
	}
}

// TestCheckAcceptsStoredValidHistories has histories that the contract allows, but that the checks
// once could not explain. They must stay explained.
func TestCheckAcceptsStoredValidHistories(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("testdata/*.jsonl")
	if err != nil || len(files) < 3 {
		t.Fatalf("stored histories = %v, error = %v; want at least 3", files, err)
	}
	for _, file := range files {
		ops, err := ReadHistory(file)
		if err != nil {
			t.Fatal(err)
		}
		f := Check(t.Context(), ops, nil, CheckLimits{})
		for _, r := range f.Reasons {
			t.Errorf("Check rejects the valid history %s: %s", file, r)
		}
	}
}

// TestCheckRejectsStoredViolations has histories that were caused by bugs of the product, with
// the findings of the checks. They must never be explained.
func TestCheckRejectsStoredViolations(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("testdata/violations/*.jsonl")
	if err != nil || len(files) == 0 {
		t.Fatalf("stored violations = %v, error = %v; want at least 1", files, err)
	}
	for _, file := range files {
		ops, err := ReadHistory(file)
		if err != nil {
			t.Fatal(err)
		}
		if f := Check(t.Context(), ops, nil, CheckLimits{}); f.Linearizable || len(f.Reasons) == 0 {
			t.Errorf("Check accepts %s, want it reported as not linearizable", file)
		}
	}
}

func TestAFrequentViolationHidesNoOther(t *testing.T) {
	t.Parallel()
	var f Findings
	for i := range 100 {
		f.addViolation(nil, "call %d fits nowhere", i)
	}
	f.addViolation(&f.DoubleGrants, "granted twice")
	if last := f.Reasons[len(f.Reasons)-1]; last != "granted twice" || len(f.Reasons) > 20 {
		t.Errorf("reasons = %q, want a few of the first kind, and the double grant", f.Reasons)
	}
}
