package e2e

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/localcluster"
)

// dev starts three nodes in memory.
func dev(t testing.TB) *nodes {
	t.Helper()
	return newNodes(t, nodetest.Dev(t))
}

// trio is three `onced server` processes with disks.
type trio struct {
	*nodes
	cluster *nodetest.Cluster
	dir     string // with a folder for each
	plan    *localcluster.Plan
	proc    [3]*nodetest.Process
}

// startTrio starts three nodes as users do, with what `onced init` has made, and
// returns when all are ready.
func startTrio(t testing.TB, args ...string) *trio {
	t.Helper()
	return trioOf(t, nodetest.StartCluster(t, args...))
}

// startPlainTrio starts three nodes without TLS and API tokens.
func startPlainTrio(t testing.TB) *trio {
	t.Helper()
	return trioOf(t, nodetest.StartPlainCluster(t))
}

func trioOf(t testing.TB, started *nodetest.Cluster) *trio {
	c := &trio{nodes: newNodes(t, started.Port), cluster: started, plan: started.Plan, dir: started.Dir, proc: [3]*nodetest.Process(started.Procs)}
	if started.CAFile != "" {
		c.use(c.dir)
	}
	return c
}

// start starts node i (0 to 2) on whatever data it has.
func (c *trio) start(i int) *nodetest.Process {
	c.t.Helper()
	c.proc[i] = c.cluster.Start(i)
	return c.proc[i]
}

func (c *trio) data(i int) string { return c.plan.Nodes[i].Data }

func (c *trio) startAll() {
	for i := range 3 {
		c.start(i)
	}
}

// stopAll stops all three nodes gracefully.
func (c *trio) stopAll() {
	c.t.Helper()
	for _, p := range c.proc {
		p.Signal(syscall.SIGTERM)
	}
	for _, p := range c.proc {
		p.Exit()
	}
}

// awaitReady waits until the nodes answer /readyz with 200.
func (c *trio) awaitReady(which ...int) {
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
