package httpapi

import (
	"strings"
	"testing"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

func TestAddNodeAndDrainAreValidatedAndRecorded(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	for body, names := range map[string]string{
		`{}`:                                              "id and peerAddress",
		`{"id":"n4"}`:                                     "id and peerAddress",
		`{"id":"a b","peerAddress":"h:1"}`:                "id:",
		`{"id":"n4","peerAddress":"h"}`:                   "peerAddress",
		`{"id":"n4","peerAddress":":4748"}`:               "peerAddress",
		`{"id":"n4","peerAddress":"a b:1"}`:               "peerAddress",
		`{"id":"n4","peerAddress":"h:99999"}`:             "peerAddress",
		`{"id":"n4","peerAddress":"0.0.0.0:1"}`:           "peerAddress",
		`{"id":"n4","peerAddress":"h:1","tokenHash":"x"}`: "tokenHash",
		`{"id":"n4","peerAddress":"h:1","voter":true}`:    "voter",
	} {
		ts.request("POST", "/v1/cluster/nodes", body).wantProblem(400, "invalid_request").wantDetail(names)
	}
	if len(ts.node.decided) > 0 {
		t.Fatal("bad input was proposed")
	}
	ts.request("POST", "/v1/cluster/nodes", `{"id":"n1","peerAddress":"h:1"}`).
		wantProblem(409, "node_conflict").wantDetail("n1 is a node")

	resp := ts.request("POST", "/v1/cluster/nodes", `{"id":"n4","peerAddress":"h:1","learner":true}`).wantStatus(201)
	if n := ts.node.machine.Node("n4"); string(n.Join.Sha256) != string(fsm.HashSecret(resp.stringAt("joinToken"))) ||
		n.Node.PeerAddress != "h:1" {
		t.Errorf("adding a node returned %s and stored %v, want the join token's hash and the address h:1", resp.raw, n)
	}
	ts.request("POST", "/v1/cluster/nodes/n1/drain", "").
		wantProblem(412, "quorum_at_risk").wantDetail("without n1, 0 of 1 votes would be left")
	ts.node.otherNodes = []idem.NodeStatus{
		{ID: "n2", Role: "follower", Voter: true},
		{ID: "n3", Role: "follower", Voter: true, Drained: true},
	}
	ts.request("POST", "/v1/cluster/leader", `{"to":"n3"}`).
		wantProblem(409, "node_conflict").wantDetail("n3 is drained")
	ts.request("POST", "/v1/cluster/nodes/n1/drain", "").wantStatus(200)
	if !ts.node.machine.Node("n1").Draining {
		t.Error("n1 is not draining after a drain")
	}
	ts.request("POST", "/v1/cluster/nodes/n1/drain", `{"undo":true}`).wantStatus(200)
	if ts.node.machine.Node("n1").Draining {
		t.Error("n1 is still draining after the drain was undone")
	}
}

func TestRemoveNodeNeedsQuorumAndFeatureLevel(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.request("DELETE", "/v1/cluster/nodes/n1", "").wantProblem(412, "quorum_at_risk")
	ts.request("GET", "/v1/cluster/maintenance?node=n1", "").wantProblem(412, "quorum_at_risk")
	ts.node.otherNodes = []idem.NodeStatus{
		{ID: "n2", Role: "follower", Voter: true},
		{ID: "n3", Role: "follower", Voter: true},
	}
	ts.request("GET", "/v1/cluster/maintenance?node=n1", "").wantStatus(200)
	ts.node.withLock(func() { ts.node.err = &idem.Error{Code: idem.CodeUpgradeNeeded} })
	ts.request("DELETE", "/v1/cluster/nodes/n2", "").wantProblem(409, "upgrade_needed")
	ts.request("POST", "/v1/cluster/nodes/n2/drain", "").wantProblem(409, "upgrade_needed")
	ts.node.withLock(func() { ts.node.err = nil })
	ts.request("DELETE", "/v1/cluster/nodes/n2", "").wantStatus(202)
	if n := ts.node.machine.Node("n2"); n.GetWish() != fsmpb.NodeWish_NODE_WISH_GONE {
		t.Errorf("removed node = %v, want NODE_WISH_GONE", n)
	}
}

// 412 is for exactly those nodes without which writes would stop.
func TestMaintenanceIsRefusedOnlyIfQuorumIsAtRisk(t *testing.T) {
	t.Parallel()
	node := func(id, role string, voter bool) idem.NodeStatus {
		return idem.NodeStatus{ID: id, Role: role, Voter: voter}
	}
	status := idem.ClusterStatus{
		Quorum: idem.Quorum{Voters: 3, Reachable: 2, Needed: 2},
		Nodes:  []idem.NodeStatus{node("n1", "leader", true), node("n2", "follower", true), node("n3", "unreachable", true), node("n4", "learner", false)},
	}

	for id, want := range map[string]struct{ stopped, removed idem.Code }{
		"n1": {idem.CodeQuorumAtRisk, idem.CodeQuorumAtRisk},
		"n2": {idem.CodeQuorumAtRisk, idem.CodeQuorumAtRisk},
		"n3": {}, "n4": {},
		"n5": {idem.CodeNodeNotFound, idem.CodeNodeNotFound},
	} {
		if got := errorCodeOrEmptyIfNil(checkQuorumWithoutNode(&status, id, false)); got != want.stopped {
			t.Errorf("%s stopped: %q, want %q", id, got, want.stopped)
		}
		if got := errorCodeOrEmptyIfNil(checkQuorumWithoutNode(&status, id, true)); got != want.removed {
			t.Errorf("%s removed: %q, want %q", id, got, want.removed)
		}
	}

	status.Nodes[2].Role, status.Quorum.Reachable = "follower", 3
	if err := checkQuorumWithoutNode(&status, "n1", false); err != nil {
		t.Errorf("stopping one of three healthy voters is refused: %v", err)
	}

	// A drained node may be stopped at any time, so nobody else may.
	status.Nodes[1].Drained = true
	if err := checkQuorumWithoutNode(&status, "n1", false); errorCodeOrEmptyIfNil(err) != idem.CodeQuorumAtRisk ||
		!strings.HasSuffix(err.Detail, "; n2 is drained") {
		t.Errorf("stopping n1 while n2 is drained: error = %v, want quorum_at_risk that names n2", err)
	}
	if drained, removed := checkQuorumWithoutNode(&status, "n2", false), checkQuorumWithoutNode(&status, "n1", true); drained != nil || removed != nil {
		t.Errorf("stopping the drained n2: %v; removing n1: %v; want both allowed", drained, removed)
	}

	status.Nodes[1].Drained, status.Nodes[2].Role = false, "diskFull"
	if err := checkQuorumWithoutNode(&status, "n1", false); errorCodeOrEmptyIfNil(err) != idem.CodeQuorumAtRisk ||
		!strings.HasSuffix(err.Detail, "; the disk of n3 is full") {
		t.Errorf("stopping n1 while the disk of n3 is full: error = %v, want quorum_at_risk that names n3", err)
	}

	// Of two nodes, one can be removed, but none can be stopped.
	status.Nodes, status.Quorum.Voters = status.Nodes[:2], 2
	if stopped, removed := errorCodeOrEmptyIfNil(checkQuorumWithoutNode(&status, "n2", false)),
		errorCodeOrEmptyIfNil(checkQuorumWithoutNode(&status, "n2", true)); stopped != idem.CodeQuorumAtRisk || removed != "" {
		t.Errorf("one of two nodes: stopping gives %q and removing %q, want quorum_at_risk only for stopping",
			stopped, removed)
	}
}

func errorCodeOrEmptyIfNil(err *idem.Error) idem.Code {
	if err == nil {
		return ""
	}
	return err.Code
}

func TestMaintenanceCheckDoesNotCountANodeThatIsCatchingUp(t *testing.T) {
	t.Parallel()
	status := &idem.ClusterStatus{Nodes: []idem.NodeStatus{
		{ID: "n1", Role: "leader", Voter: true}, {ID: "n2", Role: "follower", Voter: true}, {ID: "n3", Role: "follower", Voter: true, CatchingUp: true},
	}}
	status.Quorum.Voters = 3
	if err := checkQuorumWithoutNode(status, "n2", false); err == nil ||
		!strings.Contains(err.Detail, "n3 is still catching up") {
		t.Errorf("stopping n2: error = %v, want a refusal because n3 is still catching up", err)
	}
	if err := checkQuorumWithoutNode(status, "n3", false); err != nil {
		t.Errorf("stopping n3, which is catching up, is refused: %v", err)
	}
}
