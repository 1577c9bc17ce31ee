package main

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/onced/onced/internal/localcluster"
)

// node is a server, with the arguments that start it.
type node struct {
	localcluster.Node
	*localcluster.Process
	url  string
	args []string
}

// cluster is a set of nodes.
type cluster struct {
	onced string
	dir   string
	nodes []*node
	more  []string // arguments in addition to those that every node needs
}

// startTime is how long nodes may take to become ready: the largest must read
// gigabytes.
const startTime = 20 * time.Minute

// newCluster starts nodes with an empty directory, and returns when all of them are
// ready. The runner stops the cluster.
func (r *runner) newCluster(ctx context.Context, nodes int, more ...string) (*cluster, error) {
	c, err := r.layOut(nodes, more...)
	if err != nil {
		return nil, err
	}
	return c, c.start(ctx, c.nodes...)
}

// layOut gives nodes their ports and directories.
func (r *runner) layOut(nodes int, more ...string) (*cluster, error) {
	dir, err := os.MkdirTemp(r.dir, "cluster-")
	if err != nil {
		return nil, err
	}
	return r.layOutIn(dir, nodes, more...)
}

func (r *runner) layOutIn(dir string, nodes int, more ...string) (*cluster, error) {
	c := &cluster{onced: r.onced, dir: dir, more: more}
	r.clusters = append(r.clusters, c)
	plan, err := localcluster.FreePlan(dir, nodes)
	for i, n := range plan.Nodes {
		c.nodes = append(c.nodes, &node{Node: n, url: plan.URLs()[i], args: plan.Args(i)})
	}
	return c, err
}

// start starts nodes with their existing data, and returns when they are ready.
func (c *cluster) start(ctx context.Context, nodes ...*node) error {
	for _, n := range nodes {
		if err := c.launch(n); err != nil {
			return err
		}
	}
	for _, n := range nodes {
		if err := n.ready(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (c *cluster) launch(n *node) (err error) {
	n.Process, err = localcluster.StartLogged(filepath.Join(c.dir, n.ID+".log"), exec.Command(c.onced, slices.Concat(n.args, c.more)...))
	return err
}

// ready waits until the node is ready.
func (n *node) ready(ctx context.Context) error {
	return localcluster.Await(ctx, startTime, func() error {
		_, err := ask(ctx, "GET", n.url+"/readyz", "")
		return err
	}, n)
}

// stop kills all nodes. A graceful shutdown would take longer, and is not needed.
func (c *cluster) stop() {
	for _, n := range c.nodes {
		if n.Process != nil {
			n.Kill()
		}
	}
}

// remove stops the cluster and removes its data.
func (c *cluster) remove() error {
	c.stop()
	return os.RemoveAll(c.dir)
}

func (c *cluster) urls() []string {
	urls := make([]string, len(c.nodes))
	for i, n := range c.nodes {
		urls[i] = n.url
	}
	return urls
}

// leader waits until a node leads and can decide, and returns it and the others. All
// nodes must be running.
func (c *cluster) leader(ctx context.Context) (leader *node, others []*node, err error) {
	err = localcluster.Await(ctx, startTime, func() error {
		leader, others = nil, nil
		for _, n := range c.nodes {
			if m, err := scrape(ctx, n.url); err == nil && m["onced_leader"] == 1 {
				leader = n
			} else {
				others = append(others, n)
			}
		}
		if leader == nil {
			return errors.New("no node leads")
		}
		return nil
	}, c.nodes...)
	return leader, others, err
}

// term returns the highest term that any node knows.
func (c *cluster) term(ctx context.Context) (term float64, err error) {
	for _, n := range c.nodes {
		m, err := scrape(ctx, n.url)
		if err != nil {
			return 0, err
		}
		term = max(term, m["onced_term"])
	}
	return term, nil
}

// applied returns the log index that a node has applied.
func (n *node) applied(ctx context.Context) (float64, error) {
	m, err := scrape(ctx, n.url)
	return m["onced_applied_index"], err
}
