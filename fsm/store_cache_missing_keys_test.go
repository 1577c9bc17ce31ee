package fsm

import (
	"math"
	"testing"
)

// lookupCountingEngine counts the searches for records.
type lookupCountingEngine struct {
	Engine
	searches int
}

func (e *lookupCountingEngine) Get(key, room []byte) ([]byte, bool) {
	if key[0] == kindRecord {
		e.searches++
	}
	return e.Engine.Get(key, room)
}

func TestWithoutTheKeyFilterANewKeyCostsOnlyTwoDiskLookups(t *testing.T) {
	t.Parallel()
	tm, disk := machineWithColdCache(t)
	counted := &lookupCountingEngine{Engine: disk.Engine}
	disk.Engine = counted
	claim := reserveCmd("new-key-1", "a")
	disk.readAhead(tm.m.ColdReads([]*Command{claim}, math.MaxInt))
	tm.m.Replay(claim, tm.now)
	disk.readAhead(tm.m.ColdReadsOfEntry(&Entry{Commands: []*Command{claim}}, math.MaxInt))
	token := tm.mustApply(claim).Record.Token
	if counted.searches != 2 {
		t.Errorf("a new key was searched on the disk %d times, want 2", counted.searches)
	}
	tm.mustApply(commitCmd(claim.Key, token, digestA))
	if _, ok := tm.m.Replay(reserveCmd(claim.Key, "b"), tm.now); !ok {
		t.Error("the duplicate of a key that was recently missing is not replayed from memory")
	}
}

func TestKeyWronglyCachedAsMissingIsNotGrantedAgain(t *testing.T) {
	t.Parallel()
	tm, _ := machineWithColdCache(t)
	tm.m.store.misses.add(appendRecordID(nil, "default", "order-0001"))
	if r := tm.mustApply(reserveCmd("order-0001", "b")); r.Outcome != OutcomeReplayed {
		t.Errorf("reserve of a committed key that the cache of missing keys lists: outcome = %v, want replayed",
			r.Outcome)
	}
}
