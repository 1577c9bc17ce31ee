package e2e

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/go-json-experiment/json"

	"github.com/onced/onced/internal/lab/nodetest"
)

// chargeCounter charges orders at clusters that share one archive, and counts the charges.
type chargeCounter struct {
	*testing.T
	archive string
	charges map[string]int
}

func (c *chargeCounter) newArchivingNode() *singleNode {
	n := newSingleNode(c.T)
	n.flags = append(n.flags, "--archive", c.archive)
	return n
}

func (c *chargeCounter) charge(n *singleNode, key string) {
	c.Helper()
	a := n.reserve(key)
	if a.status != 201 {
		return
	}
	if c.charges[key]++; c.charges[key] > 1 {
		c.Errorf("%s was charged twice", key)
	}
	var claim struct {
		Token string `json:"token"`
	}
	_ = json.Unmarshal(a.raw, &claim)
	n.mustStatus(200, n.do(0, "POST", "/v1/namespaces/default/commit", fmt.Sprintf(`{"key":%q,"token":%q}`, key, claim.Token)))
}

func (c *chargeCounter) awaitArchived(n *singleNode) {
	c.Helper()
	nodetest.Eventually(c, "the archive has all decisions", func() bool {
		return strings.Contains(string(n.get(0, "/metrics").raw), "\nonced_archive_lag_seconds 0\n")
	})
}

type restoreOutput struct {
	ClusterID       string `json:"clusterId"`
	FormerClusterID string `json:"formerClusterId"`
	Time            string `json:"time"`
	UnknownAfter    string `json:"unknownAfter"`
}

func (c *chargeCounter) restore(n *singleNode, more ...string) (said restoreOutput) {
	c.Helper()
	p := nodetest.Start(c, append(append([]string{"backup", "restore", c.archive, "-o", "json"}, n.flags...), more...)...)
	if p.WaitForExit() != 0 || json.Unmarshal([]byte(p.Stdout.String()), &said) != nil {
		c.Fatalf("backup restore %v from the archive failed or printed no JSON: %s", more, p.Stderr.String())
	}
	return said
}

// A short form of TestRandomHistoriesRefuseOldDataAndReplacedClusters: a drill, an unmounted share, a lost site that returns, and a
// drill during an outage.
func TestDrillsAndRestoresOfOneArchiveChargeNothingTwice(t *testing.T) {
	t.Parallel()
	c := &chargeCounter{t, t.TempDir(), map[string]int{}}
	production, staging, far := c.newArchivingNode(), c.newArchivingNode(), c.newArchivingNode()
	production.startAndAwaitReady()
	c.charge(production, "order-0001")
	c.awaitArchived(production)

	// A drill writes to the archive. Production warns, and starts again.
	drill := c.restore(staging)
	staging.startAndAwaitReady()
	c.awaitArchived(staging)
	c.charge(production, "order-0002")
	for _, n := range []*singleNode{production, staging} {
		nodetest.Eventually(t, "production and the drill warn of a second history", func() bool {
			return strings.Contains(string(n.get(0, "/metrics").raw), `kind="second_history"`)
		})
	}
	staging.proc.Kill()
	c.awaitArchived(production)
	awaitWitness(t, production.backups, production.get(0, "/metrics").raw)
	production.proc.Kill()

	mustRename(t, production.backups, production.backups+".away")
	production.start()
	production.proc.WaitForLine("the witness cannot be read")
	production.mustStatus(503, production.reserve("order-0003"))
	mustRename(t, production.backups+".away", production.backups)
	production.proc.WaitForLine("ready, leader")
	c.awaitArchived(production)
	production.proc.Kill()

	// The site is lost. Whoever restores the drill is told to import from the fork.
	if wrong := c.restore(c.newArchivingNode(), "--cluster-id", drill.ClusterID); wrong.UnknownAfter != drill.Time {
		t.Errorf("restoring the drill: got %+v, want UnknownAfter %s, when the drill was made", wrong, drill.Time)
	}
	successor := c.restore(far, "--cluster-id", drill.FormerClusterID, "--copy", drill.ClusterID)
	if successor.UnknownAfter != successor.Time {
		t.Errorf("restoring with the drill named as a copy: got %+v, want UnknownAfter equal to Time", successor)
	}
	far.startAndAwaitReady()
	far.wantCLISuccess([]string{"ns", "open", "default", "--reason", "nothing ran"})
	for _, key := range []string{"order-0001", "order-0002", "order-0003"} {
		c.charge(far, key)
	}
	c.awaitArchived(far)

	production.start()
	if code := production.proc.WaitForExit(); code != 78 || !strings.Contains(production.proc.Stderr.String(), "--ignore-successor "+successor.ClusterID+"\n") {
		t.Errorf("starting the former site: exit %d, want 78 and --ignore-successor with the successor's id: %s",
			code, production.proc.Stderr.String())
	}

	// A drill while the cluster is down looks like its successor. The printed flag is needed once.
	far.proc.Kill()
	if err := os.RemoveAll(staging.data); err != nil {
		t.Fatal(err)
	}
	c.restore(staging, "--cluster-id", successor.ClusterID)
	staging.startAndAwaitReady()
	c.awaitArchived(staging)
	staging.proc.Kill()
	far.start()
	far.proc.WaitForExit()
	far.startAndAwaitReady(strings.Fields(regexp.MustCompile(`--ignore-successor \w+`).FindString(far.proc.Stderr.String()))...)
	far.proc.Kill()
	far.startAndAwaitReady()
	for _, key := range []string{"order-0003", "order-0004"} {
		c.charge(far, key)
	}
	if len(c.charges) != 4 {
		t.Errorf("charges = %v, want four orders", c.charges)
	}
}

// Version 0.4.0 writes the witness and the archive without the notes of a later one. It has also
// restored a copy, whose fork nobody knows.
func TestAWitnessAndAnArchiveSurviveARollback(t *testing.T) {
	t.Parallel()
	older, newer := nodetest.ReleasedOnced(t, "cb519185"), nodetest.BuildOnced(t)
	c := &chargeCounter{t, t.TempDir(), map[string]int{}}
	production, staging := c.newArchivingNode(), c.newArchivingNode()
	serve := func(n *singleNode, program, key string) {
		n.proc = nodetest.StartProgram(t, program, append([]string{"server"}, n.flags...)...)
		n.proc.WaitForLine("ready, leader")
		c.charge(n, key)
		c.awaitArchived(n)
		awaitWitness(t, n.backups, n.get(0, "/metrics").raw)
		n.proc.Kill()
	}
	serve(production, older, "order-0001")
	if p := nodetest.StartProgram(t, older, append([]string{"backup", "restore", c.archive}, staging.flags...)...); p.WaitForExit() != 0 {
		t.Fatalf("the older release failed to restore the archive: %s", p.Stderr.String())
	}
	serve(staging, newer, "order-0001")
	staging.wantCLISuccess([]string{"backup", "inspect", c.archive}, "at an unknown point")
	serve(production, newer, "order-0002")
	serve(production, older, "order-0003")
	serve(production, newer, "order-0003")
	if len(c.charges) != 3 {
		t.Errorf("charges = %v, want three orders", c.charges)
	}
}
