package scale

import (
	"context"
	"os"
	"slices"
	"time"

	"github.com/onced/onced/internal/localcluster"
	"github.com/onced/onced/tools/bench/peers"
)

// node is a server, with the arguments that start it.
type node = localcluster.Member

// cluster is a set of nodes that all run the binary onced.
type cluster struct {
	*localcluster.Cluster
	onced string
	token string // of the callers; "": it has neither TLS nor tokens
}

// startTimeout is how long nodes may take to become ready: the largest must read
// gigabytes.
const startTimeout = 20 * time.Minute

// startCluster starts nodes with an empty directory, and returns when all of them are
// ready. The runner stops the cluster.
func (r *runner) startCluster(ctx context.Context, nodes int, more ...string) (*cluster, error) {
	c, err := r.planCluster(nodes, more...)
	if err != nil {
		return nil, err
	}
	return c, c.Start(ctx, c.Members...)
}

// startSecureCluster is startCluster for three nodes with TLS and tokens.
func (r *runner) startSecureCluster(ctx context.Context, more ...string) (*cluster, error) {
	dir, err := os.MkdirTemp(r.Dir, "secure-")
	if err != nil {
		return nil, err
	}
	nodes, token, err := peers.StartSecure(ctx, r.Onced, slices.Concat(r.OncedArgs, more), dir)
	if err != nil {
		return nil, err
	}
	c := &cluster{Cluster: nodes, onced: r.Onced, token: token}
	r.clusters = append(r.clusters, c)
	return c, nil
}

// planCluster gives nodes their ports and directories.
func (r *runner) planCluster(nodes int, more ...string) (*cluster, error) {
	dir, err := os.MkdirTemp(r.Dir, "cluster-")
	if err != nil {
		return nil, err
	}
	return r.planClusterIn(dir, nodes, more...)
}

func (r *runner) planClusterIn(dir string, nodes int, more ...string) (*cluster, error) {
	plan, err := localcluster.FreePlan(dir, nodes)
	if err != nil {
		return nil, err
	}
	c := &cluster{Cluster: localcluster.NewCluster(plan, r.Onced, slices.Concat(r.OncedArgs, more)...), onced: r.Onced}
	c.Patience = startTimeout
	r.clusters = append(r.clusters, c)
	return c, nil
}

// remove stops the cluster and removes its data.
func (c *cluster) remove() error {
	c.Kill()
	return os.RemoveAll(c.Dir)
}

func (c *cluster) urls() []string {
	urls := make([]string, len(c.Members))
	for i, n := range c.Members {
		urls[i] = n.URL
	}
	return urls
}

// term returns the highest term that any node knows.
func (c *cluster) term(ctx context.Context) (term float64, err error) {
	for _, n := range c.Members {
		m, err := scrapeMetrics(ctx, n.URL)
		if err != nil {
			return 0, err
		}
		term = max(term, m.sum("onced_term"))
	}
	return term, nil
}
