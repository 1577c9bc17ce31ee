package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// waitUntilQueued waits until so many of the test's commands are in the leader's queue. The node's own
// commands do not count: while its log is blocked, it adds a probe now and then.
func (c *testCluster) waitUntilQueued(n *Node, commands int) {
	c.t.Helper()
	q := n.entryBatcher.queue
	c.eventually(fmt.Sprintf("%d commands are queued", commands), func() error {
		q.mu.Lock()
		defer q.mu.Unlock()
		if queued := q.others.findChild("default").queuedWeight(); queued < commands {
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
