package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/internal/proposal"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// waitUntilQueued waits until so many of the test's commands are in the leader's queue. The node's own
// commands do not count: while its log is blocked, it adds a probe now and then.
func (c *testCluster) waitUntilQueued(n *Node, commands int) {
	c.t.Helper()
	c.eventually(fmt.Sprintf("%d commands are queued", commands), func() error {
		if queued := n.entryBatcher.QueuedClaims("default"); queued < commands {
			return fmt.Errorf("%d are", queued)
		}
		return nil
	})
}

// TestQueuedCommandsAreBatchedIntoOneLogEntry blocks the log under 64 reserves. One entry is in
// flight, and the next takes all the others.
func TestQueuedCommandsAreBatchedIntoOneLogEntry(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, testQueuedCommandsAreBatchedIntoOneLogEntry)
}

func testQueuedCommandsAreBatchedIntoOneLogEntry(t *testing.T) {
	g := &blockingGate{}
	c := startTestCluster(t, 1, "", func(cfg *Config) {
		cfg.wrapLogs = func(s raft.LogStore) raft.LogStore { return blockableLogStore{s, g} }
	})
	n := c.nodes[0]
	mustPropose(t, n, reserveCmd("before-held"))
	g.shut()
	t.Cleanup(g.open)

	var done sync.WaitGroup
	var mu sync.Mutex
	entries := map[uint64]bool{}
	ask := func(i int) {
		defer done.Done()
		_, d := mustPropose(t, n, reserveCmd(fmt.Sprintf("held-%06d", i)))
		mu.Lock()
		entries[d.Index] = true
		mu.Unlock()
	}

	done.Add(64)
	go ask(0)
	c.eventually("the first entry is held up", func() error {
		if g.waiting.Load() == 0 {
			return errors.New("nothing is")
		}
		return nil
	})

	for i := 1; i < 64; i++ {
		go ask(i)
	}
	c.waitUntilQueued(n, 63)
	g.open()
	done.Wait()
	if took := len(entries); took > 2 {
		t.Errorf("64 reserves took %d entries, want at most 2", took)
	}
}

func TestAFullProposalQueueRefusesCallsAsOverloaded(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, testAFullProposalQueueRefusesCallsAsOverloaded)
}

func testAFullProposalQueueRefusesCallsAsOverloaded(t *testing.T) {
	g := &blockingGate{}
	c := startTestCluster(t, 1, "", func(cfg *Config) {
		cfg.wrapLogs = func(s raft.LogStore) raft.LogStore { return blockableLogStore{s, g} }
	})
	n := c.nodes[0]
	mustPropose(t, n, reserveCmd("before-full"))
	g.shut()
	t.Cleanup(g.open)

	ctx, cancel := context.WithCancel(t.Context())
	var done sync.WaitGroup
	list := func(name string, size int) []*fsm.Command {
		var cmds []*fsm.Command
		for i := range size {
			cmds = append(cmds, reserveCmd(fmt.Sprintf("%s-%08d", name, i)))
		}
		return cmds
	}

	done.Add(1)
	go func() { defer done.Done(); _, _ = n.Propose(ctx, list("first", 1), 0) }()
	c.eventually("an entry is held up", func() error {
		if g.waiting.Load() == 0 {
			return errors.New("none is")
		}
		return nil
	})
	for i := range 4 {
		done.Add(1)
		go func() { defer done.Done(); _, _ = n.Propose(ctx, list(fmt.Sprint("fill", i), 1000), 0) }()
	}
	c.waitUntilQueued(n, 4000)

	var e *idem.Error
	if _, err := n.Propose(ctx, list("over", 97), 0); !errors.As(err, &e) || e.Code != idem.CodeOverloaded ||
		e.Applied != idem.AppliedNo || e.RetryAfter <= 0 {
		t.Errorf("a list beyond the queue's bound: %v, want overloaded, not applied, with a time to retry", err)
	}

	cancel()
	g.open()
	done.Wait()
}

// interceptEntriesWithKey lets decide stand in for the leader in each batch that has the key. try counts from 1.
func interceptEntriesWithKey(leader *Node, key string, decide func(try int, batch []*proposal.Proposal) proposal.Outcome) {
	synctest.Wait()
	send, try := leader.entryBatcher.Send, 0
	leader.entryBatcher.Send = func(ctx context.Context, batch []*proposal.Proposal) proposal.Pending {
		if !slices.ContainsFunc(proposal.CommandsOfBatch(batch), func(c *fsm.Command) bool { return c.Key == key }) {
			return send(ctx, batch)
		}
		try++
		return proposal.AtOnce(decide(try, batch))
	}
}

// The entry names another term, as if the batcher had stood still while its node was elected again.
func TestALeaseFromAnEntryOfAnotherTermLastsInFull(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		const lease = 5 * time.Second
		c := startTestCluster(t, 3, "", nil)
		leader, follower := c.nodes[c.leaderIndex()], c.nodes[c.followerIndex()]
		mustPropose(t, leader, reserveCmd("first-key"))
		earlier := leader.readyTerm.Load() - 1

		for _, call := range []struct {
			key    string
			at     *Node
			term   uint64
			extend bool
		}{
			{"reserve-of-an-earlier-term", leader, earlier, false},
			{"reserve-of-no-term", leader, 0, false},
			{"forwarded-reserve", follower, earlier, false},
			{"extend-of-an-earlier-term", leader, earlier, true},
			{"forwarded-extend-of-no-term", follower, 0, true},
		} {
			cmd := reserveCmd(call.key)
			cmd.LeaseUs = fsm.Micros(lease)
			if call.extend {
				claim, _ := mustPropose(t, leader, cmd)
				cmd = &fsm.Command{
					Op: fsmpb.Op_OP_EXTEND, Namespace: "default", Key: call.key, Token: claim.Record.Token, LeaseUs: cmd.LeaseUs,
				}
			}
			time.Sleep(3 * time.Second) // idle time, which no entry has counted
			interceptEntriesWithKey(leader, call.key, func(try int, batch []*proposal.Proposal) proposal.Outcome {
				if try > 1 {
					return leader.appendBatch(t.Context(), batch).Wait()
				}
				return leader.stampAndAppendEntry(t.Context(), &fsm.Entry{LeaseTerm: call.term, Commands: proposal.CommandsOfBatch(batch)}).Wait()
			})

			sent := time.Now()
			if r := mustProposeUnrefused(t, call.at, cmd)[0]; r.LeaseRemaining != lease || r.Record.Attempt != 1 {
				t.Fatalf("%s: attempt %d has a lease of %v, want attempt 1 with %v", call.key, r.Record.Attempt, r.LeaseRemaining, lease)
			}

			time.Sleep(time.Until(sent.Add(lease - time.Millisecond)))
			if r, _ := mustPropose(t, leader, reserveCmd(call.key)); r.Code != idem.CodeInFlight {
				t.Errorf("%s: a duplicate just before the lease ends got %q, want in flight", call.key, r.Code)
			}
		}
	})
}

func TestOnlyLeasesMakeAnEntryOfAnotherTermIndeterminate(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		n := startTestCluster(t, 1, "", nil).nodes[0]
		claim, _ := mustPropose(t, n, reserveCmd("first-key"))
		e := &fsm.Entry{Commands: []*fsm.Command{{Op: fsmpb.Op_OP_TICK}, commitCmd("first-key", claim.Record.Token)}}
		if o := n.stampAndAppendEntry(t.Context(), e).Wait(); o.Fate != proposal.Committed {
			t.Errorf("a tick and a commit: error = %v, want them committed", o.Err)
		}

		e.Commands = append(e.Commands, reserveCmd("second-key"))
		if o := n.stampAndAppendEntry(t.Context(), e).Wait(); o.Fate != proposal.Indeterminate {
			t.Errorf("with a reserve behind them: fate = %d, want indeterminate, since the entry was applied", o.Fate)
		}
	})
}

func TestAnEntryThatAHaltedLeaderDidNotApplyIsIndeterminate(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		n := startTestCluster(t, 1, "", nil).nodes[0]
		claim, _ := mustPropose(t, n, reserveCmd("first-key"))

		n.fsm.MarkHalted()
		e := &fsm.Entry{LeaseTerm: n.readyTerm.Load(), Commands: []*fsm.Command{commitCmd("first-key", claim.Record.Token)}}
		if o := n.stampAndAppendEntry(t.Context(), e).Wait(); o.Fate != proposal.Indeterminate {
			t.Errorf("a commit that is in the log, but was not applied: fate = %d, want indeterminate", o.Fate)
		}
	})
}

func TestACallThatTimesOutIsRejectedOnlyIfNoBatchHasTakenIt(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		n := startTestCluster(t, 1, "", nil).nodes[0]
		mustPropose(t, n, reserveCmd("first-key"))
		interceptEntriesWithKey(n, "taken-key", func(_ int, batch []*proposal.Proposal) proposal.Outcome {
			time.Sleep(time.Second)
			return n.appendBatch(t.Context(), batch).Wait()
		})
		fateAfterTimeout := func(key string) proposal.Fate {
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			return n.proposeOnce(ctx, []*fsm.Command{reserveCmd(key)}).Fate
		}

		if taken, queued := fateAfterTimeout("taken-key"), fateAfterTimeout("queued-key"); taken != proposal.Indeterminate || queued != proposal.Rejected {
			t.Errorf("fates of a taken and a queued call = %d and %d, want indeterminate and rejected", taken, queued)
		}
		if r, _ := mustPropose(t, n, reserveCmd("queued-key")); r.Outcome != fsm.OutcomeReserved {
			t.Errorf("retry of the rejected call: %v %s, want reserved", r.Outcome, r.Code)
		}
	})
}
