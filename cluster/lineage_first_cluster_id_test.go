package cluster

import (
	"testing"

	"github.com/onced/onced/cluster/internal/apply"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

func TestLineageStaysTheFirstClusterIDAcrossRestores(t *testing.T) {
	t.Parallel()
	m := fsm.New(fsm.NewMemory())
	started := func() *Node {
		n := &Node{cfg: Config{DataDir: "data"}, fsm: apply.New(apply.Options{})}
		n.fsm.Load(nil, m)
		return n
	}
	n := started()
	if got := n.Lineage(); got != "" {
		t.Errorf("lineage without data = %q, want none", got)
	}
	m.Apply(1, &fsm.Entry{TimeUs: 1, Commands: []*fsm.Command{{Op: fsmpb.Op_OP_INIT, ClusterId: "first"}}})
	if got := n.Lineage(); got != "first" {
		t.Errorf("lineage after the founding = %q, want first", got)
	}
	for _, id := range []string{"second", "third"} {
		m.FenceRestore(m.Now(), id, true)
		if got := started().Lineage(); got != "first" || m.ClusterID() != id {
			t.Errorf("after a restore: cluster id %s, lineage %q; want %s and first", m.ClusterID(), got, id)
		}
	}
}
