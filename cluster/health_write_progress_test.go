package cluster

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/cluster/internal/health"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/idem"
)

func failedReadinessChecks(n *Node) []idem.Check {
	return slices.DeleteFunc(n.Ready(), func(k idem.Check) bool { return k.OK })
}

func TestAnIdleClusterIsHealthy(t *testing.T) {
	withBlockableLogCluster(t, func(t *testing.T, c *blockableLogCluster) {
		before := c.nodes[c.leader].fsm.Index()
		for range 120 {
			time.Sleep(time.Second)
			for _, n := range c.nodes {
				if failed := failedReadinessChecks(n); len(failed) > 0 {
					t.Fatalf("%s of an idle cluster fails the readiness checks %v, want none to fail", n.ID(), failed)
				}
			}
		}
		if entries := c.nodes[c.leader].fsm.Index() - before; entries < 6 || entries > 10 {
			t.Errorf("%d entries in two idle minutes, want one in 15 s", entries)
		}
	})
}

// Both nodes respond and know the leader, and nobody calls, but the leader stores nothing.
// It cannot be dropped, because the third node is down.
func TestStalledWritesFailReadinessAndShowInTheStatus(t *testing.T) {
	withBlockableLogCluster(t, func(t *testing.T, c *blockableLogCluster) {
		leader := c.nodes[c.leader]
		c.crash((c.leader + 1) % 3)
		c.gates[c.leader].shut()
		time.Sleep(health.QuietAtMost + 3*stalledAfter)
		for _, n := range c.runningNodes() {
			failed, status := failedReadinessChecks(n), n.Status(t.Context())
			if len(failed) == 0 || failed[len(failed)-1].Name != "writes" || n.Leader() != leader.ID() ||
				!strings.Contains(status.WritesStalled, "no write has been decided for") {
				t.Errorf("%s: failed checks %v, leader %q, status %q; want stalled writes reported under the same leader",
					n.ID(), failed, n.Leader(), status.WritesStalled)
			}
		}
		c.gates[c.leader].open()
		c.waitReady()
	})
}

func TestAnOlderDecisionDoesNotHideANewerCallThatHangs(t *testing.T) {
	withFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
		fc.moveApart(regionsApart)
		index := fc.nthFollowerIndex(1)
		follower, leader := fc.nodes[index], fc.nodes[fc.leader]
		leader.net.Serve(func(ctx context.Context, from string, req *peerpb.Request) *peerpb.Response {
			if cmds := req.GetPropose().GetCommands(); len(cmds) > 0 && cmds[0].Key == "hanging-key" {
				<-ctx.Done()
			}
			return leader.servePeerRequest(ctx, from, req)
		})

		time.AfterFunc(regionsApart/2, func() { _ = tryPropose(follower, reserveCmd("hanging-key")) })
		fc.assertGrantsWithin(time.Second, index)
		time.Sleep(progressEvery + time.Millisecond)
		if follower.writeProgress.pendingDuration() == 0 {
			t.Error("the follower waits for no decision, although one of its calls hangs")
		}
	})
}
