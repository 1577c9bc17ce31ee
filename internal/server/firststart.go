package server

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"slices"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/internal/backup"
	"github.com/onced/onced/internal/cmdline"
	"github.com/onced/onced/internal/netaddr"
	"github.com/onced/onced/internal/pki"
)

// lookBeforeStart refuses a start after which keys would run again. It must come before
// the node answers on its port: the other members found a cluster as soon as it does.
func (c *Config) lookBeforeStart(ctx context.Context, certificates *pki.Source, log *slog.Logger) error {
	if err := storage.FinishReplace(c.DataDir); err != nil {
		return err
	}
	own, err := cluster.StandingOf(c.DataDir)
	switch {
	case err != nil:
		return nil // cluster.Open says what is wrong with it
	case own.Started:
		if c.newCluster {
			log.Warn("new-cluster is still set: remove it, or this node starts empty after a loss of its data")
		}
		if dir := c.dataElsewhere(); dir != "" {
			log.Warn("the settings name a second directory with data of this node, which is not used", "used", c.DataDir, "unused", dir)
		}
		return c.checkTwins(ctx, certificates, own)
	case c.newCluster || c.joinToken != "":
		return nil
	}
	const anyway = "to start a cluster that knows no key, give --new-cluster once"
	if dir := c.dataElsewhere(); dir != "" {
		return &ConfigError{
			fmt.Sprintf("%s has no data in %s, but in %s, which its settings name too (a flag or ONCED_DATA_DIR overrides that): an empty start would run every key again", c.NodeID, c.DataDir, dir),
			fmt.Sprintf("move what is in %s to %s, or start with --data-dir %s\n  %s", dir, c.DataDir, cmdline.Quote(dir), anyway),
		}
	}
	found := c.scheduledBackups()
	if len(found) == 0 || slices.ContainsFunc(c.survey(ctx, certificates, c.Members), func(s cluster.Standing) bool { return s.Started }) {
		return nil // beside a member that has started it founds nothing
	}
	restore := "onced backup restore " + cmdline.Quote(found[0].Path) + c.Flags
	return &ConfigError{
		fmt.Sprintf("%s has no data in %s, but there are backups of cluster %s: an empty start would run every key again", c.NodeID, c.DataDir, found[0].ClusterID),
		fmt.Sprintf("if other nodes have their data, start them, then: onced node remove %s, and add it again; without a majority: onced recover\n  if all data is lost, on ONE node: %s\n  %s", c.NodeID, restore, anyway),
	}
}

// checkTwins refuses a restored node if another member was restored too, as other
// systems want it done. Here that makes two clusters.
func (c *Config) checkTwins(ctx context.Context, certificates *pki.Source, own cluster.Standing) error {
	// Settings lack the members that joined later. A drill that has no tie to them asks nobody.
	nodes := c.Members
	if len(nodes) > 1 || slices.ContainsFunc(own.Former, c.isAt) {
		nodes = slices.Concat(nodes, own.Former)
	}
	if len(own.Ancestors) == 0 || len(own.Members) > 1 || !slices.ContainsFunc(nodes, c.isAt) || !netaddr.IsLocal(ctx, netaddr.Host(c.PeerAdvertise)) {
		return nil
	}
	for _, s := range c.survey(ctx, certificates, nodes) {
		if s.ClusterID != own.ClusterID && !slices.Contains(own.Ancestors, s.ClusterID) && shareOne(s.Ancestors, own.Ancestors) {
			return &ConfigError{
				fmt.Sprintf("%s runs as cluster %s, which was restored or recovered from the same cluster as this node: both would run the same keys", s.NodeID, s.ClusterID),
				fmt.Sprintf("keep one of them: stop %s permanently, or empty %s and let this node join with: onced node add %s=HOST", s.NodeID, c.DataDir, c.NodeID),
			}
		}
	}
	return nil
}

func shareOne(a, b []string) bool {
	return slices.ContainsFunc(a, func(id string) bool { return slices.Contains(b, id) })
}

func (c *Config) isAt(m cluster.Member) bool { return m.Address == c.PeerAdvertise }

// survey asks the nodes at other addresses than this node's.
func (c *Config) survey(ctx context.Context, certificates *pki.Source, nodes []cluster.Member) []cluster.Standing {
	return cluster.Survey(ctx, c.NodeID, certificates, slices.DeleteFunc(slices.Clone(nodes), c.isAt))
}

// dataElsewhere returns an overridden data directory that has data of this node, or "".
func (c *Config) dataElsewhere() string {
	for _, values := range c.Overridden {
		if dir := values["data-dir"]; dir != "" && !sameDir(dir, c.DataDir) {
			if s, _ := cluster.StandingOf(dir); s.Started && s.NodeID == c.NodeID {
				return dir
			}
		}
	}
	return ""
}

func sameDir(a, b string) bool {
	x, _ := os.Stat(a)
	y, _ := os.Stat(b)
	return os.SameFile(x, y)
}

// scheduledBackups returns those in each directory that the settings name, newest first.
func (c *Config) scheduledBackups() []backup.Scheduled {
	found, _ := backup.List(c.backups.Dir)
	for _, values := range c.Overridden {
		more, _ := backup.List(values["backup-dir"])
		found = append(found, more...)
	}
	slices.SortStableFunc(found, func(a, b backup.Scheduled) int { return b.At.Compare(a.At) })
	return found
}
