package fsm

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/onced/onced/fsm/fsmpb"
)

// An attempt that released the key, or lost it, is never granted it again, however
// many attempts came after it. A delayed copy of the first of three attempts once ran.
func TestRule_EarlierAttemptsAreNotGrantedTheKeyAgain(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.putNamespace("default", rerunPolicy())
	endings := []func(r *Record){
		func(r *Record) { tm.mustApply(releaseCmd(key1, r.Token)) },
		func(r *Record) { tm.advanceClock(time.Minute) }, // taken over
		func(r *Record) {
			tm.advanceClock(time.Minute).mustApply(resolveCmd(key1, r.Token, fsmpb.Verdict_VERDICT_NOT_APPLIED))
		},
		func(r *Record) { tm.mustApply(commitCmd(key1, r.Token, "o1")); tm.advanceClock(24 * time.Hour) }, // replaced after its ttl
	}

	for i := range 3 * len(endings) {
		endings[i%len(endings)](tm.mustApply(reserveCmd(key1, fmt.Sprint("attempt", i))).Record)
		for old := max(0, i-maxSpentAttempts+1); old <= i; old++ {
			c := reserveCmd(key1, fmt.Sprint("attempt", old))
			if old == i && i%len(endings) != 0 && i%len(endings) != 2 {
				continue // the last one still has the claim, or has the outcome
			}
			tm.mustRefuse("idempotency_attempt_spent", c)
		}
		if i%5 == 0 {
			tm.m = loadSnapshot(t, snapshotOf(t, tm.m))
		}
	}

	// While another attempt holds the key, a spent one does not wait for it either.
	tm.mustApply(reserveCmd(key1, "holder"))
	tm.mustRefuse("idempotency_attempt_spent", reserveCmd(key1, "attempt11"))
	assertIndexesAndCountsConsistent(t, tm.m)
}

func TestReturnedRecordIsNotChangedByALaterCommit(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	r := tm.mustApply(reserveCmd(key1, "a")).Record
	was := *r
	tm.mustApply(commitCmd(key1, r.Token, "o1"))
	if !cmp.Equal(*r, was) {
		t.Fatal("a record that was handed out has changed")
	}
}

// The holder of an exclusive claim may go on after its lease.
func TestRule_ClaimIsExclusiveOnlyIfNoRetryGetsTheKey(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		policy   *fsmpb.PolicyPatch
		window   time.Duration
		released bool
	}{
		"plain":       {},
		"under rerun": {policy: rerunPolicy()},
		"redrivable":  {window: time.Hour},
		"released":    {released: true},
	} {
		tm := newTestMachine(t)
		tm.putNamespace("default", c.policy)
		r := tm.mustApply(reserveCmdWithRedriveWindow("a", c.window, time.Second)).Record
		if c.released {
			r = tm.mustApply(releaseCmd(key1, r.Token)).Record
		}

		retry := tm.advanceClock(time.Minute).apply(reserveCmdWithRedriveWindow("b", c.window, time.Second))
		if want := retry.Outcome != OutcomeReserved; r.Exclusive() != want {
			t.Errorf("claim that is %s: exclusive = %t, want %t, since a retry is %s", name, r.Exclusive(), want, resultName(retry))
		}
	}
}
