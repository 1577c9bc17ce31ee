package fsm

import (
	"testing"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
)

func TestRecordKeepsTheDigestVersionOfTheClaimThatFormedItsDigests(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		first, second, want uint32
		unbound, effectID   bool
		otherRequest        bool
	}{
		"both name it":                            {first: 2, second: 2, want: 2},
		"it may have adopted a digest":            {first: 0, second: 2, want: 0},
		"an older client claims again":            {first: 2, second: 0, want: 0},
		"the key was unbound":                     {first: 0, second: 2, want: 2, unbound: true},
		"only the old digest keeps the effect id": {first: 0, second: 2, want: 0, unbound: true, effectID: true},
		"another request gets another effect id":  {first: 0, second: 2, want: 2, unbound: true, effectID: true, otherRequest: true},
	} {
		t.Run(name, func(t *testing.T) {
			tm := newTestMachine(t)
			tm.mustApply(&Command{Op: fsmpb.Op_OP_LEVEL, Level: Level})
			first, second := reserveCmd(key1, "a"), reserveCmd(key1, "b")
			first.DigestVersion, second.DigestVersion, second.CredentialDigest = c.first, c.second, "a refreshed token"
			if c.effectID {
				first.RedriveForUs, second.RedriveForUs = Micros(time.Hour), Micros(time.Hour)
			}
			if c.otherRequest {
				second.RequestDigest = "another request"
			}
			release := releaseCmd(key1, tm.mustApply(first).Record.Token)
			release.Unbound = c.unbound
			tm.mustApply(release)
			tm.advanceClock(time.Second).mustApply(commitCmd(key1, tm.mustApply(second).Record.Token, "d"))

			if tm.m = loadSnapshot(t, snapshotOf(t, tm.m)); tm.mustGetRecord(key1).DigestVersion != c.want {
				t.Errorf("digest version = %d, want %d", tm.mustGetRecord(key1).DigestVersion, c.want)
			}
		})
	}
}

func TestDigestVersionIsInTheStateHash(t *testing.T) {
	t.Parallel()
	named, plain, c := newTestMachine(t), newTestMachine(t), reserveCmd(key1, "a")
	plain.mustApply(reserveCmd(key1, "a"))
	c.DigestVersion = 2
	if named.mustApply(c); named.m.StateHash() == plain.m.StateHash() {
		t.Error("records with different digest versions have the same hash")
	}
}
