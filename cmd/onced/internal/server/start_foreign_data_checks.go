package server

import (
	"context"
	"fmt"
	"slices"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/internal/pki"
)

// refuseDataOfAnotherCluster refuses data that does not belong to the cluster that the settings list.
// Handshakes cannot stop such a node: if it is its data's only voter, it calls nobody and grants keys alone.
func (c *Config) refuseDataOfAnotherCluster(ctx context.Context, certificates *pki.Source, own cluster.Standing) error {
	notInData := slices.DeleteFunc(slices.Clone(c.Members), func(m cluster.Member) bool {
		return m.ID == c.NodeID || memberAddress(own.Members, m.ID) == m.Address
	})
	if own.NodeID != c.NodeID || len(notInData) == 0 { // cluster.Open refuses another node's data
		return nil
	}

	hint := fmt.Sprintf("is it the wrong disk? Then put the right one back, or empty %s, and replace the node: "+
		"see docs/repair/node.md", c.DataDir)
	if own.AlwaysAlone {
		return &ConfigError{
			fmt.Sprintf("%s has the data of a cluster of one, but the cluster list also names %s: "+
				"this node would grant keys without the others", c.DataDir, notInData[0].ID),
			fmt.Sprintf("%s\n  if the data is right, list only %s in --cluster, and add nodes with: onced node add NAME=HOST",
				hint, c.NodeID),
		}
	}

	for _, s := range c.surveyOtherNodesClusterState(ctx, certificates, notInData) {
		// A restored node starts beside what is left of its former cluster, which its handshakes then stop.
		related := haveCommonID(append(s.Ancestors, s.ClusterID), append(own.Ancestors, own.ClusterID))
		if s.ClusterID == "" || own.ClusterID == "" || related || memberAddress(s.Members, c.NodeID) != c.PeerAdvertise {
			continue
		}
		return &ConfigError{
			fmt.Sprintf("%s has the data of cluster %s, but %s counts this node as a member of cluster %s: "+
				"both would run the same keys", c.DataDir, own.ClusterID, s.NodeID, s.ClusterID),
			fmt.Sprintf("%s\n  if the data is right, stop the nodes of cluster %s permanently", hint, s.ClusterID),
		}
	}
	return nil
}
