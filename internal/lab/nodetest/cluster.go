package nodetest

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/onced/onced/internal/localcluster"
)

// Cluster is processes of onced server, with disks. They end with the test. A test
// that stops no node can use StartDevCluster, which is cheaper.
type Cluster struct {
	*localcluster.Cluster
	Procs []*Process

	t testing.TB
}

// NewCluster returns the cluster of a plan, with no node started.
func NewCluster(t testing.TB, plan *localcluster.Plan, onced string, flags ...string) *Cluster {
	c := &Cluster{localcluster.NewCluster(plan, onced, flags...), make([]*Process, len(plan.Nodes)), t}
	c.Patience = longestWait
	c.Launch = func(m *localcluster.Member, line []string) (*localcluster.Process, error) {
		p := startProcess(t, []string{LongRaftTimeoutsEnv}, line)
		c.Procs[slices.Index(c.Members, m)] = p
		return p.Process, nil
	}
	return c
}

// StartCluster starts three nodes with TLS and a token, and returns when all are ready.
// Each node also gets flags.
func StartCluster(t testing.TB, flags ...string) *Cluster {
	return startCluster(t, BuildOnced(t), true, flags)
}

// StartPlainCluster does the same without TLS and token.
func StartPlainCluster(t testing.TB, flags ...string) *Cluster {
	return startCluster(t, BuildOnced(t), false, flags)
}

// StartPlainClusterOf is StartPlainCluster with another build of onced.
func StartPlainClusterOf(t testing.TB, onced string, flags ...string) *Cluster {
	return startCluster(t, onced, false, flags)
}

func startCluster(t testing.TB, onced string, secure bool, flags []string) *Cluster {
	t.Helper()
	for range 5 {
		plan, err := localcluster.FreePlan(filepath.Join(t.TempDir(), "cluster"), 3)
		if err == nil && secure {
			err = plan.Secure(onced)
		}
		if err != nil {
			t.Fatal(err)
		}

		c := NewCluster(t, plan, onced, flags...)
		err = c.Cluster.Start(t.Context(), c.Members...)
		if err == nil {
			return c
		}

		c.Kill()
		portTaken := func(p *Process) bool { return strings.Contains(p.Stderr.String(), "cannot be listened on") }
		if !slices.ContainsFunc(c.Procs, portTaken) {
			t.Fatalf("the cluster of three nodes did not start: %v", err)
		}
	}
	t.Fatal("five free blocks of ports were taken by others")
	return nil
}

// StartNode starts node i, counted from 0, on whatever data it has. It does not wait for it.
func (c *Cluster) StartNode(i int) *Process {
	c.t.Helper()
	if err := c.Begin(c.Members[i]); err != nil {
		c.t.Fatal(err)
	}
	return c.Procs[i]
}
