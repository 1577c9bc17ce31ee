package cluster

import (
	"testing"

	"github.com/onced/onced/fsm/fsmpb"
)

// A killed node starts with a state from any earlier moment.
func TestAnOlderStateBringsNoReplacedDiskBack(t *testing.T) {
	t.Parallel()
	var history []*fsmpb.NodeState
	for i, instance := range []string{"first", "second"} {
		node, joined := &fsmpb.Node{Id: "n2", Instance: instance}, uint64(100*i)
		history = append(history,
			&fsmpb.NodeState{Node: node, Joined: joined},
			&fsmpb.NodeState{Node: node, Joined: joined, Wish: fsmpb.NodeWish_NODE_WISH_OUT},
			&fsmpb.NodeState{Node: node, Join: &fsmpb.Secret{}})
	}
	history = append(history, &fsmpb.NodeState{Node: &fsmpb.Node{Id: "n2", Instance: "third"}, Joined: 200})
	for _, older := range history {
		id := nodeIdentity{NodeID: "n1", Initialised: true}.clone()
		id.updatePeerDisksFromLog(history)
		id.updatePeerDisksFromLog([]*fsmpb.NodeState{older})
		if r := checkPeerDiskIdentity(id, "n2", "third", 200); r != nil {
			t.Errorf("after %v the present disk is refused: %v", older, r)
		}
		for instance, joined := range map[string]uint64{"first": 0, "second": 100, "wiped": 0} {
			if checkPeerDiskIdentity(id, "n2", instance, joined) == nil {
				t.Errorf("after %v the %s disk is accepted", older, instance)
			}
		}
	}
}

func TestAStoredPredecessorDoesNotShutOutItsSuccessor(t *testing.T) {
	t.Parallel()
	id := nodeIdentity{NodeID: "n1", Initialised: true, Instances: map[string]string{"n2": "first"}, Came: map[string]uint64{"n2": 100}}
	if r := checkPeerDiskIdentity(id, "n2", "second", 100); r != nil {
		t.Errorf("a disk that has joined is refused while its predecessor's id is still stored: %v", r)
	}
	if checkPeerDiskIdentity(id, "n2", "wiped", 0) == nil {
		t.Error("a wiped disk is accepted")
	}
}
