package cluster

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/encryption"
)

// sicken turns encryption on, and gives each node a condition: one word each, the leader's first.
// A "keyless" node lacks the current encryption key, and a "rotated" one the older key. A "tight" disk
// is just above its reserve, and a "short" one below it. "slow" and "crawls" delay each sync.
func (w *ward) sicken(words string) {
	w.t.Helper()
	conditions := strings.Fields(words)
	older, current := encryption.NewKey(), encryption.NewKey()
	for k, condition := range conditions {
		lines := map[string]string{"keyless": older.Line(time.Time{}), "rotated": current.Line(time.Time{})}[condition]
		if lines == "" {
			lines = older.Line(time.Time{}) + "\n" + current.Line(time.Time{})
		}
		if err := os.WriteFile(w.beds[w.other(k)].keyFile, []byte(lines), 0o600); err != nil {
			w.t.Fatal(err)
		}
		w.nodes[w.other(k)].cfg.Keyring.Reload()
	}

	for k := len(conditions) - 1; k >= 0; k-- {
		if k == 0 { // the others have measured their syncs, and the leader knows how they are
			w.keepsGranting(2*pingEvery, w.lead)
		}
		switch b := &w.beds[w.other(k)]; conditions[k] {
		case "tight":
			b.free.Store(1100 << 20)
		case "short":
			b.free.Store(900 << 20)
		case "slow":
			b.sync.Store(int64(250 * time.Millisecond))
		case "crawls":
			b.sync.Store(int64(700 * time.Millisecond))
		}
	}

	leader := w.nodes[w.lead]
	rotation := []*fsm.Command{{Op: fsmpb.Op_OP_ENCRYPTION_KEY, EncryptionKey: uint64(current.ID())}}
	if slices.Contains(conditions, "rotated") {
		claim := proposeAll(w.t, leader, reserveCmd("order-old"))[0].Record
		commit := commitCmd(claim.Key, claim.Token)
		commit.EncryptionKey, commit.ClearSize, commit.OutcomeDigest = uint64(older.ID()), 1, "keyed-1"
		rotation = slices.Insert(rotation, 0, &fsm.Command{Op: fsmpb.Op_OP_ENCRYPTION_KEY, EncryptionKey: uint64(older.ID())}, commit)
	}
	for _, c := range rotation {
		proposeAll(w.t, leader, c)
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
			inWard(t, 3, func(t *testing.T, w *ward) {
				w.sicken(c.nodes)
				if c.heirs == nil {
					w.keepsGranting(20*time.Second, w.other(c.via))
					w.leaderStayed()
					if tries := w.beds[w.lead].failedTransfers.Load(); tries > 0 {
						t.Errorf("the leader has tried to hand over %d times, although no node is healthier", tries)
					}
					return
				}

				for end := time.Now().Add(20 * time.Second); time.Now().Before(end); time.Sleep(300 * time.Millisecond) {
					w.claim(w.other(c.via))
				}
				w.sawDrop(w.lead, "hands over leadership: "+c.reason)
				heir := w.leader()
				if !slices.Contains(c.heirs, (heir-w.lead+3)%3) {
					t.Fatalf("%s leads after %s, want the healthiest node (position %v, counted from 0)",
						w.members[heir].ID, w.members[w.lead].ID, c.heirs)
				}
				if term := w.nodes[heir].raft.Load().CurrentTerm(); term != w.since+1 {
					t.Errorf("the handover took the term from %d to %d, want one election", w.since, term)
				}

				w.lead, w.since = heir, w.since+1
				w.keepsGranting(10*time.Second, heir)
				w.leaderStayed()
			})
		})
	}
}

func TestALeaderThatMustGoPrefersTheHealthierNode(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for nodes, heir := range map[string]int{"well tight short": 1, "well keyless tight": 2} {
		for how, leave := range map[string]func(w *ward, n *Node){
			"a stop": func(w *ward, n *Node) { n.handOverBeforeShutdown(w.t.Context()) },
			"a move": func(w *ward, n *Node) { _ = n.MoveLeader(w.t.Context(), "") },
			"a drain": func(w *ward, n *Node) {
				proposeAll(w.t, n, &fsm.Command{Op: fsmpb.Op_OP_NODE_DRAIN, Node: &fsmpb.Node{Id: n.ID()}, Hold: true})
			},
		} {
			t.Run(how+" of "+nodes, func(t *testing.T) {
				inWard(t, 3, func(t *testing.T, w *ward) {
					w.sicken(nodes)
					w.beds[w.other(heir)].apply.Store(int64(100 * time.Millisecond)) // the worse one confirms first
					leave(w, w.nodes[w.lead])

					for end := time.Now().Add(5 * time.Second); !w.nodes[w.other(heir)].isLeader(); time.Sleep(10 * time.Millisecond) {
						if time.Now().After(end) {
							t.Fatalf("%s leads after the handover, want the healthier %s",
								w.nodes[w.lead].Leader(), w.members[w.other(heir)].ID)
						}
					}
					if term := w.nodes[w.other(heir)].raft.Load().CurrentTerm(); term != w.since+1 {
						t.Errorf("the handover took the term from %d to %d, want one election", w.since, term)
					}
				})
			})
		}
	}
}

// The healthy follower has stopped taking entries, and no ping shows that yet.
func TestTheNextRankTakesOverIfTheBestDoesNotConfirm(t *testing.T) {
	inWard(t, 3, func(t *testing.T, w *ward) {
		w.sicken("well well tight")
		w.beds[w.other(1)].hang.shut()
		w.claim(w.lead)
		if err := w.nodes[w.lead].MoveLeader(t.Context(), ""); err != nil || !w.nodes[w.other(2)].isLeader() {
			t.Errorf("moving the leader while the best follower hangs: %v, and %s leads; want the other follower",
				err, w.nodes[w.lead].Leader())
		}
	})
}
