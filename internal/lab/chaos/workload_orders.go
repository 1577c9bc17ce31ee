package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"
)

// order is one intent. Several gateways may have to carry it out.
type order struct {
	key     string
	request string

	aliveMu sync.Mutex // guards alive
	alive   map[string]bool
}

// markAttemptAlive and markAttemptEnded record whether the gateway of an attempt is alive. resolveUncertain must
// know that before it says that an attempt did not run and will not.
func (o *order) markAttemptAlive(attempt string) {
	o.aliveMu.Lock()
	defer o.aliveMu.Unlock()
	o.alive[attempt] = true
}

func (o *order) markAttemptEnded(attempt string) {
	o.aliveMu.Lock()
	defer o.aliveMu.Unlock()
	o.alive[attempt] = false
}

func (o *order) isAttemptAlive(attempt string) bool {
	o.aliveMu.Lock()
	defer o.aliveMu.Unlock()
	return o.alive[attempt]
}

const maxRecentOrders = 500 // older orders that a duplicate may still ask for

// placeOrder carries out one new order, through one to three gateways at once, or
// repeats an old one.
func (lg *loadGenerator) placeOrder(ctx context.Context, client int, rng *rand.Rand) {
	gateways := 1
	var o *order
	lg.ordersMu.Lock()
	if len(lg.recent) > 20 && rng.IntN(4) == 0 {
		o = lg.recent[rng.IntN(len(lg.recent))]
	} else {
		o = &order{
			key: newKey(rng, lg.seed, !lg.plainKeys || rng.IntN(2) == 0), alive: map[string]bool{},
			request: fmt.Sprintf("%d|place", rng.IntN(1_000_000)),
		}
		gateways = 1 + rng.IntN(3)
		if len(lg.recent) < maxRecentOrders {
			lg.recent = append(lg.recent, o)
		} else {
			lg.recent[rng.IntN(maxRecentOrders)] = o
		}
	}
	lg.ordersMu.Unlock()

	var all sync.WaitGroup
	for range gateways {
		own := rand.New(rand.NewPCG(rng.Uint64(), rng.Uint64()))
		all.Add(1)
		go func() {
			defer all.Done()
			g := &simulatedGateway{loadGenerator: lg, order: o, client: client, rng: own}
			g.processOrder(ctx)
		}()
	}
	all.Wait()
}

// placeOrdersThroughNode places new orders through one node until ctx ends. The other clients call random
// nodes, so they soon all wait for one that hangs, and that would look like a pause of the cluster.
func (lg *loadGenerator) placeOrdersThroughNode(ctx context.Context, n *Node, client int) {
	rng := rand.New(rand.NewPCG(lg.seed, uint64(client)+1))
	for sleepCtx(ctx, 50*time.Millisecond) == nil {
		lg.placeOneOrderThroughNode(ctx, n, client, rng)
		lg.pacer.wait(ctx)
	}
}

func (lg *loadGenerator) placeOneOrderThroughNode(ctx context.Context, n *Node, client int, rng *rand.Rand) {
	atNode := &loadGenerator{caller: lg.caller, nodes: lg.nodes, exchange: lg.exchange, onlyNode: n}
	o := &order{key: newKey(rng, lg.seed, true), request: "0|place", alive: map[string]bool{}}
	g := &simulatedGateway{loadGenerator: atNode, order: o, client: client, rng: rng, reliable: true}
	g.processOrder(ctx)
}

// simulatedGateway is one gateway that works on one order.
type simulatedGateway struct {
	*loadGenerator
	order    *order
	client   int
	rng      *rand.Rand
	reliable bool // it never dies, hesitates or is refused
}

// processOrder works until the order has an outcome, or the gateway dies.
func (g *simulatedGateway) processOrder(ctx context.Context) {
	for ctx.Err() == nil {
		attempt := newAttemptID(g.rng)
		g.order.markAttemptAlive(attempt)
		again := g.attempt(ctx, attempt)
		g.order.markAttemptEnded(attempt)
		if !again {
			return
		}
	}
}

// attempt makes one attempt, and repeats it with the same attemptId until it has an
// answer. It reports whether another attempt must follow.
func (g *simulatedGateway) attempt(ctx context.Context, attempt string) (again bool) {
	lease := 2000 + g.rng.Int64N(3000)
	for {
		o := g.newOp(Reserve)
		o.Request, o.AttemptID, o.Lease = g.order.request, attempt, lease
		if g.rng.IntN(3) == 0 {
			o.Wait = 200 + g.rng.Int64N(800)
		}

		sent := time.Now()
		if g.call(ctx, g.rng, o) != nil {
			return false
		}
		if o.Fate != FateKnown {
			if sleepCtx(ctx, 5*time.Millisecond) != nil {
				return false
			}
			continue
		}

		switch o.Answer.Says {
		case "reserved":
			return g.fillAndCommit(ctx, o.Answer, sent, lease)
		case "in_flight":
			if sleepCtx(ctx, randomDuration(g.rng, 20*time.Millisecond, 200*time.Millisecond)) != nil {
				return false
			}
		case "uncertain":
			if g.resolveUncertain(ctx) != nil {
				return false
			}
		case "attempt_spent":
			return true
		default: // replayed, or something that the checks will find
			return false
		}
	}
}

func (g *simulatedGateway) newOp(kind string) *Op {
	return &Op{Client: g.client, NS: "orders", Key: g.order.key, Kind: kind}
}

// fillAndCommit does the work of a grant. Within the first 80 % of the lease, counted from
// when it sent the reserve, it has the order filled, once, and commits.
func (g *simulatedGateway) fillAndCommit(ctx context.Context, grant *Answer, sent time.Time, lease int64) (again bool) {
	switch g.pickRandomFailure() {
	case 0: // dies before it does anything
		return false
	case 1, 2: // finds out before it sends the order that it cannot
		o := g.newOp(Release)
		o.Token = grant.Token
		g.sendUntilDecided(ctx, o)
		return true
	case 3: // the exchange refuses, which is an outcome, too
		o := g.newOp(Fail)
		o.Token, o.Verdict, o.ErrorCode, o.Response = grant.Token, "failed", "refused", `{"why":"no funds"}`
		g.sendUntilDecided(ctx, o)
		return false
	case 4: // slow, but still within its lease
		_ = sleepCtx(ctx, time.Duration(lease/2)*time.Millisecond)
	}

	for time.Since(sent) > time.Duration(lease)*time.Millisecond*8/10 {
		o := g.newOp(Extend)
		o.Token, o.Lease = grant.Token, lease
		at := time.Now()
		if g.call(ctx, g.rng, o) != nil {
			return false
		}
		switch {
		case o.Fate != FateKnown:
		case o.Answer.Says == "extended":
			sent = at
		default:
			return false // no longer holds the key
		}
	}

	fill, err := g.exchange.fill(context.WithoutCancel(ctx),
		Fill{NS: "orders", Key: g.order.key, Attempt: grant.AttemptID, Token: grant.Token})
	if err != nil || g.pickRandomFailure() == 0 {
		return false // dies after it has placed the order
	}

	o := g.newOp(Commit)
	o.Token, o.Verdict, o.Response = grant.Token, "committed", responseForFill(fill)
	g.sendUntilDecided(ctx, o)
	return false
}

// pickRandomFailure returns one of 40 numbers, of which the lowest stand for something that goes wrong.
func (g *simulatedGateway) pickRandomFailure() int {
	if g.reliable {
		return -1
	}
	return g.rng.IntN(40)
}

// responseForFill returns the response that is recorded for a fill.
func responseForFill(f Fill) string {
	return fmt.Sprintf(`{"fill":%d,"price":1.10,"by":"%s"}`, f.ID, f.Attempt)
}

// sendUntilDecided repeats a settling call until it has an answer.
func (g *simulatedGateway) sendUntilDecided(ctx context.Context, o *Op) {
	for {
		try := *o
		if g.call(ctx, g.rng, &try) != nil || try.Fate == FateKnown {
			return
		}
		if sleepCtx(ctx, 10*time.Millisecond) != nil {
			return
		}
	}
}

// resolveUncertain settles what dead gateways have left uncertain, by the exchange's list of
// fills. It waits while the gateway lives. The error is ctx's.
func (g *simulatedGateway) resolveUncertain(ctx context.Context) error {
	get := g.newOp(Get)
	if err := g.call(ctx, g.rng, get); err != nil {
		return err
	}
	if get.Fate != FateKnown || get.Answer.Record == nil || get.Answer.Record.Status != "uncertain" ||
		g.order.isAttemptAlive(get.Answer.Record.AttemptID) {
		return sleepCtx(ctx, 50*time.Millisecond)
	}
	holder := get.Answer.Record
	fills, err := g.exchange.fillsOf(ctx, "orders", g.order.key)
	if err != nil {
		return sleepCtx(ctx, 50*time.Millisecond)
	}
	o := g.newOp(Resolve)
	o.Token, o.Verdict = holder.Token, "not_applied"
	for _, f := range fills {
		if f.Attempt == holder.AttemptID {
			o.Verdict, o.Response = "committed", responseForFill(f)
		}
	}
	g.sendUntilDecided(ctx, o)
	return ctx.Err()
}
