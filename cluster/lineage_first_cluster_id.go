package cluster

import (
	"strings"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// Lineage returns the id of the cluster that was first founded, or "" while this node has
// no data. It comes from the state alone: settings and certificates outlive the data, and
// would let an empty cluster pass for the old one.
func (n *Node) Lineage() string {
	if n.cfg.DataDir == "" {
		return idem.DevLineage
	}
	lineage, known := n.lineage.Load().(string)
	if known {
		return lineage
	}
	n.fsm.Read(func(m *fsm.Machine) {
		lineage = m.ClusterID()
		if ancestors := strings.Fields(m.RestoredFrom()); len(ancestors) > 0 {
			lineage = ancestors[len(ancestors)-1]
		}
	})
	if lineage != "" {
		n.lineage.Store(lineage)
	}
	return lineage
}
