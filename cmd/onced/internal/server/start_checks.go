package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/internal/archive/restore"
	"github.com/onced/onced/internal/archive/target"
	"github.com/onced/onced/internal/backup"
	"github.com/onced/onced/internal/cmdline"
	"github.com/onced/onced/internal/fsguard"
	"github.com/onced/onced/internal/netaddr"
	"github.com/onced/onced/internal/pki"
)

// refuseUnsafeStart refuses a start after which keys would run again. It must come before the node
// responds on its peer port, because the other members bootstrap a cluster as soon as it does.
func (c *Config) refuseUnsafeStart(ctx context.Context, certificates *pki.Source, log *slog.Logger) error {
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
		brief, cancel := context.WithTimeout(ctx, time.Second) // it is only for a warning
		defer cancel()
		if dir, _ := c.findDataInOverriddenDirs(brief); dir != "" {
			log.Warn("the settings name a second directory with data of this node, which is not used",
				"used", c.DataDir, "unused", dir)
		}

		if err := c.refuseSelfAtOldAddress(ctx, certificates, own); err != nil {
			return err
		}
		if err := c.refuseDataOfAnotherCluster(ctx, certificates, own); err != nil {
			return err
		}
		return c.refuseIfPeerWasRestoredToo(ctx, certificates, own)
	case c.newCluster || c.joinToken != "":
		return nil
	}

	dir, unknown := c.findDataInOverriddenDirs(ctx)
	if dir != "" {
		return &ConfigError{
			fmt.Sprintf("%s has no data in %s, but in %s, which its settings name too "+
				"(a flag or ONCED_DATA_DIR overrides that): an empty start would run every key again",
				c.NodeID, c.DataDir, dir),
			fmt.Sprintf("move what is in %s to %s, or start with --data-dir %s\n  %s",
				dir, c.DataDir, cmdline.Quote(dir), startAnywayHint),
		}
	}

	refusal := c.refuseBootstrapIfClusterExisted(ctx, unknown)
	if refusal == nil {
		refusal = c.refuseBootstrapIfBackupDirUnwritable(ctx)
	}
	hasStarted := func(s cluster.Standing) bool { return s.Started }
	if refusal == nil || slices.ContainsFunc(c.surveyOtherNodesClusterState(ctx, certificates, c.Members), hasStarted) {
		return nil // if a member has started, this node will not bootstrap a cluster
	}
	return refusal
}

// refuseBootstrapCall repeats the checks of an empty node's start when onced bootstrap is called. The node may
// have waited for days, and a disk or an archive may have come back meanwhile.
func (c *Config) refuseBootstrapCall(ctx context.Context) error {
	if c.newCluster {
		return nil
	}
	err := c.refuseBootstrapIfClusterExisted(ctx, nil)
	if err == nil {
		err = c.refuseBootstrapIfBackupDirUnwritable(ctx)
	}
	if refusal, ok := errors.AsType[*ConfigError](err); ok {
		return fmt.Errorf("%w; on that node: %s", refusal, strings.ReplaceAll(refusal.Hint, "\n  ", "; "))
	}
	return err
}

const startAnywayHint = "to start a cluster that knows no key, give --new-cluster once"

// earlierClusterEvidence describes an archive or a backup that an earlier cluster has left. It is
// zero if none was found.
type earlierClusterEvidence struct {
	found   string // for the refusal, as in "there are backups of cluster c0ffee"
	restore string // the argument for onced backup restore
}

// refuseBootstrapIfClusterExisted returns an error if an archive or a backup directory has data of
// a cluster, or cannot be read. unknown is the error of an earlier check that could not read its
// location.
func (c *Config) refuseBootstrapIfClusterExisted(ctx context.Context, unknown error) error {
	for _, find := range []func(context.Context) (earlierClusterEvidence, error){c.findEarlierClusterInArchives, c.findEarlierClusterInBackups} {
		evidence, err := find(ctx)
		if evidence.found != "" {
			return &ConfigError{
				fmt.Sprintf("%s has no data in %s, but %s: an empty start would run every key again",
					c.NodeID, c.DataDir, evidence.found),
				fmt.Sprintf("is its data disk not mounted? Then mount it, and start the node again"+
					"\n  if other nodes have their data, start them, then: "+
					"onced node remove %s, and add it again; without a majority: onced recover"+
					"\n  if all data is lost, on ONE node: onced backup restore %s%s\n  %s",
					c.NodeID, cmdline.Quote(evidence.restore), c.Flags, startAnywayHint),
			}
		}
		if unknown == nil {
			unknown = err
		}
	}
	if unknown == nil {
		return nil
	}
	return &ConfigError{
		fmt.Sprintf("%s has no data in %s, and cannot tell whether a cluster has run before: %v", c.NodeID, c.DataDir, unknown),
		"is a disk not mounted? Repair that, and start the node again: " +
			"after a loss of its data, an empty start would run every key again\n  " + startAnywayHint,
	}
}

// findEarlierClusterInArchives searches each archive that the settings name. The error says that one of
// them cannot be read.
func (c *Config) findEarlierClusterInArchives(ctx context.Context) (_ earlierClusterEvidence, unknown error) {
	for _, location := range c.currentAndOverriddenArchives() {
		id, err := restore.AnyCluster(ctx, location)
		if id != "" {
			return earlierClusterEvidence{"there is an archive of cluster " + id, location.String()}, nil
		}
		if err != nil {
			unknown = fmt.Errorf("the archive cannot be read: %w", err)
		}
	}
	return earlierClusterEvidence{}, unknown
}

// currentAndOverriddenArchives returns the node's archive, and those of overridden settings.
func (c *Config) currentAndOverriddenArchives() (locations []target.Target) {
	if c.archive != nil {
		locations = append(locations, c.archive.Target)
	}
	for _, values := range c.Overridden {
		location, err := target.Open(values["archive"])
		if err != nil { // no node can have written there
			continue
		}
		if !slices.ContainsFunc(locations, func(known target.Target) bool { return known.String() == location.String() }) {
			locations = append(locations, location)
		}
	}
	return locations
}

func (c *Config) findEarlierClusterInBackups(ctx context.Context) (earlierClusterEvidence, error) {
	found, err := c.listScheduledBackups(ctx)
	if len(found) == 0 {
		return earlierClusterEvidence{}, err
	}
	return earlierClusterEvidence{"there are backups of cluster " + found[0].ClusterID, found[0].Path}, nil
}

// refuseIfPeerWasRestoredToo refuses a restored node if another member was restored too. Other
// systems are restored node by node, but here that makes two clusters.
func (c *Config) refuseIfPeerWasRestoredToo(ctx context.Context, certificates *pki.Source, own cluster.Standing) error {
	// The settings lack the members that joined later. A drill whose settings and address are
	// unrelated to those members does not query them.
	nodes := c.Members
	if len(nodes) > 1 || slices.ContainsFunc(own.Former, c.isOwnPeerAddress) {
		nodes = slices.Concat(nodes, own.Former)
	}
	if len(own.Ancestors) == 0 || len(own.Members) > 1 || !slices.ContainsFunc(nodes, c.isOwnPeerAddress) ||
		!netaddr.IsLocal(ctx, netaddr.Host(c.PeerAdvertise)) {
		return nil
	}
	for _, s := range c.surveyOtherNodesClusterState(ctx, certificates, nodes) {
		if s.ClusterID != own.ClusterID && !slices.Contains(own.Ancestors, s.ClusterID) &&
			haveCommonID(s.Ancestors, own.Ancestors) {
			return &ConfigError{
				fmt.Sprintf("%s runs as cluster %s, "+
					"which was restored or recovered from the same cluster as this node: both would run the same keys",
					s.NodeID, s.ClusterID),
				fmt.Sprintf("keep one of them: stop %s permanently, or empty %s and let this node join with: "+
					"onced node add %s=HOST", s.NodeID, c.DataDir, c.NodeID),
			}
		}
	}
	return nil
}

func haveCommonID(a, b []string) bool {
	return slices.ContainsFunc(a, func(id string) bool { return slices.Contains(b, id) })
}

func (c *Config) isOwnPeerAddress(m cluster.Member) bool { return m.Address == c.PeerAdvertise }

// surveyOtherNodesClusterState returns what the nodes at other addresses report about their cluster and data.
func (c *Config) surveyOtherNodesClusterState(
	ctx context.Context, certificates *pki.Source, nodes []cluster.Member,
) []cluster.Standing {
	return cluster.Survey(ctx, c.NodeID, certificates, slices.DeleteFunc(slices.Clone(nodes), c.isOwnPeerAddress))
}

// findDataInOverriddenDirs returns a data directory that has data of this node and that a flag or
// the environment overrides, or "". The error says that one of those directories cannot be read.
func (c *Config) findDataInOverriddenDirs(ctx context.Context) (found string, unknown error) {
	var guard fsguard.Guard
	own := c.DataDir
	for _, values := range c.Overridden {
		dir := values["data-dir"]
		if dir == "" || dir == own {
			continue
		}
		s, err := fsguard.Get(ctx, &guard, dir, func(dir string) (cluster.Standing, error) {
			if sameDir(dir, own) {
				return cluster.Standing{}, nil
			}
			return cluster.StandingOf(dir)
		})
		if s.Started && s.NodeID == c.NodeID {
			return dir, nil
		}
		if fsguard.IsInconclusive(err) {
			unknown = fmt.Errorf("the settings also name the data directory %s, which cannot be read: %w", dir, err)
		}
	}
	return "", unknown
}

func sameDir(a, b string) bool {
	x, _ := os.Stat(a)
	y, _ := os.Stat(b)
	return os.SameFile(x, y)
}

// listScheduledBackups returns the backups in each directory that the settings name, newest first.
// The error says that one of the directories cannot be read.
func (c *Config) listScheduledBackups(ctx context.Context) (found []backup.ScheduledBackup, unknown error) {
	dirs := []string{c.backups.Dir}
	for _, values := range c.Overridden {
		dirs = append(dirs, values["backup-dir"])
	}
	var guard fsguard.Guard
	for _, dir := range dirs {
		more, err := fsguard.Get(ctx, &guard, dir, backup.List)
		found = append(found, more...)
		if fsguard.IsInconclusive(err) {
			unknown = fmt.Errorf("the backup directory cannot be read: %w", err)
		}
	}
	slices.SortStableFunc(found, func(a, b backup.ScheduledBackup) int { return b.At.Compare(a.At) })
	return found, unknown
}
