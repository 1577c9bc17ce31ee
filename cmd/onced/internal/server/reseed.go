package server

import (
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/archive/restore"
	"github.com/onced/onced/internal/cmdline"
	"github.com/onced/onced/internal/history"
	"github.com/onced/onced/internal/netaddr"
)

// Look is the cluster.Approver of restore and recover. It looks at the clock, at nodes
// that still run, and at newer data. Its refusals are *ConfigError.
type Look struct {
	Context context.Context
	Config  Config
	Clock   time.Time // of this machine
	Warn    func(string)

	FarAhead      bool // log time may begin more than a day ahead of the clock
	IgnoreRunning bool // nodes that run cause a warning, and no refusal

	// FromArchive is the URL of the archive that the data comes from, if any. It may be an old copy
	// of the node's archive, or the one that the node had before.
	FromArchive string
	Family      history.Clusters // of that archive
	Copies      []string         // clusters whose decisions were not real

	Outline cluster.Outline // the last one that Approve saw
}

// Approve implements cluster.Approver.
func (l *Look) Approve(o cluster.Outline) error {
	l.Outline = o
	clockIsBehind := l.Clock.Add(cluster.ClockSlack).Before(o.Time)
	if ahead := o.Continues.Sub(l.Clock); ahead > 24*time.Hour && !clockIsBehind && !l.FarAhead {
		return &ConfigError{
			fmt.Sprintf("--not-before %s is %.1f days ahead of this machine's clock, and log time never goes back. Records whose retention ends by then, and whose keys could run again: %d",
				o.Continues.Format(time.RFC3339), ahead.Hours()/24, o.Ended),
			"correct the time; if the former cluster really got that far, add --far-ahead",
		}
	}
	if err := l.askNodes(o); err != nil {
		return err
	}
	l.warnOfFiles(o)
	return l.Context.Err() // nodes were not asked if it has ended
}

// WarnOfNewerBackup warns if a scheduled backup is newer than data of this cluster, index
// and log time.
func (l *Look) WarnOfNewerBackup(clusterID string, index uint64, at time.Time) {
	found, err := l.Config.scheduledBackups(l.Context)
	if err != nil {
		l.Warn("there may be a newer backup: " + err.Error())
	}
	for _, b := range found {
		if b.ClusterID == clusterID && b.Index > index || b.ClusterID != clusterID && b.At.After(at) {
			l.Warn(fmt.Sprintf("there is a newer backup, of %s: %s", idem.Timestamp(b.At), b.Path))
			return
		}
	}
}

// archiveLookLimit keeps a large archive from delaying a restore that does not use it.
const archiveLookLimit = 15 * time.Second

// WarnOfNewerArchive warns if the node's archive goes further than the data.
func (l *Look) WarnOfNewerArchive(o cluster.Outline) {
	if l.Config.archive == nil || l.Config.archive.Target.String() == l.FromArchive {
		return
	}
	ctx, cancel := context.WithTimeout(l.Context, archiveLookLimit)
	defer cancel()
	place := l.Config.archive.Target
	see := "; see: onced backup inspect " + cmdline.Quote(place.String())
	clusters, err := restore.ScanNewest(ctx, place)
	if err != nil {
		l.Warn("the archive may be newer than this data: " + err.Error() + see)
	}
	for _, c := range clusters {
		if c.ID == o.ClusterID && c.End.Index > o.Index || c.ID != o.ClusterID && c.End.Time.Std().After(o.Time) {
			l.Warn(fmt.Sprintf("the archive is newer than this data: it has cluster %s up to %v%s", c.ID, c.End, see))
			return
		}
	}
}

func (l *Look) warnOfFiles(o cluster.Outline) {
	c := &l.Config
	l.WarnOfNewerBackup(o.ClusterID, o.Index, o.Time)
	l.WarnOfNewerArchive(o)
	if dir, _ := c.dataElsewhere(l.Context); dir != "" {
		l.Warn(fmt.Sprintf("%s has data of %s, which may be newer; see: onced recover --data-dir %s", dir, c.NodeID, cmdline.Quote(dir)))
	}
	if info, err := os.Stat(c.DataDir); err == nil {
		if owner, ok := info.Sys().(*syscall.Stat_t); ok && os.Geteuid() == 0 && owner.Uid != 0 {
			l.Warn(fmt.Sprintf("the new files belong to root; before the node starts: chown -R %d:%d %s", owner.Uid, owner.Gid, cmdline.Quote(c.DataDir)))
		}
	}
}

// askNodes refuses to make a cluster in the place of one that still runs. Elsewhere it
// only warns, so that a restore can be practised.
func (l *Look) askNodes(o cluster.Outline) error {
	c := l.Config
	c.NodeID, c.PeerAdvertise = o.Self.ID, o.Self.Address
	if len(c.Members) == 0 && !slices.ContainsFunc(o.Members, c.isAt) {
		return nil // nothing ties this node to the addresses in the backup
	}
	certificates, err := c.Certificates(nil)
	if err != nil {
		l.Warn(err.Error())
	}
	nodes := slices.Concat(c.Members, o.Members)
	running := c.survey(l.Context, certificates, nodes)
	var later []cluster.Member // joined since the backup
	for _, s := range running {
		for _, m := range s.Members {
			if s.ClusterID == o.ClusterID && !slices.Contains(nodes, m) {
				nodes, later = append(nodes, m), append(later, m)
			}
		}
	}
	running = append(running, c.survey(l.Context, certificates, later)...)
	why := l.judge(o, running)
	switch {
	case why == nil:
	case l.IgnoreRunning || !slices.ContainsFunc(nodes, func(m cluster.Member) bool { return c.takesPlaceOf(l.Context, m) }):
		l.Warn(why.Message + ". Keep callers and those nodes away from this one")
	default:
		why.Hint += "\n  to replace that cluster, stop all its nodes first; to go on although they run, add --ignore-running"
		return why
	}
	return nil
}

// judge returns why the running nodes speak against a new cluster, or nil.
func (l *Look) judge(o cluster.Outline, running []cluster.Standing) *ConfigError {
	lineage := append([]string{o.ClusterID}, o.Ancestors...)
	members := o.Members
	var former []string
	for _, s := range running {
		switch {
		case s.Refused != "":
			l.Warn(fmt.Sprintf("%s does not say in which cluster it is (%s): give this node's --config", s.NodeID, s.Refused))
			former = append(former, s.NodeID)
		case s.ClusterID == o.ClusterID:
			former, members = append(former, s.NodeID), s.Members
		case !slices.Contains(lineage, s.ClusterID) && shareOne(s.Ancestors, lineage):
			return &ConfigError{
				fmt.Sprintf("%s runs in cluster %s, which has already replaced %s: a second one would run the same keys", s.NodeID, s.ClusterID, o.ClusterID),
				fmt.Sprintf("let this node join it, with empty data: onced node add %s=HOST", o.Self.ID),
			}
		case s.Started:
			l.Warn(fmt.Sprintf("%s runs in another cluster, %s, which may grant the same keys: stop it", s.NodeID, s.ClusterID))
		}
	}
	if len(former) == 0 {
		return nil
	}
	voters, left := 0, 0
	for _, m := range members {
		if !m.Learner {
			voters++
			if slices.Contains(former, m.ID) || o.FromDisk && m.ID == o.Self.ID {
				left++
			}
		}
	}
	found := fmt.Sprintf("cluster %s still runs on %s", o.ClusterID, strings.Join(slices.Compact(slices.Sorted(slices.Values(former))), ", "))
	switch {
	case left <= voters/2:
		l.Warn(found + ", without a majority. That data may be newer: stop the node, and inspect it with onced recover")
		return nil
	case o.FromDisk:
		return &ConfigError{found + ": with this node that is a majority, and nothing is lost", "start this node: onced server" + l.Config.Flags}
	}
	return &ConfigError{
		found + ": that is a majority, with all data. A restored node in a member's place stops them permanently",
		fmt.Sprintf("replace only this node: onced node remove %s, then onced node add %[1]s=HOST", o.Self.ID),
	}
}

// takesPlaceOf reports whether connections to m would reach this node.
func (c *Config) takesPlaceOf(ctx context.Context, m cluster.Member) bool {
	host, port, _ := net.SplitHostPort(m.Address)
	listenHost, listenPort, _ := net.SplitHostPort(c.peerAddr)
	listens := port == listenPort && (host == listenHost || netaddr.IsUnspecified(listenHost))
	// The default port tells nothing: the start may be given another.
	otherPort := listenPort != "" && listenPort != port && listenPort != strconv.Itoa(netaddr.DefaultPort+1)
	return (listens || c.isAt(m) && !otherPort) && netaddr.IsLocal(ctx, host)
}
