package e2e

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/localcluster"
)

// startDevCluster starts three nodes in memory.
func startDevCluster(t testing.TB) *nodesAPI {
	t.Helper()
	return newNodesAPI(t, nodetest.Dev(t))
}

// diskCluster is three `onced server` processes with disks.
type diskCluster struct {
	*nodesAPI
	cluster *nodetest.Cluster
	dir     string // with a folder for each
	plan    *localcluster.Plan
	proc    [3]*nodetest.Process
}

// startSecureCluster starts three nodes as users do, with what `onced init` has made, and
// returns when all are ready.
func startSecureCluster(t testing.TB, args ...string) *diskCluster {
	t.Helper()
	return newDiskCluster(t, nodetest.StartCluster(t, args...))
}

// startPlaintextCluster starts three nodes without TLS and API tokens.
func startPlaintextCluster(t testing.TB) *diskCluster {
	t.Helper()
	return newDiskCluster(t, nodetest.StartPlainCluster(t))
}

func newDiskCluster(t testing.TB, started *nodetest.Cluster) *diskCluster {
	c := &diskCluster{nodesAPI: newNodesAPI(t, started.Port), cluster: started, plan: started.Plan, dir: started.Dir, proc: [3]*nodetest.Process(started.Procs)}
	if started.CAFile != "" {
		c.useCredentialsIn(c.dir)
	}
	return c
}

// start starts node i (0 to 2) on whatever data it has.
func (c *diskCluster) start(i int) *nodetest.Process {
	c.t.Helper()
	c.proc[i] = c.cluster.Start(i)
	return c.proc[i]
}

func (c *diskCluster) dataDir(i int) string { return c.plan.Nodes[i].Data }

func (c *diskCluster) startAll() {
	for i := range 3 {
		c.start(i)
	}
}

// stopAll stops all three nodes gracefully.
func (c *diskCluster) stopAll() {
	c.t.Helper()
	for _, p := range c.proc {
		p.Signal(syscall.SIGTERM)
	}
	for _, p := range c.proc {
		p.Exit()
	}
}

// awaitReady waits until the nodes answer /readyz with 200.
func (c *diskCluster) awaitReady(which ...int) {
	c.t.Helper()
	for _, i := range which {
		nodetest.Eventually(c.t, fmt.Sprintf("n%d is ready", i+1), func() bool {
			if !c.proc[i].Running() {
				c.t.Fatalf("n%d ended with %d instead of getting ready", i+1, c.proc[i].Exit())
			}
			return c.get(i, "/readyz").status == 200
		})
	}
}
