package nodetest

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/internal/localcluster"
)

// Cluster is three processes of onced server, with disks. They end with the test. A test
// that stops no node can use Dev, which is cheaper.
type Cluster struct {
	*localcluster.Plan
	Procs []*Process

	t     testing.TB
	flags []string
}

// StartCluster starts three nodes with TLS and a token, and returns when all are ready.
// Each node also gets flags.
func StartCluster(t testing.TB, flags ...string) *Cluster { return startCluster(t, true, flags) }

// StartPlainCluster does the same without TLS and token.
func StartPlainCluster(t testing.TB, flags ...string) *Cluster { return startCluster(t, false, flags) }

func startCluster(t testing.TB, secure bool, flags []string) *Cluster {
	t.Helper()
	for range 5 {
		plan, err := localcluster.FreePlan(filepath.Join(t.TempDir(), "cluster"), 3)
		if err == nil && secure {
			err = plan.Secure(Onced(t))
		}
		if err != nil {
			t.Fatal(err)
		}
		c := &Cluster{plan, make([]*Process, 3), t, flags}
		for i := range c.Procs {
			c.Start(i)
		}
		if err = localcluster.Await(t.Context(), time.Minute, c.Ready, c.Procs...); err == nil {
			return c
		}
		busy := false
		for _, p := range c.Procs {
			p.Kill()
			busy = busy || strings.Contains(p.Stderr.String(), "cannot be listened on")
		}
		if !busy {
			t.Fatal(err)
		}
	}
	t.Fatal("five free blocks of ports were taken by others")
	return nil
}

// Start starts node i, from 0 to 2, on whatever data it has.
func (c *Cluster) Start(i int) { c.Procs[i] = Start(c.t, c.Args(i, c.flags...)...) }
