package responses

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"time"

	"github.com/onced/onced/internal/bench"
	"github.com/onced/onced/internal/localcluster"
	"github.com/onced/onced/tools/bench/delay"
)

// largeNamespace gets the large responses. Small operations go to "default".
const largeNamespace = "reports"

// memoryDir has the data, because one disk would serve the syncs of three nodes one by one.
const memoryDir = "/dev/shm"

// cluster is three nodes without TLS. The first one leads.
type cluster struct {
	*localcluster.Cluster
	onced  string
	delays delay.Delays
}

// startCluster starts nodes of the binary onced. Calls to the last farNodes of them take roundTrip.
func startCluster(ctx context.Context, onced string, farNodes int, roundTrip time.Duration) (*cluster, error) {
	dir, err := os.MkdirTemp(memoryDir, "onced-bench-")
	if err != nil {
		return nil, err
	}
	plan, err := localcluster.FreePlan(dir, 3)
	if err != nil {
		return nil, err
	}

	c := &cluster{Cluster: localcluster.NewCluster(plan, onced, "--raft-multiplier", "5"), onced: onced}
	c.delays.RoundTrip = roundTrip
	if err := c.start(ctx, farNodes); err != nil {
		c.stop()
		return nil, err
	}
	return c, nil
}

func (c *cluster) start(ctx context.Context, farNodes int) error {
	for _, m := range c.Members[len(c.Members)-farNodes:] {
		hidden, err := c.delays.OpenLink(m.Peer)
		if err != nil {
			return err
		}
		m.Arguments = append(m.Arguments, "--peer-addr", hidden)
	}
	if err := c.Start(ctx, c.Members...); err != nil {
		return err
	}
	return c.runCommand(ctx, "leader", "move", c.Members[0].ID)
}

func (c *cluster) stop() {
	c.Kill()
	c.delays.Close()
	os.RemoveAll(c.Dir)
}

func (c *cluster) runCommand(ctx context.Context, args ...string) error {
	cmd := exec.CommandContext(ctx, c.onced, append(args, "--endpoints", c.Members[0].URL)...)
	cmd.Env = localcluster.CleanEnvironment()
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("onced %v: %w: %s", args, err, out)
	}
	return nil
}

func (c *cluster) setResponseLimit(ctx context.Context, bytes int) error {
	return c.runCommand(ctx, "ns", "set", largeNamespace, "--max-response-bytes", strconv.Itoa(bytes))
}

// runLoad reserves and commits keys at the leader, with responses of size bytes. A failed call is an error.
func (c *cluster) runLoad(ctx context.Context, namespace string, size int, load bench.Load) (*bench.Result, error) {
	load.Start = bench.Lifecycle([]string{c.Members[0].URL}, namespace, size)
	res, err := load.Run(ctx, nil)
	if err == nil && res.Failed() > res.Errors["not_sent"] { // the last calls may be due just before the end
		err = fmt.Errorf("calls with responses of %d bytes failed: %v", size, res.Errors)
	}
	return res, err
}

// awaitLastNode returns when the last node has applied what the leader has applied by now.
func (c *cluster) awaitLastNode(ctx context.Context) error {
	want, err := c.appliedIndex(c.Members[0])
	if err != nil {
		return err
	}
	return localcluster.Await(ctx, 5*time.Minute, func() error {
		got, err := c.appliedIndex(c.Members[len(c.Members)-1])
		if err == nil && got < want {
			err = fmt.Errorf("the last node has applied %.0f of %.0f entries", got, want)
		}
		return err
	}, c.Members...)
}

var appliedIndexMetric = regexp.MustCompile(`(?m)^onced_applied_index (\S+)$`)

func (c *cluster) appliedIndex(m *localcluster.Member) (float64, error) {
	res, err := c.Client.Get(m.URL + "/metrics")
	if err != nil {
		return 0, err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil {
		return 0, err
	}
	found := appliedIndexMetric.FindSubmatch(text)
	if found == nil {
		return 0, fmt.Errorf("%s reports no applied index: %s", m.ID, res.Status)
	}
	return strconv.ParseFloat(string(found[1]), 64)
}
