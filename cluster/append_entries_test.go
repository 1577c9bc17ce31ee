package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/internal/identity"
	"github.com/onced/onced/cluster/internal/replication"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/lab/nodetest"
)

// TestAppendEntriesWaitsUntilAnUnreachableFollowerReturns checks that a follower that was down gets
// entries as soon as it is back. raft must not count its absence as a row of
// failures: it would go on pausing for up to 10 s.
func TestAppendEntriesWaitsUntilAnUnreachableFollowerReturns(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, testAppendEntriesWaitsUntilAnUnreachableFollowerReturns)
}

func testAppendEntriesWaitsUntilAnUnreachableFollowerReturns(t *testing.T) {
	c := startTestCluster(t, 3, t.TempDir(), nil)
	leader, down := c.nodes[c.leaderIndex()], c.followerIndex()
	r := leader.raft.Load()
	term := r.CurrentTerm()
	c.crash(down)

	args := func() *raft.AppendEntriesRequest {
		return &raft.AppendEntriesRequest{ // needs an entry that nobody has: it is refused, and does no harm
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(leader.ID()), Addr: []byte(leader.cfg.PeerAdvertise)},
			Term:      term, PrevLogEntry: 1 << 40, PrevLogTerm: term,
		}
	}
	id, addr := raft.ServerID(c.members[down].ID), raft.ServerAddress(c.members[down].Address)
	heartbeat := args()
	heartbeat.PrevLogEntry, heartbeat.PrevLogTerm = 0, 0
	c.retryAppendUntilUnreachable(leader, id, addr, heartbeat)

	done := make(chan error, 1)
	go func() {
		done <- leader.net.RaftTransport().AppendEntries(id, addr, args(), &raft.AppendEntriesResponse{})
	}()
	for range 20 { // writes continue without it
		reserveAndCommit(t, leader, "meanwhile-"+identity.RandomHex(leader.cfg.Rand, 8))
	}

	if err := c.startNode(down); err != nil {
		t.Fatal(err)
	}
	c.waitReady()
	if err := nodetest.Receive(t, done); err != nil {
		t.Fatalf("AppendEntries that waited for a follower to return: %v, want success", err)
	}
	c.awaitSameState()
}

// TestAppendEntriesStopsWaitingWhenLeadershipEnds checks that the wait ends when the node no
// longer leads.
func TestAppendEntriesStopsWaitingWhenLeadershipEnds(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, testAppendEntriesStopsWaitingWhenLeadershipEnds)
}

func testAppendEntriesStopsWaitingWhenLeadershipEnds(t *testing.T) {
	c := startTestCluster(t, 3, "", nil)
	leader := c.leaderIndex()
	r := c.nodes[leader].raft.Load()
	term := r.CurrentTerm()
	for i := range c.nodes {
		if i != leader {
			c.crash(i)
		}
	}
	args := &raft.AppendEntriesRequest{Term: term, PrevLogEntry: 1 << 40}
	c.retryAppendUntilUnreachable(c.nodes[leader], "n9", raft.ServerAddress(c.members[(leader+1)%3].Address), args)
}

// retryAppendUntilUnreachable calls a node that is down until the error says so. Calls that
// were under way when it went down end with other errors.
func (c *testCluster) retryAppendUntilUnreachable(
	from *Node, id raft.ServerID, addr raft.ServerAddress, args *raft.AppendEntriesRequest,
) {
	c.t.Helper()
	c.eventually("AppendEntries to a stopped node fails as unreachable", func() error {
		err := from.net.RaftTransport().AppendEntries(id, addr, args, &raft.AppendEntriesResponse{})
		var gone *replication.UnreachableError
		if errors.As(err, &gone) {
			return nil
		}
		return fmt.Errorf("the call gave: %w", err)
	})
}

// slowLogStore takes a while to store entries, in virtual time.
type slowLogStore struct {
	raft.LogStore
	delay *atomic.Int64
}

func (l slowLogStore) StoreLogs(logs []*raft.Log) error {
	time.Sleep(time.Duration(l.delay.Load()))
	return l.LogStore.StoreLogs(logs)
}

// TestLeaderAndFollowersWriteAnEntryInParallel checks that leader and followers write an entry at the
// same time, and that raft's own call does not send it again. So a decision takes
// one write and a message each way, not two writes.
func TestLeaderAndFollowersWriteAnEntryInParallel(t *testing.T) {
	t.Parallel()
	const write = 40 * time.Millisecond
	takes := new(atomic.Int64)
	withSimClusterWrappingLogs(t, func(logs raft.LogStore) raft.LogStore {
		return slowLogStore{logs, takes}
	}, func(t *testing.T, s *simCluster) {
		leader, _ := s.leaderAndFollowers()
		takes.Store(int64(write))
		for i := range 20 {
			began := time.Now()
			mustPropose(t, leader.node, reserveCmd(fmt.Sprintf("one-write-%02d", i)))
			if took := time.Since(began); took < write || took >= 2*write {
				t.Errorf("decision %d took %v, want one log write (%v): leader and followers must write in parallel",
					i, took, write)
			}
			time.Sleep(200 * time.Millisecond) // until both followers have it
		}
	})
}

// awaitLogReplicated waits until the leader's next entry would go ahead to every follower.
// It returns the leader's last index.
func (c *testCluster) awaitLogReplicated(leader *Node) (last uint64) {
	c.t.Helper()
	c.eventually("the followers have acknowledged the whole log", func() error {
		last = leader.raft.Load().LastIndex()
		confirmed := leader.net.Followers().CommitIndexes()
		if len(confirmed) < len(c.members)-1 {
			return fmt.Errorf("only %d have responded", len(confirmed))
		}
		for id, index := range confirmed {
			if index != last {
				return fmt.Errorf("%s has not", id)
			}
		}
		return nil
	})
	return last
}

// TestFollowersCommitAnEntryWhileTheLeadersWriteHangs blocks the leader's log for good. The followers
// already have the entry, and decide it without the leader. Its proposer gets one
// answer, and the key one holder.
func TestFollowersCommitAnEntryWhileTheLeadersWriteHangs(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inVirtualTime(t, testFollowersCommitAnEntryWhileTheLeadersWriteHangs)
}

func testFollowersCommitAnEntryWhileTheLeadersWriteHangs(t *testing.T) {
	c, was, g := startClusterWithBlockableLog(t)
	n := c.nodes[was]
	reserveAndCommit(t, n, "before-the-hang")
	last := c.awaitLogReplicated(n)

	g.shut()
	cmd := reserveCmd("ahead-of-the-hang")
	type answer struct {
		d   *fsm.Decision
		err error
	}
	got, patience := make(chan answer, 1), timeoutContext(t) // an election may take longer than the default budget
	go func() {
		d, err := n.Propose(patience, []*fsm.Command{cmd}, 0)
		got <- answer{d, err}
	}()

	c.eventually("both followers have the entry while the leader's own write hangs", func() error {
		for i, f := range c.nodes {
			if i != was && f.raft.Load().LastIndex() <= last {
				return errors.New("one has not")
			}
		}
		return nil
	})
	select {
	case a := <-got:
		t.Errorf("the proposer got %+v, %v, want no response before the leader has written the entry", a.d, a.err)
	default:
	}

	n.store.Stalls.Add(1) // as the watchdog does: the leader sends nothing any more
	other := c.nodes[(was+1)%3]
	c.eventually("another node replaces the leader whose disk hangs", func() error {
		if c.nodes[(was+1)%3].isLeader() || c.nodes[(was+2)%3].isLeader() {
			return nil
		}
		return errNoLeader
	})
	r, _ := mustPropose(t, other, cloneCommandWithoutDeadline(cmd))
	if r.Outcome != fsm.OutcomeReserved {
		t.Fatalf("the same attempt at the next leader: %v %s, want reserved", r.Outcome, r.Code)
	}

	g.open()
	n.store.Stalls.Add(-1)
	if a := nodetest.Receive(t, got); a.err != nil || a.d.Results[0].Outcome != fsm.OutcomeReserved ||
		a.d.Results[0].Record.Token != r.Record.Token {
		t.Errorf("the proposer got %+v, %v, want token %d", a.d, a.err, r.Record.Token)
	}
	c.waitReady()
	c.awaitSameState()
}

// TestFollowersAreNotifiedOfACommitOnAnIdleCluster measures, in virtual time, how far a
// follower of an idle cluster lags behind, and how long a strong read through it
// takes. Both must be much less than replication.CommitTimeout, after which raft itself would
// send the commit index.
func TestFollowersAreNotifiedOfACommitOnAnIdleCluster(t *testing.T) {
	t.Parallel()
	withSimCluster(t, func(t *testing.T, s *simCluster) {
		x, others := s.leaderAndFollowers()
		leader, follower := x.node, others[0].node
		const soon = 25 * time.Millisecond
		for i := range 10 {
			time.Sleep(200 * time.Millisecond) // the node is idle
			_, d := mustPropose(t, leader, reserveCmd("idle-key-"+string(rune('a'+i))))
			began := time.Now()
			if !follower.waitForApplied(t.Context(), d.Index) {
				t.Fatal("the follower of an idle cluster never applies a committed entry")
			}
			if took := time.Since(began); took >= soon {
				t.Errorf("an idle follower applied an entry %v after the leader, want less than %v", took, soon)
			}

			time.Sleep(200 * time.Millisecond)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			began = time.Now()
			_, _, err := follower.Read(ctx, fsm.ReadOptions{Strong: true}, func(*fsm.Machine, fsm.Moment) {})
			cancel()
			if took := time.Since(began); err != nil || took >= soon {
				t.Errorf("a strong read through an idle follower took %v (error %v), want success within %v",
					took, err, soon)
			}

			time.Sleep(200 * time.Millisecond)
			var many []*fsm.Command
			for n := range 64 { // enough for the leader to wait longer
				many = append(many, reserveCmd(fmt.Sprint("crowd-key-", i, "-", n)))
			}
			if d, err = leader.Propose(t.Context(), many, 0); err != nil {
				t.Fatal(err)
			}
			began = time.Now()
			if !follower.waitForApplied(t.Context(), d.Index) || time.Since(began) >= soon+4*time.Millisecond {
				t.Errorf("a follower applied an entry of many commands %v after the leader, want about %v at most",
					time.Since(began), soon)
			}
		}
	})
}
