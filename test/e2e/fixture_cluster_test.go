package e2e

import (
	"encoding/json/v2"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/localcluster"
)

// startDevCluster starts three nodes in memory.
func startDevCluster(t testing.TB) *nodesAPI {
	t.Helper()
	return newNodesAPI(t, nodetest.StartDevCluster(t))
}

// diskCluster is three `onced server` processes with disks.
type diskCluster struct {
	*nodesAPI
	cluster *nodetest.Cluster
	dir     string // with a folder for each
	plan    *localcluster.Plan
	proc    [3]*nodetest.Process
}

// startSecureCluster starts three nodes as users do, with what `onced init` has made, and
// returns when all are ready.
func startSecureCluster(t testing.TB, args ...string) *diskCluster {
	t.Helper()
	return newDiskCluster(t, nodetest.StartCluster(t, args...))
}

// startPlaintextCluster starts three nodes without TLS and API tokens.
func startPlaintextCluster(t testing.TB) *diskCluster {
	t.Helper()
	return newDiskCluster(t, nodetest.StartPlainCluster(t))
}

func newDiskCluster(t testing.TB, started *nodetest.Cluster) *diskCluster {
	c := &diskCluster{nodesAPI: newNodesAPI(t, started.Port), cluster: started, plan: started.Plan, dir: started.Dir, proc: [3]*nodetest.Process(started.Procs)}
	if started.CAFile != "" {
		c.useCredentialsIn(c.dir)
	}
	return c
}

// start starts node i (0 to 2) on whatever data it has.
func (c *diskCluster) start(i int) *nodetest.Process {
	c.t.Helper()
	c.proc[i] = c.cluster.StartNode(i)
	return c.proc[i]
}

func (c *diskCluster) dataDir(i int) string { return c.plan.Nodes[i].Data }

func (c *diskCluster) startAll() {
	for i := range 3 {
		c.start(i)
	}
}

// stopAll stops all three nodes gracefully.
func (c *diskCluster) stopAll() {
	c.t.Helper()
	for _, p := range c.proc {
		p.Signal(syscall.SIGTERM)
	}
	for _, p := range c.proc {
		p.WaitForExit()
	}
}

// awaitReady waits until the nodes answer /readyz with 200.
func (c *diskCluster) awaitReady(which ...int) {
	c.t.Helper()
	for _, i := range which {
		nodetest.Eventually(c.t, fmt.Sprintf("n%d is ready", i+1), func() bool {
			if !c.proc[i].Running() {
				c.t.Fatalf("n%d ended with %d instead of getting ready", i+1, c.proc[i].WaitForExit())
			}
			return c.get(i, "/readyz").status == 200
		})
	}
}

// singleNode is a cluster of one node, with backups.
type singleNode struct {
	*nodesAPI
	proc          *nodetest.Process
	data, backups string
	flags         []string
}

func (n *singleNode) start(more ...string) {
	n.proc = nodetest.Start(n.t, append(append([]string{"server", "--drain-delay", "0s"}, n.flags...), more...)...)
}

func (n *singleNode) startAndAwaitReady(more ...string) {
	n.start(more...)
	n.proc.WaitForLine("ready, leader")
}

func (n *singleNode) reserve(key string) *apiResponse {
	return n.do(0, "POST", "/v1/namespaces/default/reserve", `{"key":"`+key+`"}`)
}

// highestBackupIndex returns the highest log index of the backups.
func (n *singleNode) highestBackupIndex() (highest int) {
	files, _ := filepath.Glob(filepath.Join(n.backups, "[^.]*.onced"))
	for _, file := range files {
		index, _ := strconv.Atoi(strings.TrimSuffix(file[strings.LastIndex(file, "-")+1:], ".onced"))
		highest = max(highest, index)
	}
	return highest
}

func newSingleNode(t *testing.T) *singleNode {
	dir, port := t.TempDir(), nodetest.FreePortBlock(t)
	n := &singleNode{nodesAPI: newNodesAPI(t, port), data: filepath.Join(dir, "data"), backups: filepath.Join(dir, "backups")}
	n.flags = []string{"--data-dir", n.data, "--backup-dir", n.backups, "--http-addr", nodetest.Address(port), "--peer-addr", nodetest.Address(port + 1)}
	return n
}

// awaitWitnessAtAppliedIndex waits until the copy of the witness file has the applied index of the metrics,
// for every node.
func awaitWitnessAtAppliedIndex(t *testing.T, backups string, metrics []byte) {
	t.Helper()
	applied, _ := strconv.Atoi(string(regexp.MustCompile(`(?m)^onced_applied_index (\d+)$`).FindSubmatch(metrics)[1]))
	nodetest.Eventually(t, "the backup directory knows how far the log has got", func() bool {
		files, _ := filepath.Glob(filepath.Join(backups, ".witness-*.json"))
		var nodes map[string]struct{ Index int }
		for _, file := range files {
			text, _ := os.ReadFile(file)
			_ = json.Unmarshal(text, &nodes, json.MatchCaseInsensitiveNames(true))
		}
		for _, n := range nodes {
			if n.Index < applied {
				return false
			}
		}
		return len(nodes) > 0
	})
}
