package nodetest

import (
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/linkdelay"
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
	return startCluster(t, BuildOnced(t), true, [3]time.Duration{}, flags)
}

// StartPlainCluster does the same without TLS and token.
func StartPlainCluster(t testing.TB, flags ...string) *Cluster {
	return startCluster(t, BuildOnced(t), false, [3]time.Duration{}, flags)
}

// StartPlainClusterOf is StartPlainCluster with another build of onced.
func StartPlainClusterOf(t testing.TB, onced string, flags ...string) *Cluster {
	return startCluster(t, onced, false, [3]time.Duration{}, flags)
}

// StartDistantClusterOf is StartPlainClusterOf with a round trip on the connections to each node. 0 adds none.
func StartDistantClusterOf(t testing.TB, onced string, roundTrips [3]time.Duration, flags ...string) *Cluster {
	return startCluster(t, onced, false, roundTrips, flags)
}

func startCluster(t testing.TB, onced string, secure bool, roundTrips [3]time.Duration, flags []string) *Cluster {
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
		if slices.Max(roundTrips[:]) > 0 {
			c.delayLinks(roundTrips)
		}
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

// delayLinks lets the nodes reach each other through proxies.
func (c *Cluster) delayLinks(roundTrips [3]time.Duration) {
	var members []string
	for i, m := range c.Members {
		link, err := net.Listen("tcp", localcluster.Address(0))
		if err != nil {
			c.t.Fatal(err)
		}
		c.t.Cleanup(func() { link.Close() })
		go linkdelay.Serve(link, m.Peer, roundTrips[i])
		members = append(members, m.ID+"="+link.Addr().String())
	}
	for _, m := range c.Members {
		m.Arguments = m.Node.Args("--cluster", strings.Join(members, ","))
	}
}

// StartNode starts node i, counted from 0, on whatever data it has. It does not wait for it.
func (c *Cluster) StartNode(i int) *Process {
	c.t.Helper()
	if err := c.Begin(c.Members[i]); err != nil {
		c.t.Fatal(err)
	}
	return c.Procs[i]
}
