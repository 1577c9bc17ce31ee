package fsm

import (
	"bytes"
	"crypto/sha256"
	"math"
	"testing"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
)

func replayCountsCmd(node string, seq uint64, counts ...*fsmpb.ReplayCount) *Command {
	return &Command{Op: fsmpb.Op_OP_REPLAYS, Replays: &fsmpb.ReplayBatch{NodeId: node, Sequence: seq, Counts: counts}}
}

func TestRepeatedBatchOfReplayCountsIsCountedOnce(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.putNamespace("default", rerunPolicy())
	reserveAndSettle(tm, key1, fsmpb.Op_OP_COMMIT)
	r := tm.mustGetRecord(key1)
	count := func(n uint64, at Time) *fsmpb.ReplayCount {
		return &fsmpb.ReplayCount{Namespace: "default", Key: key1, Token: r.Token, Count: n, LastUs: int64(at)}
	}
	check := func(replays uint64, last Time) {
		t.Helper()
		if n := tm.mustGetRecord(key1); n.Replays != replays || n.LastReplayedAt != last || n.Version != r.Version ||
			n.ExpiresAt != r.ExpiresAt {
			t.Fatalf("record = %+v, want %d replays, the last at %d, and the same version and expiry", n, replays, last)
		}
		assertIndexesAndCountsConsistent(t, tm.m)
	}
	tm.advanceClock(time.Minute)
	tm.mustApply(reserveCmd(key1, "b")) // the log answers it, and the node that serves it counts
	check(0, 0)
	tm.mustApply(replayCountsCmd("n1", 5, count(3, t0+7)))
	check(3, t0+7)
	for _, seq := range []uint64{5, 4, 0} { // repeats and late copies
		if res := tm.mustApply(replayCountsCmd("n1", seq, count(3, t0+9))); res.Changed {
			t.Errorf("sequence %d is counted again", seq)
		}
	}
	check(3, t0+7)
	tm.mustApply(replayCountsCmd("n2", 1, count(1, t0+5))) // each node has its own sequence

	check(4, t0+7)
	if tm.m.ReplaySequence("n1") != 5 || tm.m.ReplaySequence("n2") != 1 || tm.m.ReplaySequence("n3") != 0 {
		t.Error("the replay sequences of n1, n2 and n3 are not 5, 1 and 0")
	}
	tm.mustApply(replayCountsCmd("n1", 6, count(math.MaxUint64, tm.now+99), nil,
		&fsmpb.ReplayCount{Namespace: "x", Key: key1, Count: 1}, &fsmpb.ReplayCount{Namespace: "default", Key: "x", Count: 1}))
	check(math.MaxUint64, tm.now)
	// Replays do not count for a later claim.
	tm.advanceClock(24 * time.Hour)
	reserveAndSettle(tm, key1, fsmpb.Op_OP_COMMIT)
	tm.mustApply(replayCountsCmd("n1", 7, count(9, tm.now)))
	if n := tm.mustGetRecord(key1); n.Replays != 0 {
		t.Fatalf("record of a later claim = %+v, want no replays of the earlier one counted", n)
	}
	tm.m = loadSnapshot(t, snapshotOf(t, tm.m))
	if res := tm.mustApply(replayCountsCmd("n1", 7)); res.Changed || tm.m.ReplaySequence("n1") != 7 {
		t.Error("the replay sequence of n1 was lost in a snapshot")
	}
	tm.mustRefuse("invalid_request", replayCountsCmd("", 8))
	tm.mustRefuse("invalid_request", &Command{Op: fsmpb.Op_OP_REPLAYS})
}

func TestNodeInfoIsStoredAndUpdated(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	info := func(id, addr string) *Command {
		return &Command{Op: fsmpb.Op_OP_NODE_INFO, Node: &fsmpb.Node{Id: id, HttpAddress: addr, Version: "1"}}
	}
	tm.mustApply(info("n2", "b"))
	tm.mustApply(replayCountsCmd("n1", 3))
	v := tm.m.View()
	tm.mustApply(info("n1", "a"))
	if res := tm.mustApply(info("n1", "a")); res.Changed {
		t.Error("a repeat of the same node info reports a change")
	}
	tm.mustApply(info("n1", "c"))
	if n := tm.m.Nodes(); len(n) != 2 || n[0].Node.Id != "n1" || n[0].Node.HttpAddress != "c" || n[1].Node.Id != "n2" ||
		tm.m.ReplaySequence("n1") != 3 {
		t.Errorf("nodes = %v, want n1 with its new address and its replay sequence, then n2", n)
	}
	var b bytes.Buffer
	if _, err := v.WriteTo(&b); err != nil || loadSnapshot(t, b.Bytes()).Nodes()[0].Node.HttpAddress != "" {
		t.Error("a view cannot be written, or shows node info from after it was taken")
	}
	tm.mustRefuse("invalid_request", info("", "a"))
	tm.mustRefuse("invalid_request", &Command{Op: fsmpb.Op_OP_NODE_INFO})
	assertIndexesAndCountsConsistent(t, tm.m)
}

func hashJoinToken(token string) []byte {
	sum := sha256.Sum256([]byte(token))
	return sum[:]
}

func TestNodeJoinsOnlyOnceAndOnlyByInvitation(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	info := func(id, instance, address string) *Command {
		return &Command{Op: fsmpb.Op_OP_NODE_INFO, Node: &fsmpb.Node{Id: id, Instance: instance, PeerAddress: address}}
	}
	invite := func(id, address, token string) *Command {
		return &Command{
			Op: fsmpb.Op_OP_NODE_WISH, Node: &fsmpb.Node{Id: id, PeerAddress: address}, Wish: fsmpb.NodeWish_NODE_WISH_VOTER,
			Join: &fsmpb.Secret{Sha256: hashJoinToken(token), EndsAtUs: int64(tm.now.Add(time.Hour))},
		}
	}
	wish := func(id string, w fsmpb.NodeWish) *Command {
		return &Command{Op: fsmpb.Op_OP_NODE_WISH, Node: &fsmpb.Node{Id: id}, Wish: w}
	}
	join := func(id, instance, token string) *Command {
		return &Command{
			Op: fsmpb.Op_OP_NODE_JOIN, Node: &fsmpb.Node{Id: id, Instance: instance, PeerAddress: "h4:1"},
			Join: &fsmpb.Secret{Sha256: hashJoinToken(token)},
		}
	}
	tm.mustApply(info("n1", "disk 1", "h1:1"))
	tm.mustRefuse("node_conflict", invite("n1", "h4:1", "t"))
	tm.mustRefuse("node_conflict", invite("n4", "h1:1", "t"))
	tm.mustRefuse("forbidden", join("n4", "disk 4", "t"))

	first := invite("n4", "h4:1", "t")
	tm.mustApply(first)
	if res := tm.mustApply(first); res.Changed {
		t.Error("a repeated invitation has changed the state")
	}
	tm.mustApply(invite("n4", "h4:1", "t2")) // the first token was lost
	tm.mustRefuse("forbidden", join("n4", "disk 4", "t"))
	elsewhere := join("n4", "disk 4", "t2")
	elsewhere.Node.PeerAddress = "h1:1"
	tm.mustRefuse("node_conflict", elsewhere)
	tm.mustApply(join("n4", "disk 4", "t2"))
	joined := tm.m.Node("n4").Joined
	if res := tm.mustApply(join("n4", "disk 4", "t2")); res.Changed || joined != tm.m.Index()-1 {
		t.Errorf("joined at index %d, repeated at %d, changed %v; want the first join's index and no change",
			joined, tm.m.Index(), res.Changed)
	}
	tm.mustRefuse("forbidden", join("n4", "another disk", "t2"))
	tm.mustRefuse("node_conflict", info("n4", "another disk", "h4:1"))
	tm.mustRefuse("node_conflict", invite("n4", "h4:1", "t3"))

	// The id is free once the node is out, and its disk is remembered until the new
	// one joins.
	tm.mustApply(wish("n4", fsmpb.NodeWish_NODE_WISH_OUT))
	if w := tm.m.Node("n4").Wish; w != fsmpb.NodeWish_NODE_WISH_VOTER {
		t.Errorf("wish after OUT without an earlier GONE = %v, want it still a voter", w)
	}
	tm.mustApply(wish("n4", fsmpb.NodeWish_NODE_WISH_GONE))
	tm.mustRefuse("node_conflict", invite("n4", "h4:1", "t3"))
	tm.mustApply(wish("n4", fsmpb.NodeWish_NODE_WISH_OUT))
	tm.mustApply(invite("n4", "h4:1", "t3"))
	if n := tm.m.Node("n4"); n.Node.Instance != "disk 4" || n.Joined != 0 {
		t.Errorf("node invited again = %v, want its old disk remembered, and not yet joined", n)
	}
	tm.advanceClock(2 * time.Hour)
	tm.mustRefuse("forbidden", join("n4", "disk 5", "t3"))

	tm.mustApply(&Command{Op: fsmpb.Op_OP_NODE_DRAIN, Node: &fsmpb.Node{Id: "n1"}, Hold: true})
	if !tm.m.Node("n1").Draining {
		t.Error("the node is not draining after a drain")
	}
	tm.mustRefuse("invalid_request", wish("", fsmpb.NodeWish_NODE_WISH_GONE))
	tm.mustRefuse("invalid_request", wish("n9", fsmpb.NodeWish_NODE_WISH_VOTER))
	assertIndexesAndCountsConsistent(t, tm.m)
}
