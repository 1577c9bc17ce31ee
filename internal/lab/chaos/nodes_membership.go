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

// memberChangeTimeout is how long one change of the members may take.
const memberChangeTimeout = 60 * time.Second

// runCLI runs a command of onced, as operators do.
func (ns *Nodes) runCLI(ctx context.Context, args ...string) error {
	_, err := ns.cliOutput(ctx, args...)
	return err
}

// cliOutput is like runCLI, but also returns the standard output.
func (ns *Nodes) cliOutput(ctx context.Context, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, memberChangeTimeout)
	defer cancel()
	endpoints := make([]string, len(ns.All))
	for i, n := range ns.All {
		endpoints[i] = n.url("")
	}
	args = slices.Concat(ns.All[0].commandPrefix, []string{ns.binary}, args)
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env = append(os.Environ(), "ONCED_ENDPOINTS="+strings.Join(endpoints, ","), "ONCED_TOKEN="+clusterToken)
	if ns.All[0].tls != nil {
		cmd.Env = append(cmd.Env, "ONCED_CA_FILE="+filepath.Join(ns.All[0].tlsDir, "ca.crt"))
	}
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %s",
			strings.Join(args[len(ns.All[0].commandPrefix)+1:], " "), err, strings.TrimSpace(string(out)+stderr.String()))
	}
	return out, nil
}

// addMember makes a node join with an empty disk, and waits until it has a vote.
func (ns *Nodes) addMember(ctx context.Context, n *Node) error {
	folder := filepath.Join(ns.clusterDir, n.ID)
	if err := errors.Join(os.RemoveAll(folder), os.RemoveAll(n.dataDir())); err != nil {
		return err
	}

	_, port, err := net.SplitHostPort(n.advertise)
	if err != nil {
		return err
	}
	if err := ns.runCLI(ctx, "node", "add", "--dir", ns.clusterDir, n.ID+"="+n.HTTP+":"+port); err != nil {
		return err
	}
	if n.tls != nil {
		if err := n.copyCertificates(ns.clusterDir); err != nil {
			return err
		}
	}

	n.joinConfig, n.releaseBinary = filepath.Join(folder, "onced.toml"), ""
	if err := ns.start(n); err != nil {
		return err
	}
	if err := ns.awaitReady(ctx, memberChangeTimeout, n); err != nil {
		return err
	}
	return ns.awaitVoter(ctx, n)
}

// awaitVoter waits until a ready node has a vote.
func (ns *Nodes) awaitVoter(ctx context.Context, n *Node) error {
	ctx, cancel := context.WithTimeout(ctx, memberChangeTimeout)
	defer cancel()
	last := ""
	err := poll(ctx, func() (bool, error) {
		if n.endedByFault() {
			return false, ns.start(n)
		}
		s, err := ns.status(ctx, n)
		i := slices.IndexFunc(s.Nodes, func(x idem.NodeStatus) bool { return x.ID == n.ID })
		if err != nil || i < 0 {
			return false, nil
		}
		last = s.Nodes[i].Role + ", " + s.Nodes[i].Detail
		return s.Nodes[i].Voter, nil
	})
	if err != nil {
		return fmt.Errorf("%s has no vote after %v: %s", n.ID, memberChangeTimeout, last)
	}
	return nil
}

// moveLeader makes a voter the leader.
func (ns *Nodes) moveLeader(ctx context.Context, n *Node) error {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	// Raft gives a transfer one election timeout, and the answer then asks for a retry.
	for {
		err := ns.httpSend(ctx, http.MethodPost, n, "/v1/cluster/leader", `{"to":"`+n.ID+`"}`)
		if err == nil {
			break
		}
		retryable := os.IsTimeout(err) || strings.Contains(err.Error(), `"retryable":true`)
		if !retryable || sleepCtx(ctx, 200*time.Millisecond) != nil {
			return err
		}
	}
	if err := poll(ctx, func() (bool, error) { return ns.leads(ctx, n), nil }); err != nil {
		return fmt.Errorf("%s does not lead, and was told that it does: %w", n.ID, err)
	}
	return nil
}

// awaitSafeToStop waits until the cluster can do without a node.
func (ns *Nodes) awaitSafeToStop(ctx context.Context, n *Node) error {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	var last error
	err := poll(ctx, func() (bool, error) {
		_, err := ns.httpGet(ctx, n, "/v1/cluster/maintenance?node="+n.ID)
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

// removeMember removes a node. If it runs, it must end by itself.
func (ns *Nodes) removeMember(ctx context.Context, n *Node) error {
	ran := n.running()
	if err := ns.runCLI(ctx, "node", "remove", n.ID); err != nil || !ran {
		return err
	}
	return n.awaitRefusalExit("was removed from the cluster")
}

// awaitRefusalExit waits until a node ends because it must not take part. It must say why.
func (n *Node) awaitRefusalExit(sentence string) error {
	code, ended := n.process().Wait(refusalTimeout)
	switch {
	case !ended:
		n.kill()
		return fmt.Errorf("%s went on for %v, and should have ended: it %s", n.ID, refusalTimeout, sentence)
	case code != 78 || !strings.Contains(n.lastLogMessage(), sentence):
		return fmt.Errorf("%s ended with %d, and not because it %s: %s", n.ID, code, sentence, n.lastLogMessage())
	}
	return nil
}
