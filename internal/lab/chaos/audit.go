package chaos

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// auditClientID is the client number of the auditor in the history.
const auditClientID = 1_000_000

// replayOutcomesAtAllNodes asks every node for every acknowledged outcome, as a duplicate would, in
// the namespaces that keep outcomes through the run. It adds the answers to the
// history, and the checks compare them. newest limits it to the outcomes that were
// acknowledged last; 0: all. It returns how many it asked for, and an error if a
// node did not answer in time.
func replayOutcomesAtAllNodes(ctx context.Context, c *Caller, nodes []*Node, rng *rand.Rand, newest int) (int, error) {
	requests := map[string]string{}
	var keys []string
	for _, o := range c.history.Ops() {
		if policyOf(o.NS).TTL < longTTLMs {
			continue
		}
		if o.Kind == Reserve && requests[o.Key] == "" {
			requests[o.Key] = o.Request
		}
		if o.isAcknowledgedWrite() && o.Answer.Record.settled() {
			keys = append(keys, o.Key)
		}
	}

	if newest > 0 {
		keys = keys[max(0, len(keys)-newest):]
	}
	slices.Sort(keys)
	keys = slices.Compact(keys)

	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(24)
	for _, key := range keys {
		attempts := make([]string, len(nodes))
		for i := range attempts {
			attempts[i] = newAttemptID(rng)
		}
		group.Go(func() error {
			for i, n := range nodes {
				if err := replayKeyAtNode(ctx, c, n, key, requests[key], attempts[i]); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return len(keys), group.Wait()
}

func replayKeyAtNode(ctx context.Context, c *Caller, n *Node, key, request, attempt string) error {
	for tries := 0; ; tries++ {
		o := &Op{Client: auditClientID, NS: "orders", Key: key, Kind: Reserve, Request: request, AttemptID: attempt}
		err := c.Do(ctx, n, o)
		switch {
		case err == nil && o.Fate == FateKnown:
			return nil
		case tries == 20:
			return fmt.Errorf("%s did not answer for %s: %w", n.ID, key, errors.Join(err, errors.New(o.Cause)))
		}
		if err := sleepCtx(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}

// stateHashChecker records which state hash each node had at which index.
type stateHashChecker struct {
	hashesMu   sync.Mutex // guards both
	byIndex    map[uint64]map[string]string
	mismatches []string
}

func newStateHashChecker() *stateHashChecker {
	return &stateHashChecker{byIndex: map[uint64]map[string]string{}}
}

// collect asks every node for its state hash.
func (h *stateHashChecker) collect(ctx context.Context, c *Nodes) {
	for _, n := range c.All {
		if !n.running() {
			continue
		}
		s, err := c.status(ctx, n)
		if err != nil {
			continue
		}
		for _, x := range s.Nodes {
			if x.StateHash != "" {
				h.add(x.ID, x.AppliedIndex, x.StateHash)
			}
		}
	}
}

func (h *stateHashChecker) add(node string, index uint64, hash string) {
	h.hashesMu.Lock()
	defer h.hashesMu.Unlock()
	at := h.byIndex[index]
	if at == nil {
		at = map[string]string{}
		h.byIndex[index] = at
	}
	for other, its := range at {
		if its != hash && len(h.mismatches) < 10 {
			h.mismatches = append(h.mismatches, fmt.Sprintf("at index %d the state of %s is %s, that of %s is %s",
				index, node, hash, other, its))
		}
	}
	at[node] = hash
}

// countAndMismatches returns the number of indexes at which at least two nodes were seen, and
// the differences.
func (h *stateHashChecker) countAndMismatches() (n int, differ []string) {
	h.hashesMu.Lock()
	defer h.hashesMu.Unlock()
	for at := range maps.Values(h.byIndex) {
		if len(at) > 1 {
			n++
		}
	}
	return n, h.mismatches
}

// watch calls collect again and again until ctx ends.
func (h *stateHashChecker) watch(ctx context.Context, c *Nodes, every time.Duration) {
	for ctx.Err() == nil {
		h.collect(ctx, c)
		_ = sleepCtx(ctx, every)
	}
}

// awaitSameIndex waits until all nodes were seen at the same index.
func (h *stateHashChecker) awaitSameIndex(ctx context.Context, c *Nodes, within time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	err := poll(ctx, func() (bool, error) {
		h.collect(ctx, c)
		h.hashesMu.Lock()
		defer h.hashesMu.Unlock()
		newest := uint64(0)
		for i := range h.byIndex {
			newest = max(newest, i)
		}
		return len(h.byIndex[newest]) == len(c.All), nil
	})
	if err != nil {
		return fmt.Errorf("the nodes did not come to one index within %.0f s", within.Seconds())
	}
	return nil
}
