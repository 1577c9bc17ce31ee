package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync/atomic"
	"time"
)

// keepForeverPolicy is that of a namespace that would forget a key within a second, if it did not keep
// its keys for ever.
const (
	keepForeverNS     = "kept"
	keepForeverPolicy = `{"ttl":"300ms","retention":"200ms","keepForever":true}`
)

const (
	// sweptAfter is the age at which a sweep has usually reached a key of keepForeverPolicy.
	sweptAfter = 2 * time.Second
	// finalRepeatCount is how many orders are repeated at the end of a run, the oldest first.
	finalRepeatCount = 200
)

// keepForeverClient pays orders in a namespace that keeps its keys, and repeats old ones all the time. Each
// grant is filled at the exchange, so Check finds an order that was forgotten. It has a
// history of its own, because the model removes every record after its retention.
type keepForeverClient struct {
	loadGenerator
	rng  *rand.Rand
	paid []paidOrder

	lateRefusals atomic.Int64 // repeats that were refused although the order was older than sweptAfter
	violations   []string
}

type paidOrder struct {
	key string
	at  int64 // log time of its commit, in milliseconds
}

func (r *runner) newKeepForeverClient() (*keepForeverClient, error) {
	history, err := NewHistory(filepath.Join(r.Dir, "history-kept.jsonl"))
	if err != nil {
		return nil, err
	}
	r.closers = append(r.closers, history.Close)
	caller := &Caller{history: history, http: r.caller.http, timeout: callTimeout}
	return &keepForeverClient{
		loadGenerator: loadGenerator{caller: caller, nodes: r.env.nodes, exchange: r.load.exchange, seed: r.Seed},
		rng:           rand.New(rand.NewPCG(r.Seed, 1<<45)),
	}, nil
}

// run works until ctx ends. In a run with an upgrade, it begins when the feature level allows it.
func (c *keepForeverClient) run(ctx context.Context, rest time.Duration) {
	for c.nodes.httpPut(ctx, c.nodes.randomNode(c.rng), "/v1/namespaces/"+keepForeverNS, keepForeverPolicy) != nil {
		if sleepCtx(ctx, 250*time.Millisecond) != nil {
			return
		}
	}
	for sleepCtx(ctx, rest) == nil {
		if len(c.paid) > 0 && c.rng.IntN(3) > 0 {
			c.checkRepeatIsRefused(ctx, c.paid[c.rng.IntN(len(c.paid))])
			continue
		}
		key := newKey(c.rng, c.seed, false)
		if a := c.reserveFillAndCommit(ctx, key); a != nil && a.Says == "committed" {
			c.paid = append(c.paid, paidOrder{key, a.Time})
		}
	}
}

// checkRepeatIsRefused pays an order again, which must be refused with its verdict.
func (c *keepForeverClient) checkRepeatIsRefused(ctx context.Context, o paidOrder) {
	switch a := c.reserveFillAndCommit(ctx, o.key); {
	case a == nil || a.Says != "expired":
	case a.Verdict != "committed":
		c.violations = append(c.violations, fmt.Sprintf("%s/%s was committed, and has expired with the verdict %q",
			keepForeverNS, o.key, a.Verdict))
	case a.Time > o.at+sweptAfter.Milliseconds():
		c.lateRefusals.Add(1)
	}
}

// reserveFillAndCommit returns the response to its last call, or nil if it had none.
func (c *keepForeverClient) reserveFillAndCommit(ctx context.Context, key string) *Answer {
	grant := c.callUntilDecided(ctx, c.rng,
		&Op{NS: keepForeverNS, Key: key, Kind: Reserve, Request: "pay|", AttemptID: newAttemptID(c.rng)})
	if grant == nil || grant.Says != "reserved" {
		return grant
	}
	fill := Fill{NS: keepForeverNS, Key: key, Attempt: grant.AttemptID, Token: grant.Token}
	if _, err := c.exchange.fill(context.WithoutCancel(ctx), fill); err != nil {
		return nil
	}
	return c.callUntilDecided(ctx, c.rng, &Op{NS: keepForeverNS, Key: key, Kind: Commit, Token: grant.Token, Verdict: "committed"})
}

// repeatOldestKeptOrders repeats the oldest orders in the cluster as it is at the end: restarted or restored.
func (r *runner) repeatOldestKeptOrders(ctx context.Context) {
	c := r.keepForever
	if c == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	for _, o := range c.paid[:min(len(c.paid), finalRepeatCount)] {
		c.checkRepeatIsRefused(ctx, o)
	}
	r.report.KeptRepeats = int(c.lateRefusals.Load())
	r.report.Reasons = append(r.report.Reasons, c.violations...)
	r.Progress("%d orders were paid where keys are kept for ever, and %d repeats were refused after their retention",
		len(c.paid), r.report.KeptRepeats)
}
