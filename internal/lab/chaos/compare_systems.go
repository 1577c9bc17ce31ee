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

// comparedSystem is a system in the comparison. Its nodes are those of a cellRun, with the same
// addresses and disks.
type comparedSystem interface {
	start(ctx context.Context, c *Nodes) error
	leads(ctx context.Context, c *Nodes, n *Node) bool
	// claim takes a key if it is free, and otherwise reads its response.
	claim(ctx context.Context, c *Nodes, n *Node, key string) error
	// storeOldKeys stores responses that the unhealthy node then has in no cache of its own.
	storeOldKeys(ctx context.Context, t *cellRun) error
	// stateDir returns where a node keeps its state, within its data directory.
	stateDir() string
}

type oncedSystem struct{}

func (oncedSystem) start(ctx context.Context, c *Nodes) error { return c.startAll(ctx) }

func (oncedSystem) leads(ctx context.Context, c *Nodes, n *Node) bool { return c.leads(ctx, n) }

func (oncedSystem) claim(ctx context.Context, c *Nodes, n *Node, key string) error {
	return c.httpSend(ctx, http.MethodPost, n, "/v1/namespaces/default/reserve", toJSON(map[string]string{"key": key}))
}

func (oncedSystem) storeOldKeys(ctx context.Context, cr *cellRun) error {
	return storeOldKeysAndRestartVictim(ctx, cr)
}

func (oncedSystem) stateDir() string { return "state" }

// etcdSystem is etcd with its defaults, called through its JSON gateway.
type etcdSystem struct{}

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

func (etcdSystem) start(_ context.Context, c *Nodes) (err error) {
	for _, n := range c.All {
		n.proc, err = startProcess(n.Log, nil, append(n.commandPrefix, c.binary, "--name", n.ID, "--data-dir", n.dataDir(),
			"--listen-client-urls", n.url(""), "--advertise-client-urls", n.url(""),
			"--listen-peer-urls", "http://"+n.Peer, "--initial-advertise-peer-urls", "http://"+n.Peer,
			"--initial-cluster", strings.ReplaceAll(c.members, "=", "=http://"))...)
		if err != nil {
			return err
		}
	}
	return nil
}

func (etcdSystem) leads(ctx context.Context, c *Nodes, n *Node) bool {
	metrics, _ := c.httpGet(ctx, n, "/metrics")
	return strings.Contains(string(metrics), "\netcd_server_is_leader 1\n")
}

func (etcdSystem) claim(ctx context.Context, c *Nodes, n *Node, key string) error {
	k := toJSON([]byte(key))
	return c.httpSend(ctx, http.MethodPost, n, "/v3/kv/txn", fmt.Sprintf(`{
		"compare": [{"key": %s, "target": "CREATE", "createRevision": 0}],
		"success": [{"requestPut": {"key": %[1]s, "value": %[1]s}}],
		"failure": [{"requestRange": {"key": %[1]s}}]}`, k))
}

// storeOldKeys needs no restart, because etcd leaves the caching of values to the kernel.
func (etcdSystem) storeOldKeys(ctx context.Context, cr *cellRun) error {
	var puts []any
	for i := range oldKeyCount {
		puts = append(puts, map[string]any{
			"requestPut": map[string][]byte{"key": []byte(oldKey(i)), "value": []byte(incompressibleResponse())},
		})
	}
	for some := range slices.Chunk(puts, 100) { // a transaction takes up to 128
		if err := cr.env.nodes.httpSend(ctx, http.MethodPost, cr.victim, "/v3/kv/txn",
			toJSON(map[string]any{"success": some})); err != nil {
			return err
		}
	}
	// Before it computes a hash, etcd moves them from its buffer to its file.
	return cr.env.nodes.httpSend(ctx, http.MethodPost, cr.victim, "/v3/maintenance/hash", "{}")
}

func (etcdSystem) stateDir() string { return "member/snap" }
