package httpapi

import "github.com/onced/onced/idem"

// checkClusterLineageHeader refuses a call that is meant for another cluster. Here its key would be
// new, and would run a second time.
func (c *call) checkClusterLineageHeader() *idem.Error {
	for _, want := range c.r.Header[idem.LineageHeader] {
		switch own := c.srv.lineage(); {
		case want == own, want == "", want == idem.AnyLineage:
		case own == "":
			detail := "this node has no data yet, so it cannot tell whether it belongs to the cluster of lineage " +
				quoteAndTruncate(want)
			if why := c.srv.whyNotJoinedYet(); why != "" {
				detail += ": " + why
			}
			return &idem.Error{Code: idem.CodeUnavailable, Applied: idem.AppliedNo, Detail: detail}
		default:
			return &idem.Error{
				Code: idem.CodeWrongCluster, Applied: idem.AppliedNo,
				Detail: "this cluster has the lineage " + own + ", but the request is for " + quoteAndTruncate(want) +
					": check the endpoints",
			}
		}
	}
	return nil
}
