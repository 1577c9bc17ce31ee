package fsm

import (
	"testing"
	"time"
)

func TestRecordKeepsTheDigestVersionOfTheClaimThatFormedItsDigests(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		first, second, want uint32
		unbound             bool
		credentials         string
	}{
		"both name it":                  {first: 2, second: 2, want: 2},
		"it may have adopted a digest":  {first: 0, second: 2, want: 0},
		"an older client claims again":  {first: 2, second: 0, want: 0},
		"the key was unbound":           {first: 0, second: 2, want: 2, unbound: true},
		"it brings its own credentials": {first: 0, second: 2, want: 2, credentials: "cookies"},
	} {
		t.Run(name, func(t *testing.T) {
			tm := newTestMachine(t)
			first, second := reserveCmd(key1, "a"), reserveCmd(key1, "b")
			first.DigestVersion, second.DigestVersion, second.CredentialDigest = c.first, c.second, c.credentials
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
