package cluster

import (
	"testing"

	"github.com/onced/onced/fsm/fsmpb"
)

// A node is listed until the log says that it is out: only then is its id free.
// ("onced node add" after "onced node remove" was refused, about once in thirty
// times.)
func TestStatusListsANodeUntilItsRemovalIsComplete(t *testing.T) {
	t.Parallel()
	for wish, want := range map[fsmpb.NodeWish]string{
		fsmpb.NodeWish_NODE_WISH_UNSPECIFIED: "unreachable", // this node has not applied that yet
		fsmpb.NodeWish_NODE_WISH_GONE:        "unreachable",
		fsmpb.NodeWish_NODE_WISH_OUT:         "",
	} {
		if s, ok := joiningOrLeavingNodeStatus(&fsmpb.NodeState{Node: &fsmpb.Node{Id: "n1"}, Wish: wish}); s.Role != want || ok != (want != "") {
			t.Errorf("node with wish %v: status %+v, listed %v; want role %q (empty: not listed)", wish, s, ok, want)
		}
	}
	s, _ := joiningOrLeavingNodeStatus(&fsmpb.NodeState{
		Node: &fsmpb.Node{Id: "n1"}, Wish: fsmpb.NodeWish_NODE_WISH_VOTER, Join: &fsmpb.Secret{EndsAtUs: 1},
	})
	if s.Role != "invited" {
		t.Errorf("status of a node with a join token = %+v, want the role invited", s)
	}
}
