package e2e

import (
	"encoding/json/v2"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/localcluster"
)

// The nodes change their program one by one under load: from the newest release up, down, and up again.
// Then the upgrade is finished. No node halts, no request is refused, no commit is lost, and no policy changes.
func TestRollingUpgradeAndRollbackFailNoRequest(t *testing.T) {
	const zones, far = 10 * time.Millisecond, 150 * time.Millisecond
	for name, roundTrips := range map[string][3]time.Duration{"near": {}, "distant": {zones, zones, zones}, "far node": {0, 0, far}} {
		t.Run(name, func(t *testing.T) {
			if nodetest.ShortOrLong(true, false) { // most of an upgrade is waiting for drains
				t.Parallel()
			}
			checkRollingUpgradeAndRollback(t, nodetest.ReleasedOnced(t, "newest"), nodetest.BuildOnced(t), roundTrips)
		})
	}
}

func checkRollingUpgradeAndRollback(t *testing.T, older, newer string, roundTrips [3]time.Duration) {
	c := newDiskCluster(t, nodetest.StartDistantClusterOf(t, older, roundTrips, drainDelay))
	level := c.activeFeatureLevel()
	c.setPolicy("existing", `{}`)
	policies := c.policiesOfFirstNamespaces(0)
	load := startBalancedLoad(t, c.nodesAPI, nodetest.ShortOrLong(4, 8))
	for round, program := range []string{newer, older, newer} {
		for i, m := range c.cluster.Members {
			load.restartNodeAndAwaitCommits(c.cluster, m, program)
			c.moveLeadershipByRestarts(load, m, i == 0)
			if program == newer {
				c.wantRulesOfFeatureLevel(i, level, fmt.Sprint("round-", round))
			}
		}
	}

	rises := level < fsm.Level
	if rises {
		c.requireResponseStatus(200, c.do(0, "POST", "/v1/cluster/upgrade", `{"action":"finish","actor":"e2e"}`))
		for i := range 3 {
			c.wantRulesOfFeatureLevel(i, fsm.Level, "finished")
		}
		load.awaitCommits()
	}
	if slices.Min(roundTrips[:]) > 0 {
		nodetest.Eventually(t, "entries overlap", func() bool { return c.overlappingEntries() >= 20 })
	}

	acks := load.stopAndReturnCommits()
	if rises {
		c.wantDowngradeRefused(older, newer)
	}
	c.wantCommitsReplayed(t, acks)
	c.setPolicy("existing", `{}`) // as a deploy does that declares its namespaces
	for i := range 3 {
		if got := c.policiesOfFirstNamespaces(i); got != policies {
			t.Errorf("after the upgrade, n%d shows the policies\n%swant those of the release\n%s", i+1, got, policies)
		}
	}
}

func (c *diskCluster) overlappingEntries() (sum float64) {
	for i := range c.cluster.Members {
		sum += c.metric(i, "onced_overlapping_entries_total")
	}
	return sum
}

// moveLeadershipByRestarts restarts the leader unless that is the changed node. If mustLead, it goes on
// until that node leads.
func (c *diskCluster) moveLeadershipByRestarts(load *balancedLoad, changed *localcluster.Member, mustLead bool) {
	c.t.Helper()
	for move := range 30 {
		leader := c.cluster.Members[c.awaitLeader()]
		if leader == changed || move > 0 && !mustLead {
			load.awaitCommits()
			return
		}
		load.restartNodeAndAwaitCommits(c.cluster, leader, leader.Program[0])
	}
	c.t.Fatalf("%s never came to lead", changed.ID)
}

// wantRulesOfFeatureLevel checks that node i follows the rules of a feature level: the largest response limit
// needs level 9. It also creates a namespace with today's defaults, which a node of the release must apply alike.
func (c *diskCluster) wantRulesOfFeatureLevel(i int, level uint32, step string) {
	c.t.Helper()
	path := fmt.Sprintf("/v1/namespaces/%s-n%d", step, i+1)
	c.requireResponseStatus(201, c.do(i, "PUT", path, `{}`))
	raised := c.do(i, "PUT", path, `{"maxResponseBytes":1048576}`)
	if level >= 9 {
		c.requireResponseStatus(200, raised)
	} else if c.requireResponseStatus(409, raised).Code != "upgrade_needed" {
		c.t.Fatalf("at level %d, a response limit of 1 MiB at n%d: got %s, want upgrade_needed", level, i+1, raised)
	}
}

// policiesOfFirstNamespaces returns the policies of the namespaces that the release has created, as node i shows them.
func (c *diskCluster) policiesOfFirstNamespaces(i int) (policies string) {
	c.t.Helper()
	for _, name := range []string{"default", "existing"} {
		var namespace struct {
			Policy idem.Policy `json:"policy"`
		}
		a := c.requireResponseStatus(200, c.get(i, "/v1/namespaces/"+name+"?consistency=strong"))
		if err := json.Unmarshal(a.raw, &namespace); err != nil {
			c.t.Fatal(err)
		}
		policies += name + ": " + toJSON(namespace.Policy) + "\n"
	}
	return policies
}

func (c *diskCluster) activeFeatureLevel() uint32 {
	c.t.Helper()
	var status struct {
		Upgrade idem.Upgrade `json:"upgrade"`
	}
	if err := json.Unmarshal(c.requireResponseStatus(200, c.get(0, "/v1/cluster")).raw, &status); err != nil {
		c.t.Fatal(err)
	}
	return status.Upgrade.Active
}

// wantDowngradeRefused checks that the older program exits with 78 on the data of n1, and starts all again.
func (c *diskCluster) wantDowngradeRefused(older, newer string) {
	c.t.Helper()
	c.awaitSameState(0, 1, 2)
	copy(c.proc[:], c.cluster.Procs)
	c.stopAll()
	first := c.cluster.Members[0]
	first.Program = []string{older}
	refused := c.start(0)
	refused.WaitForLine("at feature level")
	if code := refused.WaitForExit(); code != 78 {
		c.t.Fatalf("the older program on data of a higher feature level: exit code = %d, want 78", code)
	}
	first.Program = []string{newer}
	c.startAll()
	c.awaitReady(0, 1, 2)
}
