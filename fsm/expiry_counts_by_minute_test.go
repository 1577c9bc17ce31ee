package fsm

import (
	"fmt"
	"maps"
	"testing"
	"time"
)

// assertOutcomeCountsByExpiry compares the counts of a namespace, stored and in memory, with those of its
// records. They are outside of the state hash, so nothing else would notice an error.
func assertOutcomeCountsByExpiry(tb testing.TB, m *Machine, namespace string, want map[int64]outcomeCounts) {
	tb.Helper()
	stored := map[int64]outcomeCounts{}
	m.store.engine.Scan(timeIndexID{kindExpiring, namespace}.span(), func(key, value []byte) bool {
		_, at, _ := splitTimeIndexKey(key)
		stored[at] = decodeOutcomeCounts(value)
		return true
	})
	if !maps.Equal(stored, want) {
		tb.Fatalf("namespace %s: stored expiry counts by minute = %v, want %v as in its records",
			namespace, stored, want)
	}
	for _, later := range []time.Duration{0, time.Minute, time.Hour, 400 * 24 * time.Hour} {
		now := m.now.Add(later)
		var ended outcomeCounts
		for at, e := range want {
			if Time(at+1)*minute <= now {
				ended = ended.plus(e)
			}
		}
		if got := m.namespaces[namespace].expiries.countExpiredBy(now); got != ended {
			tb.Fatalf("namespace %s: outcomes counted as expired in %v = %v, want %v", namespace, later, got, ended)
		}
	}
}

func TestPastMinutesOfExpiryCountsTakeNoMemory(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.putNamespace("team", nil)
	const minutes, ttl = 300, 10
	for i := range minutes {
		tm.advanceClock(time.Minute)
		for _, namespace := range []string{"default", "team"} {
			claim := reserveCmd(fmt.Sprintf("order-%08d", i), "a")
			claim.Namespace, claim.TtlUs = namespace, Micros(ttl*time.Minute)
			done := commitCmd(claim.Key, tm.mustApply(claim).Record.Token, digestA)
			done.Namespace = namespace
			tm.mustApply(done)
		}
	}

	opened, _, err := Open(tm.m.store.engine)
	if err != nil {
		t.Fatal(err)
	}
	for name, m := range map[string]*Machine{"running": tm.m, "opened": opened, "restored": loadSnapshot(t, snapshotOf(t, tm.m))} {
		for _, nsc := range m.namespaces {
			if kept := cap(nsc.expiries.coming) + len(nsc.expiries.added); kept > 3*ttl {
				t.Errorf("%s machine: expiry counts for %d minutes of namespace %s are in memory, want at most %d",
					name, kept, nsc.ns.Name, 3*ttl)
			}
		}
		if got := m.StatsByNamespace(tm.logAndLeaseTime())["team"]; got.Expired != minutes-ttl-1 || got.Committed != ttl+1 {
			t.Errorf("%s machine: stats = %+v, want %d expired and %d committed", name, got, minutes-ttl-1, ttl+1)
		}
		assertIndexesAndCountsConsistent(t, m)
	}

	tm.advanceClock(7*24*time.Hour - time.Hour)
	if tm.mustApply(sweepCmd(101)).Removed != 101 {
		t.Fatal("the oldest records were not swept")
	}
	assertIndexesAndCountsConsistent(t, tm.m)
}
