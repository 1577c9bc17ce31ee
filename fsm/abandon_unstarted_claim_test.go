package fsm

import (
	"testing"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// abandonOf returns the command that abandons what the reserve c may have claimed.
func abandonOf(c *Command) *Command {
	return &Command{
		Op: fsmpb.Op_OP_ABANDON, Namespace: c.Namespace, Key: c.Key, Fingerprint: c.Fingerprint, FormerKeys: c.FormerKeys, AttemptId: c.AttemptId,
	}
}

func (g *rig) abandons(c *Command, want Outcome) {
	g.tb.Helper()
	if res := g.must(c); res.Outcome != want {
		g.tb.Fatalf("abandon: %v, want %v", res.Outcome, want)
	}
}

func TestAbandonReleasesTheOwnClaimHoweverLate(t *testing.T) {
	t.Parallel()
	for name, first := range map[string]*Command{"key": reserve(key1, "a"), "fingerprint": trade("trade:x", "a")} {
		t.Run(name, func(t *testing.T) {
			g := newRig(t)
			key := g.must(first).Record.Key
			g.pass(time.Hour).abandons(abandonOf(first), OutcomeReleased)
			g.refused(idem.CodeAttemptSpent, reserve(key, "a"))
			if res := g.must(reserve(key, "b")); res.Outcome != OutcomeReserved {
				t.Errorf("reserve by the next attempt after an abandon: outcome = %v, want reserved", res.Outcome)
			}
			audit(t, g.m)
		})
	}
}

func TestAbandonFindsAClaimUnderAFormerName(t *testing.T) {
	t.Parallel()
	g, _ := lapsedWith(t, retry("a"))
	second := retry("b")
	second.Key, second.FormerKeys = "order-00000002", []string{key1}
	g.must(second)
	g.abandons(abandonOf(second), OutcomeDoubted)
	if r := g.rec(key1); r.Status != Pending || !r.Doubted() {
		t.Errorf("a redrive that is abandoned must be uncertain: %+v", r)
	}
}

func TestM_AbandonTouchesNoOtherAttempt(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	g.namespace("default", rerunBoth())
	g.abandons(abandonOf(reserve(key1, "late")), OutcomeUnclaimed)
	if _, made := g.m.Record("default", key1); made {
		t.Fatal("abandon has made a record")
	}
	holder := g.must(reserve(key1, "a")).Record
	for _, after := range []time.Duration{0, time.Hour} { // later a reserve would take the key over
		g.pass(after).abandons(abandonOf(reserve(key1, "late")), OutcomeUnclaimed)
		if r := g.rec(key1); r.Version != holder.Version {
			t.Fatalf("the claim of another attempt has changed: %+v", r)
		}
	}
}

func TestM_AbandonIsRefusedAfterARestore(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	g.must(&Command{Op: fsmpb.Op_OP_LEVEL, Level: Level})
	before, after := reserve(key1, "a"), reserve("order-00000002", "b")
	g.must(before)
	g.restore()
	g.pass(time.Second).must(open("default"))
	g.pass(time.Second).must(after)
	g.refused(idem.CodeStaleToken, abandonOf(before))
	g.abandons(abandonOf(after), OutcomeReleased)
}

// A new client knows no generation, and an older one may know that before the last restore.
func TestAnAbandonMayOvertakeItsReserveAfterARestore(t *testing.T) {
	t.Parallel()
	for _, level := range []uint32{earlyAbandonLevel - 1, earlyAbandonLevel} {
		for known := range uint64(2) {
			g := newRig(t)
			g.must(&Command{Op: fsmpb.Op_OP_LEVEL, Level: level})
			g.restore()
			g.restore()
			g.pass(time.Second).must(open("default"))
			late := reserve(key1, "a")
			early := abandonOf(late)
			early.Generation = known
			if level < earlyAbandonLevel {
				g.refused(idem.CodeStaleToken, early)
			} else {
				g.abandons(early, OutcomeUnclaimed)
			}
			g.pass(time.Second).must(late)
			g.abandons(early, OutcomeReleased)
		}
	}
}

func TestSentKeyIsKeptUntilTheAttemptIsSettled(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(token uint64) *Command{
		"commit":  func(token uint64) *Command { return commit(key1, token, "d") },
		"release": func(token uint64) *Command { return release(key1, token) },
		"resolve": func(token uint64) *Command { return resolve(key1, token, fsmpb.Verdict_VERDICT_NOT_APPLIED) },
	} {
		t.Run(name, func(t *testing.T) {
			g, plain := newRig(t), newRig(t)
			g.namespace("default", rerunBoth())
			plain.namespace("default", rerunBoth())

			c := reserve(key1, "a")
			c.SentKey = "order 7"
			r := g.must(c).Record
			if Size(r) != Size(plain.must(reserve(key1, "a")).Record) {
				t.Error("the sent key counts towards the quota")
			}
			if g.m.StateHash() == plain.m.StateHash() {
				t.Error("the sent key is not in the state hash")
			}

			g.must(doubt(key1, r.Token))
			if g.m = restored(t, snapshotOf(t, g.m)); g.rec(key1).SentKey != "order 7" {
				t.Errorf("uncertain record after a snapshot: sent key = %q, want %q", g.rec(key1).SentKey, c.SentKey)
			}
			if g.pass(time.Hour).must(end(r.Token)); g.rec(key1).SentKey != "" {
				t.Error("the sent key outlasts its attempt")
			}
		})
	}
}
