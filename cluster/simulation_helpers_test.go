package cluster

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// withSimCluster opens three nodes in a synctest bubble, on a network without faults,
// waits until they agree, and closes them after f.
func withSimCluster(t *testing.T, f func(t *testing.T, s *simCluster)) {
	t.Helper()
	withSimClusterWrappingLogs(t, nil, f)
}

// withSimClusterWrappingLogs is withSimCluster with wrap around each node's log.
func withSimClusterWrappingLogs(t *testing.T, wrap func(raft.LogStore) raft.LogStore, f func(t *testing.T, s *simCluster)) {
	t.Helper()
	inBubble(t, func(t *testing.T) {
		s := newSimCluster(t, 1)
		s.wrapLogs = wrap
		s.start()
		defer s.stopAll()
		time.Sleep(5 * time.Second)
		f(t, s)
	})
}

// leaderAndFollowers returns the leader and the other nodes.
func (s *simCluster) leaderAndFollowers() (leader *simNode, others []*simNode) {
	for _, x := range s.nodes {
		if x.node.checkIsEstablishedLeader() == nil {
			leader = x
		} else {
			others = append(others, x)
		}
	}
	if leader == nil {
		s.t.Fatal("nobody leads")
	}
	return leader, others
}

func (s *simCluster) restartNodesOneByOne() {
	for _, x := range s.nodes {
		s.stopNode(x, true)
		s.reopenStoppedNode(x)
		s.waitUntil(x.id+" is ready", x.isReady)
	}
}

// setFreeSpace gives the disk of a node so many bytes.
func (n *simNode) setFreeSpace(bytes uint64) {
	n.space.Store(&storage.Space{Free: bytes, Total: 1 << 30})
	n.log.disk.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: bytes, TotalBytes: 1 << 30})
}

func (n *simNode) isReady() bool {
	return !slices.ContainsFunc(n.node.Ready(), func(c idem.Check) bool { return !c.OK })
}

func reserveCmdsForKeyRange(from, to int) (cmds []*fsm.Command) {
	for i := from; i < to; i++ {
		cmds = append(cmds, reserveCmd(fmt.Sprintf("old-key-%06d", i)))
	}
	return cmds
}

// commitKeysThenSlowDiskReads commits so many keys, and leaves them on disks that need some time for a read.
func (s *simCluster) commitKeysThenSlowDiskReads(keys int, read time.Duration) {
	var commits []*fsm.Command
	for _, r := range mustProposeUnrefused(s.t, s.awaitLeader().node, reserveCmdsForKeyRange(0, keys)...) {
		c := commitCmd(r.Record.Key, r.Record.Token)
		c.Response, c.HasResponse = []byte(`{"id":1}`), true
		commits = append(commits, c)
	}
	mustProposeUnrefused(s.t, s.awaitLeader().node, commits...)
	time.Sleep(time.Second)
	s.restartNodesOneByOne()
	s.awaitLeader()
	for _, x := range s.nodes {
		x.state.delay.Store(int64(read))
		x.state.readsUnderLock.Store(0)
	}
}

// commitLargeResponses adds entries of eight large outcomes each, and returns a duplicate of each key.
func commitLargeResponses(t *testing.T, n *Node, entries int, ttl time.Duration) (duplicates []*fsm.Command) {
	t.Helper()
	var cmds []*fsm.Command
	for i := range 8 * entries {
		key := fmt.Sprintf("large-%06d", i)
		r, _ := mustPropose(t, n, reserveCmd(key))
		c := commitCmd(key, r.Record.Token)
		c.Response, c.TtlUs = largeResponse, fsm.Micros(ttl)
		cmds, duplicates = append(cmds, c), append(duplicates, reserveCmd(key))
	}
	if _, err := n.Propose(t.Context(), cmds, 0); err != nil {
		t.Fatal(err)
	}
	return duplicates
}

var largeResponse = bytes.Repeat([]byte{'7'}, 60_000)
