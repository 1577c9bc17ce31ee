package server

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"slices"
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
		brief, cancel := context.WithTimeout(ctx, time.Second) // it is only for a warning
		defer cancel()
		if dir, _ := c.dataElsewhere(brief); dir != "" {
			log.Warn("the settings name a second directory with data of this node, which is not used", "used", c.DataDir, "unused", dir)
		}
		if err := c.checkOriginal(ctx, certificates, own); err != nil {
			return err
		}
		return c.checkTwins(ctx, certificates, own)
	case c.newCluster || c.joinToken != "":
		return nil
	}
	dir, unknown := c.dataElsewhere(ctx)
	if dir != "" {
		return &ConfigError{
			fmt.Sprintf("%s has no data in %s, but in %s, which its settings name too (a flag or ONCED_DATA_DIR overrides that): an empty start would run every key again", c.NodeID, c.DataDir, dir),
			fmt.Sprintf("move what is in %s to %s, or start with --data-dir %s\n  %s", dir, c.DataDir, cmdline.Quote(dir), startAnyway),
		}
	}
	refusal := c.refuseToFound(ctx, unknown)
	if refusal == nil || slices.ContainsFunc(c.survey(ctx, certificates, c.Members), func(s cluster.Standing) bool { return s.Started }) {
		return nil // beside a member that has started it founds nothing
	}
	return refusal
}

const startAnyway = "to start a cluster that knows no key, give --new-cluster once"

// trace is what an earlier cluster has left in a place. It is zero if the place has nothing.
type trace struct {
	found   string // follows "but", as in "there are backups of cluster c0ffee"
	restore string // the argument for onced backup restore
}

// refuseToFound returns an error if a place that outlives the data has the trace of a cluster,
// or cannot tell. unknown is the error of a place that was asked before.
func (c *Config) refuseToFound(ctx context.Context, unknown error) error {
	for _, look := range []func(context.Context) (trace, error){c.traceInArchive, c.traceInBackups} {
		t, err := look(ctx)
		if t.found != "" {
			return &ConfigError{
				fmt.Sprintf("%s has no data in %s, but %s: an empty start would run every key again", c.NodeID, c.DataDir, t.found),
				fmt.Sprintf("if other nodes have their data, start them, then: onced node remove %s, and add it again; without a majority: onced recover\n  if all data is lost, on ONE node: onced backup restore %s%s\n  %s", c.NodeID, cmdline.Quote(t.restore), c.Flags, startAnyway),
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
		"repair that, and start the node again: after a loss of its data, an empty start would run every key again\n  " + startAnyway,
	}
}

// traceInArchive asks each archive that the settings name. Every error means that it cannot tell.
func (c *Config) traceInArchive(ctx context.Context) (_ trace, unknown error) {
	for _, place := range c.archives() {
		id, err := restore.AnyCluster(ctx, place)
		if id != "" {
			return trace{"there is an archive of cluster " + id, place.String()}, nil
		}
		if err != nil {
			unknown = fmt.Errorf("the archive cannot be read: %w", err)
		}
	}
	return trace{}, unknown
}

// archives returns the node's archive, and those of overridden settings.
func (c *Config) archives() (places []target.Target) {
	if c.archive != nil {
		places = append(places, c.archive.Target)
	}
	for _, values := range c.Overridden {
		place, err := target.Open(values["archive"])
		if err != nil { // no node can have written there
			continue
		}
		if !slices.ContainsFunc(places, func(known target.Target) bool { return known.String() == place.String() }) {
			places = append(places, place)
		}
	}
	return places
}

func (c *Config) traceInBackups(ctx context.Context) (trace, error) {
	found, err := c.scheduledBackups(ctx)
	if len(found) == 0 {
		return trace{}, err
	}
	return trace{"there are backups of cluster " + found[0].ClusterID, found[0].Path}, nil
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

// dataElsewhere returns an overridden data directory that has data of this node, or "". The
// error says that one of them cannot tell.
func (c *Config) dataElsewhere(ctx context.Context) (found string, unknown error) {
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
		if fsguard.Unknown(err) {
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

// scheduledBackups returns those in each directory that the settings name, newest first. The
// error says that one of the directories cannot tell.
func (c *Config) scheduledBackups(ctx context.Context) (found []backup.Scheduled, unknown error) {
	dirs := []string{c.backups.Dir}
	for _, values := range c.Overridden {
		dirs = append(dirs, values["backup-dir"])
	}
	var guard fsguard.Guard
	for _, dir := range dirs {
		more, err := fsguard.Get(ctx, &guard, dir, backup.List)
		found = append(found, more...)
		if fsguard.Unknown(err) {
			unknown = fmt.Errorf("the backup directory cannot be read: %w", err)
		}
	}
	slices.SortStableFunc(found, func(a, b backup.Scheduled) int { return b.At.Compare(a.At) })
	return found, unknown
}
