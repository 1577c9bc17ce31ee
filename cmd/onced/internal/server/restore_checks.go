package server

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/cluster/reseed"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/archive/restore"
	"github.com/onced/onced/internal/cmdline"
	"github.com/onced/onced/internal/history"
	"github.com/onced/onced/internal/netaddr"
)

// RestoreChecker is the reseed.Approver of onced backup restore and onced recover. It checks the clock,
// whether nodes of the old cluster still run, and whether newer data exists. Its refusals are
// *ConfigError.
type RestoreChecker struct {
	Context  context.Context
	Config   Config
	Clock    time.Time // of this machine
	Warn     func(string)
	Progress func(step restore.Step, done, total int64) // may be nil

	FarAhead           bool // log time may begin more than a day ahead of the clock
	IgnoreRunning      bool // nodes that run cause a warning, and no refusal
	IgnoreNewerArchive bool // a backup may be older than the node's archive

	// FromArchive is the URL of the archive that the data comes from, if any. It may be an old copy
	// of the node's archive, or the one that the node had before.
	FromArchive    string
	SourceClusters []*restore.Cluster // of that archive
	Family         history.Clusters   // of that archive
	Copies         []string           // clusters whose decisions were not real

	Outline reseed.Outline // the last one that Approve saw
	// Later is what the archive has after the data, or nil. It lacks nothing up to LaterKnownUpTo.
	Later          *fsm.LaterChanges
	LaterKnownUpTo restore.Point

	ownClusters []*restore.Cluster // of the node's archive, unless that is FromArchive
	growing     []string           // the clusters that refuseIfArchiveGrows has warned of
}

// Approve implements reseed.Approver.
func (r *RestoreChecker) Approve(o reseed.Outline) error {
	r.Outline = o
	clockIsBehind := r.Clock.Add(history.ClockSlack).Before(o.Time)
	if ahead := o.Continues.Sub(r.Clock); ahead > 24*time.Hour && !clockIsBehind && !r.FarAhead {
		return &ConfigError{
			fmt.Sprintf("--not-before %s is %.1f days ahead of this machine's clock, and log time never goes back. "+
				"Records whose retention ends by then, and whose keys could run again: %d",
				o.Continues.Format(time.RFC3339), ahead.Hours()/24, o.Ended),
			"correct the time; if the former cluster really got that far, add --far-ahead",
		}
	}
	if err := r.refuseIfClusterStillRuns(o); err != nil {
		return err
	}
	if err := r.checkArchives(o); err != nil {
		return err
	}
	r.warnOfNewerData(o)
	return r.Context.Err() // nodes were not asked if it has ended
}

// WarnOfNewerBackup warns if a scheduled backup is newer than data of this cluster, index
// and log time.
func (r *RestoreChecker) WarnOfNewerBackup(clusterID string, index uint64, at time.Time) {
	found, err := r.Config.listScheduledBackups(r.Context)
	if err != nil {
		r.Warn("there may be a newer backup: " + err.Error())
	}
	for _, b := range found {
		if b.ClusterID == clusterID && b.Index > index || b.ClusterID != clusterID && b.At.After(at) {
			r.Warn(fmt.Sprintf("there is a newer backup, of %s: %s", idem.Timestamp(b.At), b.Path))
			return
		}
	}
}

func (r *RestoreChecker) warnOfNewerData(o reseed.Outline) {
	c := &r.Config
	r.WarnOfNewerBackup(o.ClusterID, o.Index, o.Time)
	if dir, _ := c.findDataInOverriddenDirs(r.Context); dir != "" {
		r.Warn(fmt.Sprintf("%s has data of %s, which may be newer; see: onced recover --data-dir %s",
			dir, c.NodeID, cmdline.Quote(dir)))
	}
}

// refuseIfClusterStillRuns refuses to make a cluster at the addresses of one that still runs. At
// other addresses it only warns, so that a restore can be practised.
func (r *RestoreChecker) refuseIfClusterStillRuns(o reseed.Outline) error {
	c := r.Config
	c.NodeID, c.PeerAdvertise = o.Self.ID, o.Self.Address
	if len(c.Members) == 0 && !slices.ContainsFunc(o.Members, c.isOwnPeerAddress) {
		return nil // nothing ties this node to the addresses in the backup
	}

	certificates, err := c.Certificates(nil)
	if err != nil {
		r.Warn(err.Error())
	}
	nodes := slices.Concat(c.Members, o.Members)
	running := c.surveyOtherNodesClusterState(r.Context, certificates, nodes)
	var later []cluster.Member // joined since the backup
	for _, s := range running {
		for _, m := range s.Members {
			if s.ClusterID == o.ClusterID && !slices.Contains(nodes, m) {
				nodes, later = append(nodes, m), append(later, m)
			}
		}
	}
	running = append(running, c.surveyOtherNodesClusterState(r.Context, certificates, later)...)

	why := r.refusalForRunningNodes(o, running)
	switch {
	case why == nil:
	case r.IgnoreRunning ||
		!slices.ContainsFunc(nodes, func(m cluster.Member) bool { return c.occupiesPeerAddressOf(r.Context, m) }):
		r.Warn(why.Message + ". Keep callers and those nodes away from this one")
	default:
		why.Hint += "\n  to replace that cluster, stop all its nodes first; to go on although they run, add --ignore-running"
		return why
	}
	return nil
}

// refusalForRunningNodes returns an error if the running nodes are a majority of the old cluster,
// or have already replaced it. It warns of other running nodes.
func (r *RestoreChecker) refusalForRunningNodes(o reseed.Outline, running []cluster.Standing) *ConfigError {
	lineage := append([]string{o.ClusterID}, o.Ancestors...)
	members := o.Members
	var former []string
	for _, s := range running {
		switch {
		case s.Refused != "":
			r.Warn(fmt.Sprintf("%s does not say in which cluster it is (%s): give this node's --config", s.NodeID, s.Refused))
			former = append(former, s.NodeID)
		case s.ClusterID == o.ClusterID:
			former, members = append(former, s.NodeID), s.Members
		case !slices.Contains(lineage, s.ClusterID) && haveCommonID(s.Ancestors, lineage):
			return &ConfigError{
				fmt.Sprintf("%s runs in cluster %s, which has already replaced %s: "+
					"a second one would run the same keys", s.NodeID, s.ClusterID, o.ClusterID),
				fmt.Sprintf("let this node join it, with empty data: onced node add %s=HOST", o.Self.ID),
			}
		case s.Started:
			r.Warn(fmt.Sprintf("%s runs in another cluster, %s, which may grant the same keys: stop it", s.NodeID, s.ClusterID))
		}
	}
	if len(former) == 0 {
		return nil
	}

	voters, runningVoters := 0, 0
	for _, m := range members {
		if !m.Learner {
			voters++
			if slices.Contains(former, m.ID) || o.FromDisk && m.ID == o.Self.ID {
				runningVoters++
			}
		}
	}

	found := fmt.Sprintf("cluster %s still runs on %s",
		o.ClusterID, strings.Join(slices.Compact(slices.Sorted(slices.Values(former))), ", "))
	switch {
	case runningVoters <= voters/2:
		r.Warn(found + ", without a majority. That data may be newer: stop the node, and inspect it with onced recover")
		return nil
	case o.FromDisk:
		return &ConfigError{
			found + ": with this node that is a majority, and nothing is lost",
			"start this node: onced server" + r.Config.Flags,
		}
	}
	return &ConfigError{
		found + ": that is a majority, with all data. A restored node in a member's place stops them permanently",
		fmt.Sprintf("replace only this node: onced node remove %s, then onced node add %[1]s=HOST", o.Self.ID),
	}
}

// occupiesPeerAddressOf reports whether connections to m would reach this node.
func (c *Config) occupiesPeerAddressOf(ctx context.Context, m cluster.Member) bool {
	host, port, _ := net.SplitHostPort(m.Address)
	listenHost, listenPort, _ := net.SplitHostPort(c.peerAddr)
	listens := port == listenPort && (host == listenHost || netaddr.IsUnspecified(listenHost))
	// The default port proves nothing: the node may be started with another.
	otherPort := listenPort != "" && listenPort != port && listenPort != strconv.Itoa(netaddr.DefaultPort+1)
	return (listens || c.isOwnPeerAddress(m) && !otherPort) && netaddr.IsLocal(ctx, host)
}
