package scale

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/onced/onced/internal/bench"
	"github.com/onced/onced/internal/localcluster"
	"github.com/onced/onced/tools/bench/table"
)

// electionTimeout is raft's election timeout with the smallest multiplier that a node
// accepts: 1 x 200 ms.
const electionTimeout = 200 * time.Millisecond

// failover measures how long no node decides after the leader is killed, and after it
// shuts down gracefully.
func (r *runner) failover(ctx context.Context) error {
	r.say("failover: three nodes at an election timeout of %s", electionTimeout)
	c, err := r.newCluster(ctx, 3, "--raft-multiplier", "1")
	if err != nil {
		return err
	}
	var gaps []float64
	for i := range r.failovers {
		gap, err := killLeader(ctx, c)
		if err != nil {
			return err
		}
		r.say("failover: kill -9 of the leader, %d of %d: %.0f ms", i+1, r.failovers, ms(gap))
		gaps = append(gaps, float64(gap)/float64(electionTimeout))
	}
	note := fmt.Sprintf("of an election timeout of %s, %d times; calls that began after the kill, at the two that are left", electionTimeout, r.failovers)
	worst := table.Quantile(gaps, 1)
	r.table.add("kill -9 of the leader to the next success, median", table.Median(gaps), times, note)
	r.table.add("worst", worst, times, number(worst*ms(electionTimeout), milliseconds))

	var handGaps, calm []float64
	operations, refused := 0, 0
	for i := range r.handovers {
		h, err := r.handOver(ctx, c)
		if err != nil {
			return err
		}
		r.say("failover: hand-over %d of %d: gap %.1f ms, %d of %d operations refused", i+1, r.handovers, ms(h.gap), h.refused, h.operations)
		handGaps, calm = append(handGaps, ms(h.gap)), append(calm, ms(h.calm))
		operations, refused = operations+h.operations, refused+h.refused
	}
	worst = table.Quantile(handGaps, 1)
	r.table.add("hand-over under load: longest time without a success, median", table.Median(handGaps), milliseconds,
		fmt.Sprintf("SIGTERM of the leader, %d times, %d clients; worst %s; without one: %s",
			r.handovers, handOverClients, number(worst, milliseconds), number(table.Median(calm), milliseconds)))
	r.table.add("operations refused in it", float64(refused), whole, fmt.Sprintf("of %s operations, each request sent once, to a node whose last /readyz was 200", number(float64(operations), whole)))
	return r.drop(c)
}

// killLeader returns the time from a kill -9 of the leader until the first later call
// succeeds. When it returns, all nodes are running again.
func killLeader(ctx context.Context, c *cluster) (time.Duration, error) {
	leader, others, err := c.Leader(ctx)
	if err != nil {
		return 0, err
	}
	ops := make([]bench.Op, len(others))
	for i, n := range others {
		start, err := (&bench.Onced{Endpoints: []string{n.URL}}).Start("reserve")
		if err != nil {
			return 0, err
		}
		if ops[i], err = start(0); err != nil {
			return 0, err
		}
		if _, err := ops[i](ctx); err != nil { // opens the connection before the kill
			return 0, err
		}
	}
	callCtx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	first := make(chan time.Time, len(ops))
	began := time.Now()
	leader.Kill()
	for _, op := range ops {
		go func() {
			for callCtx.Err() == nil {
				if _, err := op(callCtx); err == nil {
					first <- time.Now()
					return
				}
			}
		}()
	}
	var gap time.Duration
	select {
	case at := <-first:
		gap = at.Sub(began)
	case <-callCtx.Done():
		return 0, errors.Join(callCtx.Err(), errNothing)
	}
	return gap, c.Start(ctx, leader)
}

const (
	handOverClients = 16
	lookEvery       = 100 * time.Millisecond // how often a client checks /readyz: a tenth of the default --drain-delay
)

// handOver is what clients noticed when a leader shut down.
type handOver struct {
	gap, calm           time.Duration // the longest time without a successful call, after the SIGTERM and before it
	operations, refused int
}

// handOver shuts down the leader under load. The clients send each request once, to a
// node whose last /readyz was 200, as behind a load balancer. When it returns, all
// nodes are running again.
func (r *runner) handOver(ctx context.Context, c *cluster) (h handOver, err error) {
	leader, _, err := c.Leader(ctx)
	if err != nil {
		return h, err
	}
	watchCtx, endWatch := context.WithCancel(ctx)
	defer endWatch()
	ready := make([]atomic.Bool, len(c.Members))
	var watching sync.WaitGroup
	for i, n := range c.Members {
		ready[i].Store(true)
		watching.Go(func() {
			for pause(watchCtx, lookEvery) == nil {
				_, err := ask(watchCtx, "GET", n.URL+"/readyz", "")
				ready[i].Store(err == nil)
			}
		})
	}
	var warm, calmFrom, left, ended time.Time
	load := bench.Load{Clients: handOverClients, Start: readyOnly(c.urls(), ready)}
	k, err := during(ctx, load, func(ctx context.Context) error {
		warm = time.Now()
		calmFrom = warm.Add(500 * time.Millisecond)
		if err := pause(ctx, time.Until(calmFrom)+r.besideSettle); err != nil {
			return err
		}
		left = time.Now()
		localcluster.Stop(syscall.SIGTERM, leader.Process)
		err := pause(ctx, 500*time.Millisecond)
		ended = time.Now()
		return err
	})
	endWatch()
	watching.Wait()
	if err != nil {
		return h, err
	}
	h.calm, h.gap = k.longestGap(span{calmFrom, left}), k.longestGap(span{left, ended})
	for _, call := range k.all {
		if call.began.Before(warm) || call.began.After(ended) {
			continue
		}
		h.operations++
		if call.err != nil && call.began.Add(call.took).Before(ended) {
			h.refused++
		}
	}
	return h, c.Start(ctx, leader)
}

// readyOnly returns the calls of clients that use the ready nodes in turn.
func readyOnly(urls []string, ready []atomic.Bool) func(client int) (bench.Op, error) {
	return func(client int) (bench.Op, error) {
		ops := make([]bench.Op, len(urls))
		for i, url := range urls {
			start, err := (&bench.Onced{Endpoints: []string{url}}).Start("lifecycle")
			if err != nil {
				return nil, err
			}
			if ops[i], err = start(0); err != nil {
				return nil, err
			}
		}
		at := client
		return func(ctx context.Context) (int, error) {
			for range ops {
				at++
				if ready[at%len(ops)].Load() {
					break
				}
			}
			return ops[at%len(ops)](ctx)
		}, nil
	}
}

// longestGap returns the longest time in s in which no call succeeded.
func (k *calls) longestGap(s span) time.Duration {
	ends := []time.Duration{0, s.to.Sub(s.from)}
	for _, c := range k.all {
		if at := c.began.Add(c.took).Sub(s.from); c.err == nil && at > 0 && at < ends[1] {
			ends = append(ends, at)
		}
	}
	return longestStep(ends)
}
