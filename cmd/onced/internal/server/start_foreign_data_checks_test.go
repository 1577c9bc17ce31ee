package server

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/internal/lab/nodetest"
)

func TestClusterOfOneRefusesToStartAsAMemberOfThree(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	self := startSingleNode(t, dir).Members[0]
	n1, n3 := cluster.Member{ID: "n1", Address: "127.0.0.1:1"}, cluster.Member{ID: "n3", Address: "127.0.0.1:2"} // never dialled
	for want, list := range map[string][]cluster.Member{"data of a cluster of one": {n1, self, n3}, "<nil>": {self}} {
		c := Config{NodeID: self.ID, PeerAdvertise: self.Address, DataDir: dir, Members: list}
		if err := c.refuseUnsafeStart(t.Context(), nil, slog.New(slog.DiscardHandler)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("start with the list %v: error = %v, want %s", list, err, want)
		}
	}
}

func TestStartIsRefusedIfAListedNodeExpectsOtherData(t *testing.T) {
	t.Parallel()
	running := startSingleNode(t, t.TempDir())
	// One listener has both roles: the listed node, and the member that it expects.
	expected := running.Members[0]
	_, port, _ := strings.Cut(expected.Address, ":")
	listed := cluster.Member{ID: "n1", Address: "localhost:" + port}
	start := func(address string, ancestors ...string) error {
		self := cluster.Member{ID: expected.ID, Address: address}
		c := Config{NodeID: self.ID, PeerAdvertise: address, Members: []cluster.Member{listed, self}}
		own := cluster.Standing{NodeID: self.ID, ClusterID: "c0ffee", Started: true, Members: []cluster.Member{self}, Ancestors: ancestors}
		return c.refuseDataOfAnotherCluster(t.Context(), nil, own)
	}

	nodetest.Eventually(t, "the restored data of another cluster is refused", func() bool { // on a busy machine, a survey may time out
		return strings.Contains(fmt.Sprint(start(expected.Address, "beef")), "as a member of cluster "+running.ClusterID)
	})
	if err := start(expected.Address, running.ClusterID); err != nil {
		t.Errorf("start of a recovered node beside its former cluster: %v, want no error", err)
	}
	if err := start("127.0.0.1:1", "beef"); err != nil {
		t.Errorf("start while an unrelated cluster has a listed address: %v, want no error", err)
	}
}
