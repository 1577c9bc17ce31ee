package httpapi

import (
	"strings"
	"testing"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

func TestEncryptionKeyIsActivatedOnlyIfTheNodesHaveIt(t *testing.T) {
	t.Parallel()
	const id = "96a3e8e28f7fdc6b"
	has, lacks := idem.NodeStatus{ID: "has", Voter: true, EncryptionKeys: id}, idem.NodeStatus{ID: "lacks", Voter: true}
	down, invited := idem.NodeStatus{ID: "down", Voter: true, Role: "unreachable"}, idem.NodeStatus{ID: "new", Role: "invited"}
	learner := func(n idem.NodeStatus) idem.NodeStatus { n.Voter = false; return n }

	for _, c := range []struct {
		nodes   []idem.NodeStatus
		force   bool
		refusal string
	}{
		{[]idem.NodeStatus{has, has, has, invited}, false, ""},
		{[]idem.NodeStatus{has, has, lacks}, false, "not in the key file of lacks"},
		{[]idem.NodeStatus{has, has, down}, false, "down does not respond"},
		{[]idem.NodeStatus{has, has, has, learner(lacks)}, false, "not in the key file of lacks"},
		{[]idem.NodeStatus{has, has, down}, true, ""},
		{[]idem.NodeStatus{has, lacks, down, learner(has)}, true, "2 voters must have it"},
	} {
		status := &idem.ClusterStatus{Nodes: c.nodes, Quorum: idem.Quorum{Voters: 3, Needed: 2}, Upgrade: idem.Upgrade{Active: 5}}
		err := checkNodesHaveEncryptionKey(status, &fsm.Command{EncryptionKey: 0x96a3e8e28f7fdc6b, Force: c.force})
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Detail, c.refusal) {
			t.Errorf("activating an encryption key with %+v: error = %v, want the refusal %q", c, err, c.refusal)
		}
	}

	ts := startTestServer(t)
	const path = "/v1/cluster/encryption"
	ts.assertStateUnchanged(func() {
		ts.request("POST", path, `{"key":"`+id+`"}`).
			wantProblem(409, idem.CodeUpgradeNeeded).wantDetail("feature level 5")
		ts.node.withLock(func() { ts.node.upgrade.Active = 5 })
		ts.request("POST", path, `{"key":"`+id+`"}`).
			wantProblem(409, idem.CodeNodeConflict).wantDetail("key file of n1")
		for _, body := range []string{`{}`, `{"key":"0000000000000000"}`, `{"key":"` + strings.Repeat(id, 4) + `"}`, `{"key":"` + id + `","reason":" "}`} {
			if resp := ts.request("POST", path, body).wantProblem(400, idem.CodeInvalidRequest); strings.Contains(resp.raw, id) {
				t.Errorf("the refusal repeats what may be a key: %s", resp.raw)
			}
		}
	})

	has.HTTPAddress, has.PeerAddress, has.Role = "http://127.0.0.1:4757", "127.0.0.1:4758", "follower"
	ts.node.withLock(func() { ts.node.otherNodes = []idem.NodeStatus{has} })
	if resp := ts.request("POST", path, `{"key":"`+id+`","force":true}`).wantStatus(200); !strings.Contains(resp.raw, `"currentKey":"`+id+`"`) {
		t.Errorf("the key has not become current: %s", resp.raw)
	}
}
