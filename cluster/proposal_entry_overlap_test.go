package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/internal/proposal"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// betweenEntries is a little more than the pause between two entries at regionsApart.
const betweenEntries = 6 * time.Millisecond

// sentCommands are commands that were proposed once each, without waiting for each other.
type sentCommands struct {
	sync.WaitGroup
	outcomes []proposal.Outcome // after Wait
}

// sendOneByOne proposes each command betweenEntries after the one before it, and returns that long after the last.
func sendOneByOne(ctx context.Context, n *Node, cmds ...*fsm.Command) *sentCommands {
	return sendOneByOneForCaller(ctx, n, fsm.Basis{}, cmds...)
}

func sendOneByOneForCaller(ctx context.Context, n *Node, basis fsm.Basis, cmds ...*fsm.Command) *sentCommands {
	s := &sentCommands{outcomes: make([]proposal.Outcome, len(cmds))}
	for i, c := range cmds {
		p := proposal.New(ctx, []*fsm.Command{c})
		p.Basis = basis
		s.Go(func() { s.outcomes[i] = n.entryBatcher.Submit(ctx, p) })
		time.Sleep(betweenEntries)
	}
	return s
}

// reservesOfKeys returns reserves whose leases outlast the test.
func reservesOfKeys(prefix string, count int) (cmds []*fsm.Command) {
	for i := range count {
		c := reserveCmd(fmt.Sprint(prefix, "-", i))
		c.LeaseUs = fsm.Micros(time.Hour)
		cmds = append(cmds, c)
	}
	return cmds
}

func uncommittedEntries(n *Node) int {
	r := n.raft.Load()
	return int(r.LastIndex() - r.CommitIndex())
}

// withOverlappingLeader runs f between regions, once the leader's streams have several calls under way.
func withOverlappingLeader(t *testing.T, size int, f func(t *testing.T, fc *faultyCluster, leader *Node)) {
	withDistantFaultyCluster(t, size, regionsApart, func(t *testing.T, fc *faultyCluster) {
		leader := fc.nodes[fc.leader]
		sendOneByOne(t.Context(), leader, reservesOfKeys("first", 12)...).Wait()
		assertEntriesOverlapped(t, leader)
		f(t, fc, leader)
	})
}

func (fc *faultyCluster) setIsolated(i int, isolated bool) {
	for _, m := range fc.members {
		fc.net.setLinkCut(fc.members[i].Address, m.Address, isolated)
		fc.net.setLinkCut(m.Address, fc.members[i].Address, isolated)
	}
}

func TestEntriesOverlapOnlyBetweenDistantNodesFromTheirFeatureLevel(t *testing.T) {
	var known atomic.Uint32
	known.Store(fsm.OverlapLevel - 1)
	withNearFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
		known.Store(fsm.OverlapLevel)
		for i := range fc.nodes {
			fc.stopNode(i)
			fc.openNode(i)
			fc.waitReady()
		}
		expectOverlap := func(when string, want bool) {
			t.Helper()
			leader := fc.nodes[fc.leaderIndex()]
			before := leader.entryWindow.Overlapped()
			fc.slowestOfSteadyReserves(fc.leaderIndex(), 30, time.Millisecond)
			if got := leader.entryWindow.Overlapped() > before; got != want {
				t.Errorf("%s: entries overlap = %t, want %t", when, got, want)
			}
		}

		fc.moveApart(zonesApart)
		expectOverlap("before the upgrade is finished", false)
		fc.mustPropose(&fsm.Command{Op: fsmpb.Op_OP_LEVEL, Level: fsm.OverlapLevel})
		expectOverlap("after that", true)

		fc.net.setAllRoundTrips(beyondSimJitter / 2)
		time.Sleep(3 * pingEvery)
		expectOverlap("between near nodes", false)
	}, func(cfg *Config) { cfg.level = known.Load() })
}

// An abandon must not overtake its reserve, and a lease must not count from a time before the entry that it follows.
func TestOverlappingEntriesAreLoggedInTheOrderOfTheirCallsAndTimes(t *testing.T) {
	withOverlappingLeader(t, 3, func(t *testing.T, fc *faultyCluster, leader *Node) {
		fc.faults[fc.leader].syncDelay.Store(int64(2 * betweenEntries)) // later entries wait for raft
		sent := sendOneByOne(t.Context(), leader, reservesOfKeys("order", 40)...)
		sent.Wait()

		var last fsm.Entry
		var keys []string
		for index := sent.outcomes[0].Decision.Index; index <= sent.outcomes[39].Decision.Index; index++ {
			var l raft.Log
			_ = leader.store.Logs.GetLog(index, &l)
			e, err := fsm.DecodeEntry(l.Data)
			if err != nil || e.TimeUs < last.TimeUs || e.LeaseTimeUs < last.LeaseTimeUs {
				t.Fatalf("entry %d is %v (%v), want no earlier times than %d and %d", index, e, err, last.TimeUs, last.LeaseTimeUs)
			}
			last.TimeUs, last.LeaseTimeUs = e.TimeUs, e.LeaseTimeUs
			for _, c := range e.Commands {
				if c.Op == fsmpb.Op_OP_RESERVE {
					keys = append(keys, c.Key)
				}
			}
		}
		if !slices.EqualFunc(keys, reservesOfKeys("order", 40), func(key string, c *fsm.Command) bool { return key == c.Key }) {
			t.Errorf("the log has the keys %v, want all 40 in the order of their calls", keys)
		}
	})
}

func TestAcknowledgedClaimsSurviveTheLeaderAtEveryDepthOfTheWindow(t *testing.T) {
	t.Parallel()
	for _, size := range []int{3, 5} {
		t.Run(fmt.Sprint(size, " nodes"), func(t *testing.T) {
			withDistantFaultyCluster(t, size, regionsApart, func(t *testing.T, fc *faultyCluster) {
				fates := map[proposal.Fate]int{}
				for depth := 1; depth <= storage.MaxEntriesUnderWay; depth++ {
					fc.loseLeaderAfterEntries(depth, fates)
				}
				if len(fates) != 3 {
					t.Errorf("calls by their fate: %v, want some that are committed, rejected and indeterminate", fates)
				}
			})
		})
	}
}

// loseLeaderAfterEntries cuts the leader off after so many entries, and checks their keys at the next leader.
func (fc *faultyCluster) loseLeaderAfterEntries(depth int, fates map[proposal.Fate]int) {
	t, was := fc.t, fc.leaderIndex()
	leader, cmds := fc.nodes[was], reservesOfKeys(fmt.Sprint("depth-", depth), depth+2*storage.MaxEntriesUnderWay)
	sendOneByOne(t.Context(), leader, reservesOfKeys(fmt.Sprint("before-", depth), 12)...).Wait()
	time.AfterFunc(time.Duration(depth)*betweenEntries, func() { fc.setIsolated(was, true) })
	sent := sendOneByOne(t.Context(), leader, cmds...)
	sent.Wait()
	assertEntriesOverlapped(t, leader)

	next := (was + 1) % len(fc.nodes)
	fc.assertGrantsWithin(10*time.Second, next)
	fc.setIsolated(was, false)
	for _, m := range fc.members {
		fc.net.resetConnectionsBetween(fc.members[was].Address, m.Address)
	}
	fc.waitReady()
	fc.awaitSameState()

	again, err := fc.nodes[next].Propose(t.Context(), reservesOfKeys(fmt.Sprint("depth-", depth), len(cmds)), 0)
	if err != nil {
		t.Fatal(err)
	}
	for i, o := range sent.outcomes {
		fates[o.Fate]++
		if free := again.Results[i].Outcome == fsm.OutcomeReserved; o.Fate == proposal.Committed && free || o.Fate == proposal.Rejected && !free {
			t.Errorf("%s was acknowledged = %t, and is free at the next leader = %t", cmds[i].Key, o.Fate == proposal.Committed, free)
		}
	}
}

// Replies to earlier entries are still arriving, and raft still takes the node for the leader.
func TestAnIsolatedLeaderCompletesNoStrongReadBesideOverlappingEntries(t *testing.T) {
	withOverlappingLeader(t, 3, func(t *testing.T, fc *faultyCluster, leader *Node) {
		sent := sendOneByOne(t.Context(), leader, reservesOfKeys("order", 6)...)
		for _, m := range fc.members {
			fc.net.setLinkCut(fc.members[fc.leader].Address, m.Address, true)
		}
		_, _, err := leader.Read(contextCancelledAfter(100*time.Millisecond), fsm.ReadOptions{Strong: true}, func(*fsm.Machine, fsm.Moment) {})
		if sent.Wait(); err == nil || sent.outcomes[0].Fate != proposal.Committed {
			t.Errorf("a strong read after the cut: %v, an entry from before it: %+v; want an error, and committed", err, sent.outcomes[0])
		}
	})
}

func TestNoOutdatedCommandFollowsAChangeThatIsUnderWay(t *testing.T) {
	withOverlappingLeader(t, 3, func(t *testing.T, fc *faultyCluster, leader *Node) {
		_, alice := createAndRotateToken(t, leader)
		_, made := mustPropose(t, leader, putCredentialCmd("bob", "third", 0))
		mustProposeUnrefused(t, leader, &fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "reports"})
		inReports, unencrypted := reserveCmd("report"), commitCmd("first-0", 1)
		inReports.Namespace = "reports"

		for _, tt := range []struct {
			change, call *fsm.Command
			basis        fsm.Basis
		}{
			{putCredentialCmd("bob", "fourth", made.Index), reserveCmd("by-bob"), fsm.Basis{Credential: "bob", CredentialVersion: made.Index}},
			{
				&fsm.Command{Op: fsmpb.Op_OP_TOKEN_DELETE, Grant: &fsmpb.Credential{Name: "alice"}, ExpectedVersion: alice.CredentialVersion},
				reserveCmd("by-alice"), alice,
			},
			{
				&fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "reports", Policy: &fsmpb.PolicyPatch{Redact: new(false)}},
				inReports,
				fsm.Basis{Redaction: fsm.RedactionOn},
			},
			{&fsm.Command{Op: fsmpb.Op_OP_ENCRYPTION_KEY, EncryptionKey: 1}, unencrypted, fsm.Basis{}},
		} {
			before := sendOneByOne(t.Context(), leader, append(reservesOfKeys(tt.change.Op.String(), 3), tt.change)...)
			after := sendOneByOneForCaller(timeoutContext(t), leader, tt.basis, tt.call)
			before.Wait()
			after.Wait()
			if change, call := before.outcomes[3].Decision.Results[0], after.outcomes[0].Decision.Results[0]; !change.Changed || !call.Outdated {
				t.Errorf("%v: %+v, and the call right behind it: %+v; want a change, and the call refused as outdated", tt.change.Op, change, call)
			}
		}
	})
}

// Under load, a change is hardly ever the first command of its batch.
func TestAChangeAnywhereInABatchMakesItsEntryGoAlone(t *testing.T) {
	withOverlappingLeader(t, 3, func(t *testing.T, _ *faultyCluster, leader *Node) {
		for changeAt := -1; changeAt < 6; changeAt++ {
			cmds := reservesOfKeys("order", 6)
			if changeAt >= 0 {
				cmds[changeAt] = &fsm.Command{Op: fsmpb.Op_OP_TOKEN_DELETE, Grant: &fsmpb.Credential{Name: "alice"}}
			}
			var batch []*proposal.Proposal
			for pair := range slices.Chunk(cmds, 2) {
				batch = append(batch, proposal.New(t.Context(), pair))
			}
			if got, want := entryGoesAlone(leader, batch), changeAt >= 0; got != want {
				t.Errorf("three proposals of two commands, with a revocation at position %d: goes alone = %t, want %t", changeAt, got, want)
			}
		}
	})
}

func TestOnlyCommandsOnKeysAndTheLeadersRoutineOverlap(t *testing.T) {
	t.Parallel()
	var overlap []string
	for op := range int32(len(fsmpb.Op_name) + 1) {
		if !mayChangeLeadersChecks(&fsm.Command{Op: fsmpb.Op(op)}) {
			overlap = append(overlap, strings.TrimPrefix(fsmpb.Op(op).String(), "OP_"))
		}
	}
	const want = "RESERVE COMMIT FAIL RELEASE EXTEND CANCEL RESOLVE SWEEP TICK REPLAYS DOUBT SETTLE ABANDON"
	if got := strings.Join(overlap, " "); got != want {
		t.Errorf("the next entry may follow %s, want %s", got, want)
	}
}

// The leader decides by its state which reserves would add a record.
func TestALeaderThatIsShortOfSpaceWaitsForItsWindow(t *testing.T) {
	withOverlappingLeader(t, 3, func(t *testing.T, fc *faultyCluster, leader *Node) {
		sent := sendOneByOne(t.Context(), leader, reservesOfKeys("order", 3)...)
		for i := range fc.faults {
			fc.faults[i].freeBytes.Store(1 << 29)
		}
		duplicate := sendOneByOne(t.Context(), leader, reserveCmd("order-2"))
		sent.Wait()
		if duplicate.Wait(); duplicate.outcomes[0].Decision.Results[0].Code != idem.CodeInFlight {
			t.Errorf("the duplicate of a claim that was under way: %+v, want in flight", duplicate.outcomes[0].Decision.Results[0])
		}
	})
}

func TestEntriesThatFreeSpacePassAFullWindowAtFullFollowers(t *testing.T) {
	t.Parallel()
	for name, sizes := range map[string][]int{
		"small entries":         slices.Repeat([]int{10}, 2*storage.MaxEntriesUnderWay),
		"large entries":         {100 << 10, 100 << 10, 50 << 10, 500 << 10, 500 << 10, 500 << 10},
		"one above their limit": {100 << 10, 100 << 10, 900 << 10},
		"the fullest window":    {100 << 10, 280 << 10, 511 << 10, 500 << 10},
		"the largest response":  {fsm.MaxResponseBytes, 100 << 10},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withSimCluster(t, func(t *testing.T, s *simCluster) {
				s.net.setLongestDelay(0)
				s.net.setAllRoundTrips(regionsApart)
				time.Sleep(time.Duration(roundTripsKept+2) * pingEvery)
				leader, others := s.leaderAndFollowers()
				n := leader.node
				_, alice := mustPropose(t, n, putCredentialCmd("alice", "first", 0))
				mustProposeUnrefused(t, n, putCredentialCmd("bob", "second", 0))
				mustProposeUnrefused(t, n, &fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "reports"})
				var commits []*fsm.Command
				for i, r := range mustProposeUnrefused(t, n, reservesOfKeys("order", len(sizes))...) {
					commits = append(commits, commitCmd(r.Record.Key, r.Record.Token))
					commits[i].Response = make([]byte, sizes[i])
				}

				for _, x := range others {
					x.setFreeSpace(30 << 20)
				}
				defer sendOneByOne(contextCancelledAfter(time.Second), n, commits...).Wait()
				if got := uncommittedEntries(n); got < 2 && sizes[0] < proposal.MaxEntryBytes || got == 0 || got > storage.MaxEntriesUnderWay {
					t.Fatalf("%d entries wait for the full followers, want a window", got)
				}

				time.Sleep(2 * time.Minute)
				mustProposeUnrefused(t, n, &fsm.Command{Op: fsmpb.Op_OP_SWEEP, Limit: 10})
				mustProposeUnrefused(t, others[0].node, &fsm.Command{
					Op: fsmpb.Op_OP_TOKEN_DELETE, Grant: &fsmpb.Credential{Name: "alice"}, ExpectedVersion: alice.Index,
				})
				mustProposeUnrefused(t, n, &fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_DELETE, Namespace: "reports", Force: true})
			})
		})
	}
}

func TestAStallOfTheFollowersPilesNothingUpAndEndsAtOnce(t *testing.T) {
	withOverlappingLeader(t, 3, func(t *testing.T, fc *faultyCluster, leader *Node) {
		const stall = 100 * time.Millisecond // the leader keeps its lease
		for k := 1; k <= 2; k++ {
			fc.faults[fc.nthFollowerIndex(k)].syncDelay.Store(int64(stall))
		}
		sent := sendOneByOne(t.Context(), leader, reservesOfKeys("order", 60)...)
		if got := uncommittedEntries(leader); got > storage.MaxEntriesUnderWay || leader.entryBatcher.QueuedCommands() < 20 {
			t.Errorf("%d entries are under way, and %d calls are queued; want a window, and the rest",
				got, leader.entryBatcher.QueuedCommands())
		}

		for i := range fc.faults {
			fc.faults[i].syncDelay.Store(0)
		}
		began := time.Now()
		if sent.Wait(); time.Since(began) > stall+3*regionsApart {
			t.Errorf("the calls ended %v after the stall, want one more sync and three round trips", time.Since(began))
		}
		fc.assertLeaderUnchanged()
	})
}

// A follower syncs once for each call that it gets.
func TestOverlapCostsNoTimeAtFollowersWithSlowDisks(t *testing.T) {
	withOverlappingLeader(t, 3, func(t *testing.T, fc *faultyCluster, leader *Node) {
		const syncTime = 60 * time.Millisecond
		for k := 1; k <= 2; k++ {
			fc.faults[fc.nthFollowerIndex(k)].syncDelay.Store(int64(syncTime))
		}
		fc.slowestOfSteadyReserves(fc.leader, 100, betweenEntries) // they pay for the calls that were under way
		oneAtATime := 2 * (regionsApart + syncTime) * 11 / 10
		if slowest := fc.slowestOfSteadyReserves(fc.leader, 200, betweenEntries); slowest > oneAtATime {
			t.Errorf("the slowest call took %v, want at most %v, as with one entry at a time", slowest, oneAtATime)
		}
	})
}

// The follower then owes a sync for each call that is under way, at most one for each entry of the window.
func TestAFollowerWhoseDiskTurnsSlowUnderAFullWindow(t *testing.T) {
	t.Parallel()
	// A sync, a round trip and the pause between two heartbeats (up to 80 ms) must fit into the leader's lease of 300 ms.
	const syncTime, every = 150 * time.Millisecond, regionsApart / storage.MaxEntriesUnderWay
	for name, tt := range map[string]struct {
		otherIsCutOff bool
		slowestCall   time.Duration
	}{
		"delays no call beside a quick follower":       {false, 2 * regionsApart},
		"delays calls by its debt if the other is off": {true, (storage.MaxEntriesUnderWay+1)*syncTime + 2*regionsApart},
	} {
		t.Run(name, func(t *testing.T) {
			withOverlappingLeader(t, 3, func(t *testing.T, fc *faultyCluster, leader *Node) {
				slow := fc.nthFollowerIndex(1)
				fc.setIsolated(fc.nthFollowerIndex(2), tt.otherIsCutOff)
				time.AfterFunc(5*regionsApart, func() {
					if got := uncommittedEntries(leader); got < storage.MaxEntriesUnderWay*3/4 {
						t.Errorf("%d entries are under way when the disk turns slow, want a nearly full window", got)
					}
					fc.faults[slow].syncDelay.Store(int64(syncTime))
				})

				if slowest := fc.slowestOfSteadyReserves(fc.leader, 200, every); slowest > tt.slowestCall {
					t.Errorf("the slowest call took %v, want at most %v", slowest, tt.slowestCall)
				}
				last := leader.raft.Load().LastIndex()
				time.Sleep((storage.MaxEntriesUnderWay + 3) * syncTime)
				if has := fc.nodes[slow].raft.Load().LastIndex(); has < last {
					t.Errorf("after its debt and a few more syncs, the follower has entry %d, want %d", has, last)
				}
				fc.assertLeaderUnchanged()
			})
		})
	}
}

func TestLeadershipMovesUnderAFullWindowToAFollowerThatHasJustTurnedSlow(t *testing.T) {
	withOverlappingLeader(t, 3, func(t *testing.T, fc *faultyCluster, leader *Node) {
		var load sync.WaitGroup
		defer load.Wait()
		load.Go(func() { fc.slowestOfSteadyReserves(fc.leader, 400, betweenEntries) })
		time.Sleep(200 * time.Millisecond)

		target := fc.nthFollowerIndex(1)
		fc.faults[target].syncDelay.Store(int64(30 * time.Millisecond))
		time.Sleep(regionsApart)
		if err := leader.MoveLeader(t.Context(), fsm.Basis{}, fc.members[target].ID); err != nil || fc.leaderIndex() != target {
			t.Errorf("moving the leader: %v, and %s leads; want %s", err, leader.Leader(), fc.members[target].ID)
		}
	})
}

// No entry follows that would carry the commit index.
func TestFollowersLearnOfACommitSoonIfTheNextCallMakesNoEntry(t *testing.T) {
	withOverlappingLeader(t, 3, func(t *testing.T, fc *faultyCluster, leader *Node) {
		time.Sleep(time.Second) // the connections are open
		for round := range 6 {
			next, basis := timeoutContext(t), fsm.Basis{Credential: "revoked"}
			if round%2 == 1 {
				next, basis = contextCancelledAfter(2*betweenEntries), fsm.Basis{}
			}
			sent := sendOneByOne(t.Context(), leader, &fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "reports"})
			sendOneByOneForCaller(next, leader, basis, reserveCmd("order")).Wait()
			sent.Wait()

			time.Sleep(regionsApart)
			for _, n := range fc.nodes {
				if got, want := n.fsm.Index(), sent.outcomes[0].Decision.Index; got < want {
					t.Fatalf("a round trip after entry %d was committed, %s has applied %d", want, n.ID(), got)
				}
			}
		}
	})
}
