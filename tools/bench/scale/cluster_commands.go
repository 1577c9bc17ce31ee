package scale

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/onced/onced/internal/localcluster"
)

// restore makes the first node a cluster of its own, and removes the backup, because the
// disk is needed.
func (c *cluster) restore(ctx context.Context, backup string, flags ...string) error {
	first := c.Members[0]
	first.Arguments = first.Args("--cluster", first.ID+"="+first.Peer)
	args := []string{
		"backup", "restore", backup,
		"--data-dir", first.Data, "--node-id", first.ID, "--peer-advertise", first.Peer,
	}
	err := c.runOnced(ctx, append(args, flags...)...)
	return errors.Join(err, os.Remove(backup))
}

// join adds a node with empty data, and returns when it has its vote.
func (c *cluster) join(ctx context.Context, n *node, flags ...string) error {
	at := strings.TrimPrefix(n.URL, "http://") + n.Peer[strings.LastIndexByte(n.Peer, ':'):]
	folders := filepath.Join(c.Dir, "folders")
	if err := c.runOnced(ctx, "node", "add", "--endpoints", c.Members[0].URL, "--dir", folders, n.ID+"="+at); err != nil {
		return err
	}
	n.Arguments = []string{"server", "--config", filepath.Join(folders, n.ID, "onced.toml"), "--data-dir", n.Data}
	n.Arguments = append(n.Arguments, flags...)
	if err := c.Start(ctx, n); err != nil {
		return err
	}
	return localcluster.Await(ctx, startTimeout, func() error {
		b, err := sendRequest(ctx, "GET", n.URL+"/v1/cluster", "")
		if err == nil && (strings.Contains(string(b), `"learner"`) || strings.Contains(string(b), `"invited"`)) {
			err = errors.New("it has no vote yet")
		}
		return err
	}, n)
}

// runOnced calls onced as a person does.
func (c *cluster) runOnced(ctx context.Context, args ...string) error {
	if out, err := exec.CommandContext(ctx, c.onced, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("onced %s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return nil
}
