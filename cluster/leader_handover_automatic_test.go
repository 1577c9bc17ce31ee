package cluster

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/cluster/internal/health"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/encryption"
)

// injectDiskAndKeyringFaults turns encryption on, and gives each node a condition: one word each, the leader's first.
// A "keyless" node lacks the current encryption key, and a "rotated" one the older key. A "tight" disk
// is just above its reserve, and a "short" one below it. "slow" and "crawls" delay each sync.
func (fc *faultyCluster) injectDiskAndKeyringFaults(words string) {
	fc.t.Helper()
	conditions := strings.Fields(words)
	older, current := encryption.NewKey(), encryption.NewKey()
	for k, condition := range conditions {
		lines := map[string]string{"keyless": older.Line(time.Time{}), "rotated": current.Line(time.Time{})}[condition]
		if lines == "" {
			lines = older.Line(time.Time{}) + "\n" + current.Line(time.Time{})
		}
		if err := os.WriteFile(fc.faults[fc.nthFollowerIndex(k)].keyFile, []byte(lines), 0o600); err != nil {
			fc.t.Fatal(err)
		}
		fc.nodes[fc.nthFollowerIndex(k)].cfg.Keyring.Reload()
	}

	for k := len(conditions) - 1; k >= 0; k-- {
		if k == 0 { // the others have measured their syncs, and the leader knows how they are
			fc.assertKeepsGranting(2*pingEvery, fc.leader)
		}
		switch nf := &fc.faults[fc.nthFollowerIndex(k)]; conditions[k] {
		case "tight":
			nf.freeBytes.Store(1100 << 20)
		case "short":
			nf.freeBytes.Store(900 << 20)
		case "slow":
			nf.syncDelay.Store(int64(250 * time.Millisecond))
		case "crawls":
			nf.syncDelay.Store(int64(700 * time.Millisecond))
		}
	}

	leader := fc.nodes[fc.leader]
	rotation := []*fsm.Command{{Op: fsmpb.Op_OP_ENCRYPTION_KEY, EncryptionKey: uint64(current.ID())}}
	if slices.Contains(conditions, "rotated") {
		claim := mustProposeUnrefused(fc.t, leader, reserveCmd("order-old"))[0].Record
		commit := commitCmd(claim.Key, claim.Token)
		commit.EncryptionKey, commit.ClearSize, commit.OutcomeDigest = uint64(older.ID()), 1, "keyed-1"
		rotation = slices.Insert(rotation, 0, &fsm.Command{Op: fsmpb.Op_OP_ENCRYPTION_KEY, EncryptionKey: uint64(older.ID())}, commit)
	}
	for _, c := range rotation {
		mustProposeUnrefused(fc.t, leader, c)
	}
}

func TestLeadershipGoesToTheHealthiestNode(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for _, c := range []struct {
		nodes  string
		heirs  []int  // none: the leader stays
		reason string // in the event
		via    int    // a node that can grant claims
	}{
		{"crawls tight tight", []int{1, 2}, "a sync takes 700ms", 1},
		{"keyless short well", []int{2}, "it lacks the current encryption key", 2},
		{"keyless well tight", []int{1}, "it lacks the current encryption key", 2},
		{"keyless short keyless", nil, "", 1},
		{"tight slow tight", nil, "", 2},
		{"tight keyless tight", nil, "", 2},
		{"tight tight well", []int{2}, "its disk is low on space", 1},
		{"rotated rotated well", []int{2}, "it lacks an older encryption key", 1},
	} {
		t.Run(c.nodes, func(t *testing.T) {
			withFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
				fc.injectDiskAndKeyringFaults(c.nodes)
				if c.heirs == nil {
					fc.assertKeepsGranting(20*time.Second, fc.nthFollowerIndex(c.via))
					fc.assertLeaderUnchanged()
					if tries := fc.faults[fc.leader].failedTransfers.Load(); tries > 0 {
						t.Errorf("the leader has tried to hand over %d times, although no node is healthier", tries)
					}
					return
				}

				for end := time.Now().Add(20 * time.Second); time.Now().Before(end); time.Sleep(300 * time.Millisecond) {
					fc.timedReserveOfNewKey(fc.nthFollowerIndex(c.via))
				}
				fc.assertLeaderDropEvent(fc.leader, "hands over leadership: "+c.reason)
				successor := fc.leaderIndex()
				if !slices.Contains(c.heirs, (successor-fc.leader+3)%3) {
					t.Fatalf("%s leads after %s, want the healthiest node (position %v, counted from 0)",
						fc.members[successor].ID, fc.members[fc.leader].ID, c.heirs)
				}
				if term := fc.nodes[successor].raft.Load().CurrentTerm(); term != fc.leaderTerm+1 {
					t.Errorf("the handover took the term from %d to %d, want one election", fc.leaderTerm, term)
				}

				fc.leader, fc.leaderTerm = successor, fc.leaderTerm+1
				fc.assertKeepsGranting(10*time.Second, successor)
				fc.assertLeaderUnchanged()
			})
		})
	}
}

func TestAStoppedMovedOrDrainedLeaderPicksTheHealthierSuccessor(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for nodes, successor := range map[string]int{"well tight short": 1, "well keyless tight": 2} {
		for how, leave := range map[string]func(fc *faultyCluster, n *Node){
			"a stop": func(fc *faultyCluster, n *Node) { n.handOverBeforeShutdown(fc.t.Context()) },
			"a move": func(fc *faultyCluster, n *Node) { _ = n.MoveLeader(fc.t.Context(), fsm.Basis{}, "") },
			"a drain": func(fc *faultyCluster, n *Node) {
				mustProposeUnrefused(fc.t, n, &fsm.Command{
					Op: fsmpb.Op_OP_NODE_DRAIN, Node: &fsmpb.Node{Id: n.ID()}, Hold: true,
				})
			},
		} {
			t.Run(how+" of "+nodes, func(t *testing.T) {
				withFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
					fc.injectDiskAndKeyringFaults(nodes)
					// the worse one confirms first
					fc.faults[fc.nthFollowerIndex(successor)].applyDelay.Store(int64(100 * time.Millisecond))
					leave(fc, fc.nodes[fc.leader])

					end := time.Now().Add(5 * time.Second)
					for ; !fc.nodes[fc.nthFollowerIndex(successor)].isLeader(); time.Sleep(10 * time.Millisecond) {
						if time.Now().After(end) {
							t.Fatalf("%s leads after the handover, want the healthier %s",
								fc.nodes[fc.leader].Leader(), fc.members[fc.nthFollowerIndex(successor)].ID)
						}
					}
					if term := fc.nodes[fc.nthFollowerIndex(successor)].raft.Load().CurrentTerm(); term != fc.leaderTerm+1 {
						t.Errorf("the handover took the term from %d to %d, want one election", fc.leaderTerm, term)
					}
				})
			})
		}
	}
}

// The healthy follower has stopped taking entries, and no ping shows that yet.
func TestHandoverFallsBackIfTheHealthiestNodeHangs(t *testing.T) {
	withFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
		fc.injectDiskAndKeyringFaults("well well tight")
		fc.faults[fc.nthFollowerIndex(1)].applyGate.shut()
		fc.timedReserveOfNewKey(fc.leader)
		if err := fc.nodes[fc.leader].MoveLeader(t.Context(), fsm.Basis{}, ""); err != nil ||
			!fc.nodes[fc.nthFollowerIndex(2)].isLeader() {
			t.Errorf("moving the leader while the best follower hangs: %v, and %s leads; want the other follower",
				err, fc.nodes[fc.leader].Leader())
		}
	})
}

func TestALeaderWithASlowDiskHandsOver(t *testing.T) {
	for _, sync := range []time.Duration{300 * time.Millisecond, 700 * time.Millisecond} {
		t.Run(sync.String(), func(t *testing.T) {
			withFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
				began := time.Now()
				fc.faults[fc.leader].syncDelay.Store(int64(sync))
				for quick := false; !quick; {
					took, granted := fc.timedReserveOfNewKey(fc.nthFollowerIndex(1))
					quick = granted && took < health.SlowSync
					if time.Since(began) > 20*time.Second {
						t.Fatalf("a claim still takes %v after 20 s, want the leader with the slow disk to hand over",
							took)
					}
				}
				t.Logf("quick again after %v", time.Since(began))
				fc.assertLeaderDropEvent(fc.leader, "hands over leadership: a sync takes "+sync.String())
				fc.assertKeepsGranting(10*time.Second, fc.nthFollowerIndex(1), fc.nthFollowerIndex(2))
				fc.assertReportedUnhealthy(fc.nthFollowerIndex(1), fc.leader, "has a slow disk: a sync takes "+sync.String())

				fc.faults[fc.leader].syncDelay.Store(0)
				time.Sleep(20 * time.Second)
				if status := fc.nodes[fc.nthFollowerIndex(1)].Status(t.Context()); status.Quorum.CanLose != 1 {
					t.Errorf("the idle cluster has not noticed that the disk has recovered: %+v", status.Nodes)
				}
			})
		})
	}
}

func TestALeaderReportsSteppingDownForAStalledDisk(t *testing.T) {
	withFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
		fc.nodes[fc.leader].store.Stalls.Add(1)
		time.Sleep(2 * time.Second)
		fc.assertLeaderDropEvent(fc.leader, "its disk did not respond in time")
	})
}

// Every write would still wait for a slow disk.
func TestASlowLeaderStaysWithoutAFasterMajority(t *testing.T) {
	for name, third := range map[string]func(fc *faultyCluster){
		"the third node is down": func(fc *faultyCluster) { fc.crash(fc.nthFollowerIndex(2)) },
		"the third node is slow": func(fc *faultyCluster) {
			fc.faults[fc.nthFollowerIndex(2)].syncDelay.Store(int64(health.SlowSync))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
				fc.assertKeepsGranting(2*time.Second, fc.leader)
				third(fc)
				fc.faults[fc.leader].syncDelay.Store(int64(2 * health.SlowSync))
				fc.assertKeepsGranting(4*health.SlowFor, fc.nthFollowerIndex(1))
				fc.assertLeaderUnchanged()
			})
		})
	}
}
