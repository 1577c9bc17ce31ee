package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/onced/onced/client"
)

const (
	writeEvery   = 250 * time.Millisecond
	writeTimeout = 5 * time.Second // the default time for a node's decision
)

// timedWrite is one claim of a new key. Times are on the history's clock.
type timedWrite struct {
	began, ended time.Duration
	err          error
}

// availabilityWriter claims one new key after the other, always through the same node or client.
type availabilityWriter struct {
	name string
	node *Node // nil: it uses a client that knows all nodes

	mu     sync.Mutex // guards writes
	writes []timedWrite
}

func (w *availabilityWriter) run(ctx context.Context, h *History, claim func() error) {
	for sleepCtx(ctx, writeEvery) == nil {
		w.writeAndRecord(h, claim)
	}
}

// writeAndRecord makes one write. The writes are kept in the order of their ends.
func (w *availabilityWriter) writeAndRecord(h *History, claim func() error) {
	began := time.Duration(h.now())
	err := claim()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.writes = append(w.writes, timedWrite{began, time.Duration(h.now()), err})
}

// writesSince returns the finished writes that began at from or later.
func (w *availabilityWriter) writesSince(from time.Duration) []timedWrite {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(w.writes), func(x timedWrite) bool { return x.began < from })
}

// succeededSince reports whether a write that began at from or later has succeeded.
func (w *availabilityWriter) succeededSince(from time.Duration) bool {
	return slices.ContainsFunc(w.writesSince(from), func(x timedWrite) bool { return x.err == nil })
}

// longestGap returns the longest time between from and to in which no write succeeded.
func (w *availabilityWriter) longestGap(from, to time.Duration) (longest time.Duration) {
	for _, x := range w.writesSince(from) {
		if x.err == nil && x.ended <= to {
			longest, from = max(longest, x.ended-from), x.ended
		}
	}
	return max(longest, to-from)
}

// startWriters starts a writer for each node, and one with a client.
func (cr *cellRun) startWriters(ctx context.Context, running *sync.WaitGroup) (writers []*availabilityWriter, err error) {
	var urls []string
	for _, n := range cr.env.nodes.All {
		urls = append(urls, n.url(""))
	}
	if cr.victim != nil { // the client prefers its first endpoint
		i := cr.env.nodeIndex(cr.victim)
		urls[0], urls[i] = urls[i], urls[0]
	}

	transport := cr.caller.http.Transport.(*http.Transport).Clone()
	all, err := client.New(client.WithEndpoints(urls...), client.WithToken(clusterToken), client.WithNamespace(client.DefaultNamespace),
		client.WithTransport(transport), client.WithLogger(slog.New(slog.DiscardHandler)))
	if err != nil {
		return nil, err
	}

	caller := &Caller{history: cr.history, http: cr.caller.http, timeout: writeTimeout}
	for i, n := range cr.env.nodes.All {
		w, rng := &availabilityWriter{name: n.ID, node: n}, rand.New(rand.NewPCG(cr.Seed, 1<<42+uint64(i)))
		writers = append(writers, w)
		running.Go(func() {
			w.run(ctx, cr.history, func() error {
				o := &Op{
					Client: cr.Clients + i, NS: "orders", Kind: Reserve,
					Key: newKey(rng, cr.Seed, false), Request: "1|place", AttemptID: newAttemptID(rng),
				}
				return claimAtNode(ctx, caller, n, o)
			})
		})
	}

	w, rng := &availabilityWriter{name: "the client"}, rand.New(rand.NewPCG(cr.Seed, 1<<43))
	running.Go(func() {
		defer transport.CloseIdleConnections()
		defer all.Close()
		w.run(ctx, cr.history, func() error {
			_, err := all.Reserve(ctx, client.ReserveRequest{Key: newKey(rng, cr.Seed, false)})
			return err
		})
	})
	return append(writers, w), nil
}

func claimAtNode(ctx context.Context, c *Caller, n *Node, o *Op) error {
	err := c.Do(ctx, n, o)
	switch {
	case err != nil || o.wasGranted():
		return err
	case o.Answer != nil:
		return fmt.Errorf("%d %s", o.Answer.Status, o.Answer.Says)
	}
	return errors.New(cmp.Or(o.Cause, "no response"))
}
