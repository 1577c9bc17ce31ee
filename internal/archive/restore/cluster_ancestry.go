package restore

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/archive/target"
	kin "github.com/onced/onced/internal/history"
)

// Family returns how the clusters of a scan are related, and where they end. It includes those that
// have announced themselves, and have archived nothing.
func Family(ctx context.Context, from target.Target, clusters []*Cluster) (kin.Clusters, error) {
	announced, err := archive.ReadFamily(ctx, from)
	if err != nil {
		return nil, wrapArchiveUnreadableError(err)
	}
	return WithEnds(announced, clusters), nil
}

// WithEnds is Family for what archive.ReadFamily has returned.
func WithEnds(announced kin.Clusters, clusters []*Cluster) (all kin.Clusters) {
	for _, c := range clusters {
		member := announced.Get(c.ID)
		// Log time can be ahead after --not-before, and the target's time is late after a backlog or a copy.
		member.End, member.Wrote = c.End.Index, min(c.End.Time, fsm.TimeOf(c.Written))
		if len(c.bases) > 0 {
			member.Began = c.bases[len(c.bases)-1].Time
		}
		all = append(all, member)
	}
	for _, member := range announced {
		if !slices.ContainsFunc(clusters, func(c *Cluster) bool { return c.ID == member.ID }) {
			all = append(all, member)
		}
	}
	return all
}

// DescribeOrigin says in words where a cluster comes from.
func DescribeOrigin(c kin.Cluster) string {
	switch {
	case len(c.Ancestors) == 0:
		return "no parent is known"
	case c.Fork == kin.Fork{}:
		return "made from " + c.Ancestors[0] + " at an unknown point"
	}
	return fmt.Sprintf("made from %s at %v, and started at %s",
		c.Ancestors[0], Point{c.Fork.Index, c.Fork.Time}, idem.Timestamp(c.Date.Std()))
}

// ChooseCluster returns the cluster with that id. Without an id there must be only one,
// because the newest may be that of a drill. The refusal says what family knows of each.
func ChooseCluster(clusters []*Cluster, id string, family ...kin.Cluster) (*Cluster, error) {
	var lines []string
	for _, c := range clusters {
		if c.ID == id || id == "" && len(clusters) == 1 {
			return c, nil
		}
		base := "it has a base"
		if len(c.bases) == 0 {
			base = "it has no base, and cannot be restored"
		}
		lines = append(lines, fmt.Sprintf("\n  %s, up to %v; %s\n    %s",
			c.ID, c.End, base, DescribeOrigin(kin.Clusters(family).Get(c.ID))))
	}
	if id != "" {
		return nil, &Refusal{
			Why:  fmt.Sprintf("the archive has no cluster %q, only:%s", id, strings.Join(lines, "")),
			Hint: "give one of these to --cluster-id",
		}
	}
	return nil, &Refusal{
		Why:  "the archive has several clusters, and the newest may be that of a drill:" + strings.Join(lines, ""),
		Hint: "choose the one that served your callers last with --cluster-id ID",
	}
}
