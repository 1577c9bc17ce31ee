// Command smoke is the shortest test with real processes. It starts three nodes with
// scripts/cluster.sh, and sends calls through a follower. It kills the leader under
// load and starts it again, does a rolling restart without a refused request, and
// restarts all nodes. Finally it checks every acknowledged commit at each node, and
// compares the nodes' state hashes.
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/onced/onced/internal/localcluster"
)

func main() {
	writers := flag.Int("writers", 16, "writing clients")
	kills := flag.Int("kills", 1, "times the leader is killed")
	rounds := flag.Int("rolling", 1, "rounds of a rolling restart")
	older := flag.String("old", "", "binary of the version before; with -new: an upgrade, and nothing else")
	newer := flag.String("new", "", "binary of the new version")
	flag.Parse()
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	summary, err := smoke(ctx, *newer, func(c *cluster) (string, error) {
		if *older != "" {
			return c.upgrade(ctx, *older, *newer, *writers)
		}
		return c.story(ctx, *writers, *kills, *rounds)
	})
	if err != nil {
		fmt.Fprintln(os.Stderr, "smoke: FAIL", err)
		os.Exit(1)
	}
	fmt.Println("smoke: PASS", summary)
}

// cluster is a cluster of three processes that scripts/cluster.sh runs.
type cluster struct {
	script    string
	env       []string
	dir       string // its data
	bin       string // the binary for start and restart
	endpoints []string
}

// run runs a command of cluster.sh and returns its output. It does not end with ctx,
// which is for the whole run, because stop must still work after that.
func (c *cluster) run(args ...string) (string, error) {
	cmd := exec.Command(c.script, args...)
	cmd.Env = append(append(os.Environ(), c.env...), "CLUSTER_BIN="+c.bin)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("cluster.sh %s: %w\n%s", strings.Join(args, " "), err, stderr.String())
	}
	return strings.TrimSpace(stdout.String()), nil
}

// smoke runs story on a new cluster with the binary bin, or with a new build if bin is
// empty.
func smoke(ctx context.Context, bin string, story func(*cluster) (string, error)) (summary string, err error) {
	root, err := projectRoot(ctx)
	if err != nil {
		return "", err
	}
	dir, err := os.MkdirTemp("", "onced-smoke-")
	if err != nil {
		return "", err
	}
	port, err := localcluster.FreePorts(30)
	if err != nil {
		return "", err
	}
	c := &cluster{
		script: filepath.Join(root, "scripts", "cluster.sh"),
		dir:    filepath.Join(dir, "cluster"),
		bin:    bin,
	}
	c.env = []string{"CLUSTER_DIR=" + c.dir, "CLUSTER_PORT=" + strconv.Itoa(port)}
	if bin == "" {
		c.bin = filepath.Join(dir, "onced")
		build := exec.CommandContext(ctx, "go", "build", "-o", c.bin, "./cmd/onced")
		build.Dir = root
		if out, err := build.CombinedOutput(); err != nil {
			return "", fmt.Errorf("build: %w\n%s", err, out)
		}
	}
	defer func() {
		if _, stopErr := c.run("stop"); stopErr != nil {
			err = errors.Join(err, stopErr)
		}
		if err != nil {
			err = fmt.Errorf("%w\nlogs and data are in %s", err, dir)
			return
		}
		err = os.RemoveAll(dir)
	}()
	return story(c)
}

// story runs the whole test on a cluster that is not running yet.
func (c *cluster) story(ctx context.Context, writers, kills, rounds int) (string, error) {
	if err := c.start(); err != nil {
		return "", err
	}
	if err := c.forward(ctx); err != nil {
		return "", fmt.Errorf("forward: %w", err)
	}
	fmt.Println("smoke: three nodes run, a follower forwards")

	load := startLoad(ctx, c.endpoints, writers)
	defer load.stop()
	for range kills {
		if err := c.killLeader(ctx, load); err != nil {
			return "", err
		}
	}
	acked, longest, err := load.stop()
	if err != nil {
		return "", err
	}
	if rounds > 0 {
		rolled, err := c.rolling(ctx, writers, rounds)
		if err != nil {
			return "", err
		}
		acked = append(acked, rolled...)
	}
	if err := c.sameHashes(ctx); err != nil {
		return "", err
	}

	if _, err := c.run("stop"); err != nil {
		return "", err
	}
	if _, err := c.run("start"); err != nil {
		return "", err
	}
	fmt.Printf("smoke: stopped and started all; asking each node for %d commits\n", len(acked))
	if err := verify(ctx, c.endpoints, acked); err != nil {
		return "", err
	}
	if err := c.sameHashes(ctx); err != nil {
		return "", err
	}
	return fmt.Sprintf("commits=%d lost=0 doubles=0 kills=%d longest-without-ack=%s", len(acked), kills, longest.Round(time.Millisecond)), nil
}

// start starts the nodes that are not running, and waits until all are ready.
func (c *cluster) start() error {
	if _, err := c.run("start"); err != nil {
		return err
	}
	list, err := c.run("endpoints")
	c.endpoints = strings.Fields(list)
	return err
}

// forward reserves and commits through a follower.
func (c *cluster) forward(ctx context.Context) error {
	leader, err := c.run("leader")
	if err != nil {
		return err
	}
	n, err := strconv.Atoi(leader)
	if err != nil || n < 1 || n > 3 {
		return fmt.Errorf("cluster.sh leader printed %q", leader)
	}
	follower := c.endpoints[n%3]
	w := &write{key: "forward-1", attemptID: "smoke-forward-attempt", request: `{"n":1}`, response: `{"ok":true}`}
	return w.run(ctx, []string{follower})
}

// killLeader kills the leader under load, waits until writes are acknowledged again,
// and restarts it.
func (c *cluster) killLeader(ctx context.Context, load *load) error {
	if err := load.more(ctx, 200); err != nil {
		return err
	}
	leader, err := c.run("leader")
	if err != nil {
		return err
	}
	killed := time.Now()
	if _, err := c.run("kill", leader); err != nil {
		return err
	}
	if err := load.more(ctx, 200); err != nil {
		return err
	}
	if _, err := c.run("restart", leader); err != nil {
		return err
	}
	if err := load.more(ctx, 200); err != nil {
		return err
	}
	fmt.Printf("smoke: killed the leader n%s under load, longest time without an acknowledged write %s\n",
		leader, load.longest(killed).Round(time.Millisecond))
	return nil
}

// projectRoot returns the directory of go.mod.
func projectRoot(ctx context.Context) (string, error) {
	out, err := exec.CommandContext(ctx, "go", "env", "GOMOD").Output()
	if err != nil {
		return "", err
	}
	mod := strings.TrimSpace(string(out))
	if filepath.Base(mod) != "go.mod" {
		return "", errors.New("run it in the project: go run ./test/smoke")
	}
	return filepath.Dir(mod), nil
}
