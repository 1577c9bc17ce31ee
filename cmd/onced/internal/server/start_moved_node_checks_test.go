package server

import (
	"context"
	"net"
	"strings"
	"testing"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/internal/lab/nodetest"
)

func TestCopiedNodeRefusesToStartWhileItsOriginalRuns(t *testing.T) {
	t.Parallel()
	port := nodetest.FreePorts(t, 2)
	l, err := net.Listen("tcp", nodetest.Address(port))
	if err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	original, err := cluster.Open(t.Context(), cluster.Config{NodeID: "n1", DataDir: dir, Listener: l, OnHalt: func(*cluster.HaltError) {}})
	if err != nil {
		t.Fatal(err)
	}
	var own cluster.Standing
	nodetest.Eventually(t, "the cluster has an id", func() bool {
		own, _ = cluster.StandingOf(dir)
		return own.ClusterID != ""
	})

	c := Config{NodeID: "n1", DataDir: t.TempDir(), PeerAdvertise: nodetest.Address(port + 1)}
	nodetest.Eventually(t, "the copy is refused", func() bool { // on a busy machine, a survey may time out
		err := c.refuseSelfAtOldAddress(t.Context(), nil, own)
		return err != nil && strings.Contains(err.Error(), "still runs at "+nodetest.Address(port))
	})

	unrelated := own
	unrelated.ClusterID = "another"
	if err := c.refuseSelfAtOldAddress(t.Context(), nil, unrelated); err != nil {
		t.Errorf("start while a node of another cluster has the former address: %v, want no error", err)
	}

	if err := original.Close(context.Background()); err != nil {
		t.Fatal(err)
	}
	if err := c.refuseSelfAtOldAddress(t.Context(), nil, own); err != nil {
		t.Errorf("start at a new address after the original has stopped: %v, want no error", err)
	}
}
