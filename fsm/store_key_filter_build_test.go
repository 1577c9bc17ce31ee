package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
)

func neverStop() bool { return false }

// reopenCopyWithChanges returns a machine without a filter, on a copy of the state that changes have altered.
func reopenCopyWithChanges(t *testing.T, m *Machine, changes ...Change) *Machine {
	t.Helper()
	engine := m.store.engine.Freeze().(memoryEngine)
	engine.Commit(changes)
	again, _, err := Open(engine)
	if err != nil {
		t.Fatal(err)
	}
	return again
}

// storedEntriesOfKind returns all keys of one kind, with their values.
func storedEntriesOfKind(m *Machine, kind byte) (found []Change) {
	m.store.engine.Scan(prefixSpan([]byte{kind}), func(key, value []byte) bool {
		found = append(found, Change{bytes.Clone(key), bytes.Clone(value)})
		return true
	})
	return found
}

// A key that the filter lacks is granted a second time. The log goes on during each build.
func TestKeyFilterBuiltFromIndexesContainsEveryKey(t *testing.T) {
	t.Parallel()
	seen := map[Status]int{}
	for seed := range uint64(6) {
		rnd := rand.New(rand.NewPCG(seed, 66))
		tm := newTestMachine(t)
		step := func() { tm.m.Apply(tm.m.Index()+1, advanceClockAndDrawEntry(rnd, tm)) }
		for range 150 {
			step()
			tm.m = reopenCopyWithChanges(t, tm.m)
			f := tm.m.Fill()
			step()
			if whole, err := f.ReadIndexes(neverStop); !whole || err != nil {
				t.Fatalf("seed %d, index %d: ReadIndexes = %t, %v; want it complete", seed, tm.m.Index(), whole, err)
			}

			step()
			tm.m.Filled(f)
			for _, c := range storedEntriesOfKind(tm.m, kindRecord) {
				seen[unpackRecord(c.Value, "", "").Status]++
				if !tm.m.store.filter.mayContain(xxh64(c.Key[1:])) {
					t.Fatalf("seed %d, index %d: the filter lacks %q", seed, tm.m.Index(), c.Key[1:])
				}
			}

			step()
			if whole, err := f.CheckRecords(neverStop); !whole || err != nil {
				t.Fatalf("seed %d, index %d: CheckRecords = %t, %v; want it complete", seed, tm.m.Index(), whole, err)
			}
		}
	}

	for _, status := range []Status{Pending, Committed, Failed, Released, Cancelled} {
		if seen[status] == 0 {
			t.Errorf("the random logs have made no %s record, so that status is not tested", statusText(status))
		}
	}
}

// machineWithSettledAndPending has so many settled records, and as many pending ones.
func machineWithSettledAndPending(t *testing.T, records int) *Machine {
	tm := newTestMachine(t)
	for i := range records {
		key := fmt.Sprint("settled-", i)
		tm.mustApply(commitCmd(key, tm.mustApply(reserveCmd(key, "a")).Record.Token, "digest"))
		tm.mustApply(reserveCmd(fmt.Sprint("pending-", i), "a"))
	}
	return tm.m
}

func TestBuildingTheKeyFilterFindsDamage(t *testing.T) {
	t.Parallel()
	m := machineWithSettledAndPending(t, 3)
	removals, claims, records := storedEntriesOfKind(m, kindRemoval), storedEntriesOfKind(m, kindPending), storedEntriesOfKind(m, kindRecord)
	pending, settled := records[0], records[len(records)-1]
	renamed := func(c Change) Change { return Change{append(bytes.Clone(c.Key), 'x'), c.Value} }

	for name, c := range map[string]struct {
		damage []Change
		at     string
	}{
		"a lost removal":             {[]Change{{Key: removals[1].Key}}, "indexes"},
		"a claim's lost index entry": {[]Change{{Key: claims[1].Key}}, "indexes"},
		"a lost claim":               {[]Change{{Key: pending.Key}}, "indexes"},
		"an index entry, no claim":   {[]Change{renamed(claims[1])}, "indexes"},
		"one removal for another":    {[]Change{{Key: removals[0].Key}, renamed(removals[1])}, "indexes"},
		"a removal with other key":   {[]Change{{Key: removals[1].Key}, renamed(removals[1])}, "records"},
		"a lost settled record":      {[]Change{{Key: settled.Key}}, "records"},
		"a changed settled record":   {[]Change{{settled.Key, pending.Value}}, "records"},
		"an extra record":            {[]Change{renamed(settled)}, "records"},
	} {
		f := reopenCopyWithChanges(t, m, c.damage...).Fill()
		at := "indexes"
		_, err := f.ReadIndexes(neverStop)
		if err == nil {
			at = "records"
			_, err = f.CheckRecords(neverStop)
		}
		if !errors.Is(err, ErrDamaged) || at != c.at {
			t.Errorf("%s: %v in the %s, want damage in the %s", name, err, at, c.at)
		}

		_, err = reopenCopyWithChanges(t, m, c.damage...).CheckRecords(func(int64) bool { return false })
		if inRecords := c.damage[0].Key[0] == kindRecord; errors.Is(err, ErrDamaged) != inRecords {
			t.Errorf("%s: CheckRecords alone = %v; want ErrDamaged: %t", name, err, inRecords)
		}
	}
}

// What a stopped build has read is neither a filter nor damage, even if stop says so only once.
func TestStoppedKeyFilterBuildIsIncomplete(t *testing.T) {
	t.Parallel()
	m := machineWithSettledAndPending(t, verifyBatch+1)
	for stopAt := 1; stopAt <= 3; stopAt++ {
		for name, read := range map[string]func(*Filling, func() bool) (bool, error){"indexes": (*Filling).ReadIndexes, "records": (*Filling).Run} {
			asked := 0
			whole, err := read(reopenCopyWithChanges(t, m).Fill(), func() bool { asked++; return asked == stopAt })
			if whole || err != nil {
				t.Errorf("key filter from the %s, stopped at poll %d: complete = %t, error = %v; "+
					"want false and no error", name, stopAt, whole, err)
			}
		}
	}
}
