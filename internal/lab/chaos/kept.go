package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"time"
)

// keptPolicy is that of a namespace that would forget a key within a second, if it did not keep
// its keys for ever.
const (
	keptNS     = "kept"
	keptPolicy = `{"ttl":"300ms","retention":"200ms","keepForever":true}`
)

const (
	// forgottenAfter is the age at which a sweep has usually reached a key of keptPolicy.
	forgottenAfter = 2 * time.Second
	// lastRepeats is how many orders are repeated at the end of a run, the oldest first.
	lastRepeats = 200
)

// shop pays orders in a namespace that keeps its keys, and repeats old ones all the time. Each
// grant is filled at the exchange, so Check finds an order that was forgotten. It has a
// history of its own, because the model removes every record after its retention.
type shop struct {
	load
	rng  *rand.Rand
	paid []paidOrder

	late  int // repeats that were refused although the order was older than forgottenAfter
	wrong []string
}

type paidOrder struct {
	key string
	at  int64 // log time of its commit, in milliseconds
}

func (r *runner) newShop() (*shop, error) {
	history, err := NewHistory(filepath.Join(r.Dir, "history-kept.jsonl"))
	if err != nil {
		return nil, err
	}
	r.closers = append(r.closers, history.Close)
	caller := &Caller{history: history, http: r.caller.http, timeout: callTime}
	return &shop{
		load: load{caller: caller, nodes: r.rig.nodes, exchange: r.load.exchange, seed: r.Seed},
		rng:  rand.New(rand.NewPCG(r.Seed, 1<<45)),
	}, nil
}

// run works until ctx ends. In a run with an upgrade, it begins when the feature level allows it.
func (s *shop) run(ctx context.Context, rest time.Duration) {
	for s.nodes.put(ctx, s.nodes.any(s.rng), "/v1/namespaces/"+keptNS, keptPolicy) != nil {
		if pause(ctx, 250*time.Millisecond) != nil {
			return
		}
	}
	for pause(ctx, rest) == nil {
		if len(s.paid) > 0 && s.rng.IntN(3) > 0 {
			s.repeat(ctx, s.paid[s.rng.IntN(len(s.paid))])
			continue
		}
		key := newKey(s.rng, s.seed, false)
		if a := s.pay(ctx, key); a != nil && a.Says == "committed" {
			s.paid = append(s.paid, paidOrder{key, a.Time})
		}
	}
}

// repeat pays an order again, which must be refused with its verdict.
func (s *shop) repeat(ctx context.Context, o paidOrder) {
	switch a := s.pay(ctx, o.key); {
	case a == nil || a.Says != "expired":
	case a.Verdict != "committed":
		s.wrong = append(s.wrong, fmt.Sprintf("%s/%s was committed, and has expired with the verdict %q",
			keptNS, o.key, a.Verdict))
	case a.Time > o.at+forgottenAfter.Milliseconds():
		s.late++
	}
}

// pay returns the response to its last call, or nil if it had none.
func (s *shop) pay(ctx context.Context, key string) *Answer {
	grant := s.decide(ctx, &Op{NS: keptNS, Key: key, Kind: Reserve, Request: "pay|", AttemptID: newAttempt(s.rng)})
	if grant == nil || grant.Says != "reserved" {
		return grant
	}
	fill := Fill{NS: keptNS, Key: key, Attempt: grant.AttemptID, Token: grant.Token}
	if _, err := s.exchange.fill(context.WithoutCancel(ctx), fill); err != nil {
		return nil
	}
	return s.decide(ctx, &Op{NS: keptNS, Key: key, Kind: Commit, Token: grant.Token, Verdict: "committed"})
}

// decide repeats a call until it is decided. It returns nil if ctx ends first.
func (s *shop) decide(ctx context.Context, o *Op) *Answer {
	for ; s.call(ctx, s.rng, o) == nil; o = o.again() {
		if o.Fate == Known {
			return o.Answer
		}
		_ = pause(ctx, 10*time.Millisecond)
	}
	return nil
}

// closeShop repeats the oldest orders in the cluster as it is at the end: restarted or restored.
func (r *runner) closeShop(ctx context.Context) {
	s := r.shop
	if s == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, recoverTime)
	defer cancel()
	for _, o := range s.paid[:min(len(s.paid), lastRepeats)] {
		s.repeat(ctx, o)
	}
	r.report.KeptRepeats = s.late
	r.report.Reasons = append(r.report.Reasons, s.wrong...)
	r.Progress("%d orders were paid where keys are kept for ever, and %d repeats were refused after their retention",
		len(s.paid), s.late)
	if s.late == 0 && r.Release == "" && r.For >= 5*forgottenAfter {
		r.report.wrong("no repeat of a kept key was refused after its retention")
	}
}
