package chaos

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/onced/onced/idem"
)

// changeTime is how long one change of the members may take.
const changeTime = 60 * time.Second

// operate runs a command of onced, as operators do.
func (c *Nodes) operate(ctx context.Context, args ...string) error {
	_, err := c.outputOf(ctx, args...)
	return err
}

// outputOf is like runCLI, but also returns the standard output.
func (c *Nodes) outputOf(ctx context.Context, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, changeTime)
	defer cancel()
	endpoints := make([]string, len(c.All))
	for i, n := range c.All {
		endpoints[i] = n.url("")
	}
	args = slices.Concat(c.All[0].enter, []string{c.binary}, args)
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env = append(os.Environ(), "ONCED_ENDPOINTS="+strings.Join(endpoints, ","), "ONCED_TOKEN="+clusterToken)
	if c.All[0].tls != nil {
		cmd.Env = append(cmd.Env, "ONCED_CA_FILE="+filepath.Join(c.All[0].tlsDir, "ca.crt"))
	}
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %s",
			strings.Join(args[len(c.All[0].enter)+1:], " "), err, strings.TrimSpace(string(out)+stderr.String()))
	}
	return out, nil
}

// admit makes a node join with an empty disk, and waits until it has a vote.
func (c *Nodes) admit(ctx context.Context, n *Node) error {
	folder := filepath.Join(c.folder, n.ID)
	if err := errors.Join(os.RemoveAll(folder), os.RemoveAll(n.data())); err != nil {
		return err
	}

	_, port, err := net.SplitHostPort(n.advertise)
	if err != nil {
		return err
	}
	if err := c.operate(ctx, "node", "add", "--dir", c.folder, n.ID+"="+n.HTTP+":"+port); err != nil {
		return err
	}
	if n.tls != nil {
		if err := n.copyCertificates(c.folder); err != nil {
			return err
		}
	}

	n.joined, n.release = filepath.Join(folder, "onced.toml"), ""
	if err := c.start(n); err != nil {
		return err
	}
	if err := c.awaitReady(ctx, changeTime, n); err != nil {
		return err
	}
	return c.awaitVote(ctx, n)
}

// awaitVote waits until a ready node has a vote.
func (c *Nodes) awaitVote(ctx context.Context, n *Node) error {
	ctx, cancel := context.WithTimeout(ctx, changeTime)
	defer cancel()
	last := ""
	err := poll(ctx, func() (bool, error) {
		if n.endedByFault() {
			return false, c.start(n)
		}
		s, err := c.status(ctx, n)
		i := slices.IndexFunc(s.Nodes, func(x idem.NodeStatus) bool { return x.ID == n.ID })
		if err != nil || i < 0 {
			return false, nil
		}
		last = s.Nodes[i].Role + ", " + s.Nodes[i].Detail
		return s.Nodes[i].Voter, nil
	})
	if err != nil {
		return fmt.Errorf("%s has no vote after %v: %s", n.ID, changeTime, last)
	}
	return nil
}

// moveLeader makes a voter the leader.
func (c *Nodes) moveLeader(ctx context.Context, n *Node) error {
	ctx, cancel := context.WithTimeout(ctx, recoverTime)
	defer cancel()
	// Raft gives a transfer one election timeout, and the answer then asks for a retry.
	for {
		err := c.send(ctx, http.MethodPost, n, "/v1/cluster/leader", `{"to":"`+n.ID+`"}`)
		if err == nil {
			break
		}
		retryable := os.IsTimeout(err) || strings.Contains(err.Error(), `"retryable":true`)
		if !retryable || pause(ctx, 200*time.Millisecond) != nil {
			return err
		}
	}
	if err := poll(ctx, func() (bool, error) { return c.leads(ctx, n), nil }); err != nil {
		return fmt.Errorf("%s does not lead, and was told that it does: %w", n.ID, err)
	}
	return nil
}

// awaitMaintenance waits until the cluster can do without a node.
func (c *Nodes) awaitMaintenance(ctx context.Context, n *Node) error {
	ctx, cancel := context.WithTimeout(ctx, recoverTime)
	defer cancel()
	var last error
	err := poll(ctx, func() (bool, error) {
		_, err := c.get(ctx, n, "/v1/cluster/maintenance?node="+n.ID)
		if ctx.Err() == nil {
			last = err
		}
		return err == nil, nil
	})
	if err != nil {
		return fmt.Errorf("%s may not be stopped: %w", n.ID, last)
	}
	return nil
}

// dismiss removes a node. If it runs, it must end by itself.
func (c *Nodes) dismiss(ctx context.Context, n *Node) error {
	ran := n.running()
	if err := c.operate(ctx, "node", "remove", n.ID); err != nil || !ran {
		return err
	}
	return n.refused("was removed from the cluster")
}

// refused waits until a node ends because it must not take part. It must say why.
func (n *Node) refused(sentence string) error {
	code, ended := n.process().Wait(refuseTime)
	switch {
	case !ended:
		n.kill()
		return fmt.Errorf("%s went on for %v, and should have ended: it %s", n.ID, refuseTime, sentence)
	case code != 78 || !strings.Contains(n.lastWords(), sentence):
		return fmt.Errorf("%s ended with %d, and not because it %s: %s", n.ID, code, sentence, n.lastWords())
	}
	return nil
}
