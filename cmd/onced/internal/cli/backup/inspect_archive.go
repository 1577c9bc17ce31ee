package backup

import (
	"context"
	"fmt"
	"net/url"
	"path"
	"strings"
	"time"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/archive/restore"
	"github.com/onced/onced/internal/backup"
	"github.com/onced/onced/internal/cmdline"
	"github.com/onced/onced/internal/history"
)

// archivedClusterSummary is what inspect says about one cluster of an archive.
type archivedClusterSummary struct {
	ClusterID     string                    `json:"clusterId"`
	Index         uint64                    `json:"index"` // up to which a restore reaches; 0: there is no whole base
	Time          string                    `json:"time,omitzero"`
	EarliestIndex uint64                    `json:"earliestIndex"`
	EarliestTime  string                    `json:"earliestTime,omitzero"`
	LastIndex     uint64                    `json:"lastIndex"` // higher than Index if a gap comes before it
	Bytes         int64                     `json:"bytes"`
	Gaps          [][2]uint64               `json:"gaps,omitempty"` // the first and the last index of each
	Faults        []string                  `json:"faults,omitempty"`
	Instances     []archivedInstanceSummary `json:"instances"`
	Remove        string                    `json:"remove,omitzero"` // the command, if no node writes here any more
	// ImportFirst comes with Remove: no other cluster has all that this one has decided.
	ImportFirst bool `json:"importFirst,omitzero"`

	Parent    string `json:"parent,omitzero"`
	ForkIndex uint64 `json:"forkIndex,omitzero"` // the last entry of the parent that it has
	ForkTime  string `json:"forkTime,omitzero"`
	origin    string // the same in words

	ListedAfter uint64 `json:"listedAfter,omitzero"` // gaps, counts and sizes leave out segments before this index
}

type archivedInstanceSummary struct {
	Instance string `json:"instance"`
	NodeID   string `json:"nodeId,omitzero"`
	Bases    int    `json:"bases"`
	Segments int    `json:"segments"`
	Bytes    int64  `json:"bytes"`
	Index    uint64 `json:"index"`
	Time     string `json:"time,omitzero"`
	Remove   string `json:"remove,omitzero"`
	Needed   bool   `json:"needed,omitzero"` // it was left, but a restore needs it
}

func inspectArchive(ctx context.Context, a *cli.App, arg string, out cli.OutputFormat) error {
	from, clusters, err := openAndScanArchive(ctx, arg, restore.ScanNewest)
	if err != nil {
		return err
	}
	overviews, err := restore.Inspect(ctx, clusters)
	if err != nil {
		return archiveReadError(err)
	}
	family, err := restore.Family(ctx, from, clusters)
	if err != nil {
		return archiveReadError(err)
	}

	var all []archivedClusterSummary
	for i, o := range overviews {
		o.Inactive = o.Inactive && time.Since(clusters[i].Written) >= history.InactiveAfter
		c := archivedClusterFromOverview(from.String(), o)
		c.addAncestry(family)
		all = append(all, c)
	}

	if out.JSON {
		return a.PrintJSON(map[string]any{"clusters": all})
	}
	for i, c := range all {
		if i > 0 {
			fmt.Fprintln(a.Stdout)
		}
		if err := printArchivedCluster(a, c); err != nil {
			return err
		}
	}
	return nil
}

func archivedClusterFromOverview(archiveURL string, o restore.Overview) archivedClusterSummary {
	c := archivedClusterSummary{
		ClusterID: o.ClusterID, Index: o.Reach.Index, Time: formatRestorePointTime(o.Reach),
		EarliestIndex: o.Earliest.Index, EarliestTime: formatRestorePointTime(o.Earliest), LastIndex: o.End.Index, Bytes: o.Bytes,
		Gaps: gapsAsIndexPairs(o.Gaps), ListedAfter: o.ListedAfter,
	}
	for _, fault := range o.Faults {
		c.Faults = append(c.Faults, fault.Error())
	}
	if o.Inactive {
		c.Remove = archiveRemovalCommandLine(archiveURL, o.ClusterID)
	}
	for _, in := range o.Instances {
		row := archivedInstanceSummary{
			Instance: in.ID, NodeID: in.NodeID, Bases: in.Bases, Segments: in.Segments, Bytes: in.Bytes,
			Index: in.End.Index, Time: formatRestorePointTime(in.End), Needed: in.Needed,
		}
		if in.Inactive && !in.Needed && !o.Inactive {
			row.Remove = archiveRemovalCommandLine(archiveURL, o.ClusterID+"/"+in.ID)
		}
		c.Instances = append(c.Instances, row)
	}
	return c
}

func (c *archivedClusterSummary) addAncestry(family history.Clusters) {
	self := family.Get(c.ClusterID)
	c.ImportFirst = c.Remove != "" && !family.IsContainedInChild(self)
	if len(self.Ancestors) > 0 {
		c.Parent, c.origin = self.Ancestors[0], restore.DescribeOrigin(self)
		c.ForkIndex = self.Fork.Index
		c.ForkTime = formatRestorePointTime(restore.Point{Index: self.Fork.Index, Time: self.Fork.Time})
	}
}

func gapsAsIndexPairs(gaps []restore.Gap) (pairs [][2]uint64) {
	for _, gap := range gaps {
		pairs = append(pairs, [2]uint64{gap.First, gap.Last})
	}
	return pairs
}

func printArchiveGaps(a *cli.App, gaps [][2]uint64) {
	for _, gap := range gaps {
		fmt.Fprintf(a.Stdout,
			"No segment has the entries %d to %d. A restore can end before them, or begin at a later base.\n",
			gap[0], gap[1])
	}
}

func formatRestorePointTime(p restore.Point) string {
	if p.Index == 0 {
		return ""
	}
	return idem.Timestamp(p.Time.Std())
}

func printArchivedCluster(a *cli.App, c archivedClusterSummary) error {
	if c.Index == 0 {
		fmt.Fprintf(a.Stdout, "cluster %s: it has no whole base, and cannot be restored; %s\n",
			c.ClusterID, backup.SizeText(c.Bytes))
	} else {
		fmt.Fprintf(a.Stdout, "cluster %s: a restore reaches index %d, log time %s; %s\n",
			c.ClusterID, c.Index, c.Time, backup.SizeText(c.Bytes))
		fmt.Fprintf(a.Stdout, "The earliest --until is index %d, log time %s.\n", c.EarliestIndex, c.EarliestTime)
	}
	if c.origin != "" {
		fmt.Fprintf(a.Stdout, "It was %s.\n", c.origin)
	}

	printArchiveGaps(a, c.Gaps)
	if c.ListedAfter > 0 {
		fmt.Fprintf(a.Stdout, "Gaps, counts and sizes leave out the many segments before index %d. "+
			"onced backup verify checks those too.\n", c.ListedAfter)
	}
	if c.Index > 0 && c.Index < c.LastIndex {
		fmt.Fprintf(a.Stdout,
			"The archive goes on to index %d, but a restore never passes a gap: it needs --until %d.\n",
			c.LastIndex, c.Index)
	}
	for _, fault := range c.Faults {
		fmt.Fprintln(a.Stdout, fault)
	}

	lines := []string{"\nNODE\tINSTANCE\tBASES\tSEGMENTS\tSIZE\tLAST INDEX\tLAST LOG TIME"}
	for _, in := range c.Instances {
		lines = append(lines, fmt.Sprintf("%s\t%s\t%d\t%d\t%s\t%d\t%s",
			cli.OrDash(in.NodeID), in.Instance, in.Bases, in.Segments, backup.SizeText(in.Bytes), in.Index, cli.OrDash(in.Time)))
	}
	if err := cli.PrintTable(a.Stdout, lines...); err != nil {
		return err
	}

	for _, in := range c.Instances {
		switch {
		case in.Remove != "":
			fmt.Fprintf(a.Stdout, "\nInstance %s is no longer written. "+
				"If its node was replaced or removed, nothing removes it. To do that:\n  %s\n",
				in.Instance, in.Remove)
		case in.Needed:
			fmt.Fprintf(a.Stdout, "\nInstance %s is no longer written, but keep it: a restore needs it.\n", in.Instance)
		}
	}

	if c.Remove == "" {
		return nil
	}
	fmt.Fprintln(a.Stdout, "\nThis cluster has written nothing for two hours, "+
		"and the archive has a newer one, which may be a drill's. An idle cluster writes nothing either.")
	if c.ImportFirst {
		fmt.Fprintln(a.Stdout, "It may have decisions that the others lack. Unless it was a drill, import first what ran there.")
	}
	fmt.Fprintf(a.Stdout, "If it no longer runs, nothing removes it. When you need no restore of it any more:\n  %s\n", c.Remove)
	return nil
}

// archiveRemovalCommandLine returns the shell command that removes a folder of an archive.
func archiveRemovalCommandLine(archiveURL, folder string) string {
	u, err := url.Parse(archiveURL)
	if err != nil || u.Scheme != "s3" {
		return "rm -r " + cmdline.Quote(path.Join(strings.TrimPrefix(archiveURL, "file://"), folder))
	}
	command := "aws s3 rm --recursive " + cmdline.Quote("s3://"+path.Join(u.Host, u.Path, folder)+"/")
	if endpoint := u.Query().Get("endpoint"); endpoint != "" {
		command += " --endpoint-url " + cmdline.Quote(endpoint)
	}
	if region := u.Query().Get("region"); region != "" {
		command += " --region " + cmdline.Quote(region)
	}
	return command
}
