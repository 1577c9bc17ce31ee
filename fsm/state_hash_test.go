package fsm

import (
	"testing"

	"github.com/onced/onced/fsm/fsmpb"
)

func TestStateHashInATickRevealsADivergedReplica(t *testing.T) {
	t.Parallel()
	tm, replica := newTestMachine(t), newTestMachine(t)
	tick := func(tm *testMachine, index, hash uint64) {
		tm.mustApply(&Command{Op: fsmpb.Op_OP_TICK, CheckIndex: index, CheckHash: hash})
	}
	both := func(c *Command) { tm.mustApply(c); replica.mustApply(c) }

	both(reserveCmd(key1, "a"))
	tick(tm, 0, 0)
	tick(replica, 0, 0)
	i, hash := tm.m.LastTick()
	if i != 2 || hash != tm.m.StateHash() {
		t.Fatalf("LastTick = %d, %x; want index 2 and the state hash %x", i, hash, tm.m.StateHash())
	}

	both(cancelCmd("order-00000002"))
	tick(replica, i, hash)
	if _, _, _, ok := replica.m.Diverged(); ok {
		t.Fatal("equal replicas diverge")
	}
	tick(replica, 1, 99) // there was no such tick
	if _, _, _, ok := replica.m.Diverged(); ok {
		t.Fatal("diverged at an index that was not recorded")
	}

	tick(replica, i, hash+1)
	tick(replica, i, hash+2)
	if at, ours, theirs, ok := replica.m.Diverged(); !ok || at != i || ours != hash || theirs != hash+1 {
		t.Fatalf("Diverged = index %d, ours %x, theirs %x, %v; want %d, %x, %x, true",
			at, ours, theirs, ok, i, hash, hash+1)
	}

	// A restored machine knows the last tick.
	r := loadSnapshot(t, snapshotOf(t, tm.m))
	r.Apply(9, &Entry{Commands: []*Command{{Op: fsmpb.Op_OP_TICK, CheckIndex: i, CheckHash: 1}}})
	if _, _, _, ok := r.Diverged(); !ok {
		t.Fatal("a machine restored from a snapshot misses a divergence at its last tick")
	}

	// Only the oldest ticks are forgotten.
	for range ticksKept {
		tick(tm, 0, 0)
	}
	tick(tm, i, 1)
	if _, _, _, ok := tm.m.Diverged(); ok || len(tm.m.ticks) != ticksKept {
		t.Fatal("the machine does not keep exactly the last ticksKept ticks")
	}
	tick(tm, tm.m.ticks[0].index, 1)
	if _, _, _, ok := tm.m.Diverged(); !ok {
		t.Fatal("a divergence at the oldest kept tick is missed")
	}
}
