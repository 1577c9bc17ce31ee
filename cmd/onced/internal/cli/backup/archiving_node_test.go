package backup

import (
	"context"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/archive/target"
	"github.com/onced/onced/internal/lab/nodetest"
)

// archivingNode is a cluster of one that writes to an archive.
type archivingNode struct {
	*cluster.Node
	t         *testing.T
	clusterID string // of its cluster
	stop      func()
}

// waitUntilArchived waits until a restore would reach index.
func (n *archivingNode) waitUntilArchived(index uint64) {
	n.t.Helper()
	nodetest.Eventually(n.t, fmt.Sprint("the archive reaches index ", index), func() bool {
		nodes := n.Status(n.t.Context()).Nodes
		return len(nodes) == 1 && nodes[0].Archive != nil && nodes[0].Archive.Index >= index
	})
}

func (n *archivingNode) propose(c *fsm.Command) (fsm.Result, *fsm.Decision) {
	n.t.Helper()
	ctx, cancel := nodetest.WithElasticTimeout(n.t.Context(), time.Minute)
	defer cancel()
	d, err := n.Propose(ctx, []*fsm.Command{c}, 0)
	if err != nil {
		n.t.Fatal(err)
	}
	return d.Results[0], d
}

func (n *archivingNode) reserve(namespace, key string) fsm.Result {
	n.t.Helper()
	r, _ := n.propose(&fsm.Command{
		Op: fsmpb.Op_OP_RESERVE, Namespace: namespace, Key: key, RequestDigest: "sha256-0",
		AttemptId: fmt.Sprint("attempt-", time.Now().UnixNano()), LeaseUs: time.Second.Microseconds(),
	})
	return r
}

// commitKeyAndAwaitArchive reserves and commits a key, and waits until the archive has it in a segment.
func (n *archivingNode) commitKeyAndAwaitArchive(namespace, key string) *fsm.Decision {
	n.t.Helper()
	granted := n.reserve(namespace, key)
	if granted.Outcome != fsm.OutcomeReserved {
		n.t.Fatalf("reserve of %s: %+v, want a grant", key, granted)
	}
	_, d := n.propose(&fsm.Command{Op: fsmpb.Op_OP_COMMIT, Namespace: namespace, Key: key, Token: granted.Record.Token, OutcomeDigest: "o"})
	n.waitUntilArchived(d.Index)
	return d
}

// startArchivingNode returns when the node's first base is in the archive.
func startArchivingNode(t *testing.T, dataDir, url string) *archivingNode {
	t.Helper()
	to, err := target.Open(url)
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	node, err := cluster.Open(t.Context(), cluster.Config{
		NodeID: "n1", DataDir: dataDir, Listener: l, Multiplier: 2, Archive: &archive.Settings{Target: to},
		OnHalt: func(e *cluster.HaltError) { t.Errorf("the node halted: %v", e) },
	})
	if err != nil {
		t.Fatal(err)
	}
	n := &archivingNode{Node: node, t: t, stop: sync.OnceFunc(func() { _ = node.Close(context.Background()) })}
	t.Cleanup(n.stop)
	n.waitUntilArchived(1)
	n.clusterID = node.Status(t.Context()).ClusterID
	return n
}
