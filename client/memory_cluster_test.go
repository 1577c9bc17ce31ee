package client_test

import (
	"context"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/httpapi"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/memnode"
)

// memoryCluster is the real state machine behind the real API, but without a log: each node
// decides at once. Its clock is wrong by years, so that a client that relies on
// absolute times fails.
type memoryCluster struct {
	*memnode.Node
	mu          sync.Mutex // guards all below
	machine     *fsm.Machine
	began       time.Time     // start of lease time
	logTimeJump time.Duration // how far log time has jumped
	fault       error         // returned instead of every decision
	members     []idem.NodeStatus
}

const clockOffset = 26 * 365 * 24 * time.Hour

func newMemoryCluster() *memoryCluster {
	mc := &memoryCluster{machine: fsm.New(fsm.NewMemory()), began: time.Now()}
	mc.Node = memnode.New(&mc.mu, mc.machine, mc.currentMoment, func([]*fsm.Command) error { return mc.fault })
	return mc
}

func (mc *memoryCluster) currentMoment() fsm.Moment {
	return fsm.Moment{Time: fsm.TimeOf(time.Now().Add(clockOffset + mc.logTimeJump)), Lease: fsm.LeaseTime(time.Since(mc.began).Microseconds())}
}

// clusterNode is one node of the cluster.
type clusterNode struct {
	*memoryCluster
	id string
}

func (n clusterNode) ID() string { return n.id }

func (mc *memoryCluster) Status(context.Context) idem.ClusterStatus {
	mc.mu.Lock()
	defer mc.mu.Unlock()
	leader := "n1"
	return idem.ClusterStatus{ClusterID: "c1", Leader: &leader, Nodes: mc.members}
}

func (mc *memoryCluster) MembersTag() string {
	mc.mu.Lock()
	defer mc.mu.Unlock()
	tag := ""
	for _, m := range mc.members {
		tag += m.HTTPAddress + " "
	}
	return tag
}

func (mc *memoryCluster) setFault(err error) {
	mc.mu.Lock()
	mc.fault = err
	mc.mu.Unlock()
}

// nodeHandler returns the HTTP API of the node id.
func (mc *memoryCluster) nodeHandler(id string) http.Handler {
	return httpapi.New(httpapi.Options{Node: clusterNode{mc, id}})
}

// storedRecord returns the stored record of key.
func (mc *memoryCluster) storedRecord(t testing.TB, key string) *fsm.Record {
	t.Helper()
	mc.mu.Lock()
	defer mc.mu.Unlock()
	r, ok := mc.machine.Record("default", key)
	if !ok {
		t.Fatalf("the cluster has no record of key %s", key)
	}
	return r
}

// keyStatus returns the status of key as callers see it.
func (mc *memoryCluster) keyStatus(t testing.TB, key string) string {
	t.Helper()
	r := mc.storedRecord(t, key)
	mc.mu.Lock()
	defer mc.mu.Unlock()
	s, _, _ := mc.machine.ViewStatus(r, mc.currentMoment())
	return s
}

func (mc *memoryCluster) assertStatus(t testing.TB, key, status string) {
	t.Helper()
	if got := mc.keyStatus(t, key); got != status {
		t.Errorf("in the cluster, key %s has the status %s, want %s", key, got, status)
	}
}
