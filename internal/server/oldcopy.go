package server

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/internal/backup"
	"github.com/onced/onced/internal/cmdline"
	"github.com/onced/onced/internal/pki"
)

// newestBackupOf returns the scheduled backup of a cluster with the highest index. It is
// zero if there is none.
func (c *Config) newestBackupOf(clusterID string) backup.Scheduled {
	found, _ := backup.List(c.backups.Dir)
	for _, b := range found {
		if b.ClusterID == clusterID {
			return b
		}
	}
	return backup.Scheduled{}
}

// refuseOldCopy asks the other members, and returns the refusal with the best way on.
func (c *Config) refuseOldCopy(ctx context.Context, certificates *pki.Source, old *cluster.OldCopyError) error {
	own, _ := cluster.StandingOf(c.DataDir)
	others := c.survey(ctx, certificates, slices.Concat(own.Members, c.Members))
	return &ConfigError{old.Error(), c.wayOn(own, old.Has, others)}
}

// wayOn returns what to do with a node whose log ends at index, and is an old copy. It is
// the first of these that applies, because each loses more than the one before: join a
// current majority, recover a current node, restore a newer backup, recover this data.
//
// A node that responds has passed the same check, so it counts as current.
func (c *Config) wayOn(own cluster.Standing, index uint64, others []cluster.Standing) string {
	members := own.Members
	var current []string
	for _, s := range others {
		if s.Started && s.ClusterID == own.ClusterID {
			current, members = append(current, s.NodeID), s.Members
		}
	}
	voters, left := 0, 0
	for _, m := range members {
		if !m.Learner {
			voters++
		}
		if !m.Learner && slices.Contains(current, m.ID) {
			left++
		}
	}
	join := fmt.Sprintf("onced node remove %s, empty its data directory, onced node add %[1]s=HOST", own.NodeID)
	switch {
	case left > voters/2:
		return fmt.Sprintf("a majority runs (%s), and nothing is lost. Let this node join again: %s", strings.Join(current, ", "), join)
	case len(current) > 0:
		return fmt.Sprintf("current data is on %s, which is no majority. Start the other nodes that have current data. If that makes no majority, stop all nodes, and on %s: onced recover",
			strings.Join(current, ", "), current[0])
	}
	gone := "none"
	last := "recover from this data: onced recover" + c.Flags + " --gone "
	if ids := otherIDs(own); len(ids) > 0 {
		gone = strings.Join(ids, ",")
	}
	last += gone
	if b := c.newestBackupOf(own.ClusterID); b.Index > index {
		last = "empty the data directory, and restore the newer backup: onced backup restore " + cmdline.Quote(b.Path) + c.Flags
	}
	const held = "\n  the namespaces are then held, until you have imported what ran since"
	if gone == "none" {
		return "if the newest data is lost, " + last + held
	}
	return "no other node responds. If some have current data, start them, and this node again: it then says what to do\n  if none has, stop all nodes, and on ONE of them " + last + held
}

func otherIDs(own cluster.Standing) []string {
	var ids []string
	for _, m := range own.Members {
		if m.ID != own.NodeID {
			ids = append(ids, m.ID)
		}
	}
	return ids
}
