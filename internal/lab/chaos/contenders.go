package chaos

import (
	"context"
	"fmt"
	"net/http"
	"os/exec"
	"regexp"
	"slices"
	"strings"
)

// contender is a system in the comparison. Its nodes are those of a trial, with the same
// addresses and disks.
type contender interface {
	start(ctx context.Context, c *Nodes) error
	leads(ctx context.Context, c *Nodes, n *Node) bool
	// claim takes a key if it is free, and otherwise reads its response.
	claim(ctx context.Context, c *Nodes, n *Node, key string) error
	// storeOldKeys stores responses that the sick node then has in no cache of its own.
	storeOldKeys(ctx context.Context, t *trial) error
	// stateDir returns where a node keeps its state, within its data directory.
	stateDir() string
}

type oncedContender struct{}

func (oncedContender) start(ctx context.Context, c *Nodes) error { return c.startAll(ctx) }

func (oncedContender) leads(ctx context.Context, c *Nodes, n *Node) bool { return c.leads(ctx, n) }

func (oncedContender) claim(ctx context.Context, c *Nodes, n *Node, key string) error {
	return c.send(ctx, http.MethodPost, n, "/v1/namespaces/default/reserve", toJSON(map[string]string{"key": key}))
}

func (oncedContender) storeOldKeys(ctx context.Context, t *trial) error { return coolCaches(ctx, t) }

func (oncedContender) stateDir() string { return "state" }

// etcdContender is etcd with its defaults, called through its JSON gateway.
type etcdContender struct{}

func etcdVersion(ctx context.Context, program string) (string, error) {
	said, err := exec.CommandContext(ctx, program, "--version").Output()
	if err != nil {
		return "", fmt.Errorf("%s --version: %w", program, err)
	}
	found := regexp.MustCompile(`^etcd Version: (\S+)`).FindSubmatch(said)
	if found == nil {
		return "", fmt.Errorf("%s is not etcd: its --version prints %q", program, said)
	}
	return string(found[1]), nil
}

func (etcdContender) start(_ context.Context, c *Nodes) (err error) {
	for _, n := range c.All {
		n.proc, err = startProcess(n.Log, nil, append(n.enter, c.binary, "--name", n.ID, "--data-dir", n.data(),
			"--listen-client-urls", n.url(""), "--advertise-client-urls", n.url(""),
			"--listen-peer-urls", "http://"+n.Peer, "--initial-advertise-peer-urls", "http://"+n.Peer,
			"--initial-cluster", strings.ReplaceAll(c.members, "=", "=http://"))...)
		if err != nil {
			return err
		}
	}
	return nil
}

func (etcdContender) leads(ctx context.Context, c *Nodes, n *Node) bool {
	metrics, _ := c.get(ctx, n, "/metrics")
	return strings.Contains(string(metrics), "\netcd_server_is_leader 1\n")
}

func (etcdContender) claim(ctx context.Context, c *Nodes, n *Node, key string) error {
	k := toJSON([]byte(key))
	return c.send(ctx, http.MethodPost, n, "/v3/kv/txn", fmt.Sprintf(`{
		"compare": [{"key": %s, "target": "CREATE", "createRevision": 0}],
		"success": [{"requestPut": {"key": %[1]s, "value": %[1]s}}],
		"failure": [{"requestRange": {"key": %[1]s}}]}`, k))
}

// storeOldKeys needs no restart, because etcd leaves the caching of values to the kernel.
func (etcdContender) storeOldKeys(ctx context.Context, t *trial) error {
	var puts []any
	for i := range oldKeys {
		puts = append(puts, map[string]any{
			"requestPut": map[string][]byte{"key": []byte(oldKey(i)), "value": []byte(oldResponse())},
		})
	}
	for some := range slices.Chunk(puts, 100) { // a transaction takes up to 128
		if err := t.rig.nodes.send(ctx, http.MethodPost, t.sick, "/v3/kv/txn",
			toJSON(map[string]any{"success": some})); err != nil {
			return err
		}
	}
	// Before it computes a hash, etcd moves them from its buffer to its file.
	return t.rig.nodes.send(ctx, http.MethodPost, t.sick, "/v3/maintenance/hash", "{}")
}

func (etcdContender) stateDir() string { return "member/snap" }
