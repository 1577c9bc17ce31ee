package fsm

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

func rigAt(t *testing.T, level uint32) *rig {
	g := newRig(t)
	g.must(&Command{Op: fsmpb.Op_OP_LEVEL, Level: level})
	return g
}

// releasedAt returns a rig one minute after the holder has released a claim with a window
// of one hour, and that claim.
func releasedAt(t *testing.T, level uint32, unbound bool) (*rig, *Record) {
	g := rigAt(t, level)
	g.namespace("default", &fsmpb.PolicyPatch{TtlUs: proto.Int64(Micros(time.Second))})
	first := g.must(retry("a")).Record
	c := release(key1, first.Token)
	c.Unbound = unbound
	g.must(c)
	return g.pass(time.Minute), first
}

func notApplied(token uint64) *Command {
	return resolve(key1, token, fsmpb.Verdict_VERDICT_NOT_APPLIED)
}

func TestKeptEffect_WhoGetsIt(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		level   uint32
		unbound bool
		before  func(*rig, *Command)
		same    bool
	}{
		"the retry":                {4, false, func(*rig, *Command) {}, true},
		"after an unbound release": {4, true, func(*rig, *Command) {}, true},
		"with other credentials":   {4, true, func(_ *rig, c *Command) { c.CredentialDigest = "new" }, true},
		"after a sweep":            {4, false, func(g *rig, _ *Command) { g.must(sweep(MaxSweep)) }, true},
		"from a snapshot":          {4, false, func(g *rig, _ *Command) { g.m = restored(g.tb, snapshotOf(g.tb, g.m)) }, true},
		"the last lease that fits": {4, false, func(g *rig, _ *Command) { g.pass(58*time.Minute + 30*time.Second) }, true},
		"a lease beyond the window": {4, false, func(g *rig, _ *Command) {
			g.pass(58*time.Minute + 30*time.Second + time.Microsecond)
		}, false},
		"a shorter window":  {4, false, func(_ *rig, c *Command) { c.RedriveForUs = Micros(89 * time.Second) }, false},
		"another request":   {4, true, func(_ *rig, c *Command) { c.RequestDigest = bHash }, false},
		"another operation": {4, true, func(_ *rig, c *Command) { c.Operation = "refund" }, false},
		"after a restore":   {4, false, func(g *rig, _ *Command) { g.restore(); g.must(open("default")) }, false},
		"under a new name":  {4, false, func(_ *rig, c *Command) { c.Key, c.FormerKeys = "caller:1:"+key1, []string{key1} }, false},
		"after a claim without redriveFor": {4, false, func(g *rig, _ *Command) {
			g.must(release(key1, g.must(reserve(key1, "plain")).Record.Token))
		}, false},
		"at level 3": {3, false, func(*rig, *Command) {}, false},
	} {
		t.Run(name, func(t *testing.T) {
			g, first := releasedAt(t, c.level, c.unbound)
			next := retry("b")
			c.before(g, next)

			got := g.must(next).Record.Effect
			if c.same && *got != *first.Effect || !c.same && (got.ID == first.Effect.ID || got.From != g.now) {
				t.Errorf("claim after a release: effect = %+v, earlier effect = %+v; want it inherited: %t", got, first.Effect, c.same)
			}
			audit(t, g.m)
		})
	}
}

func TestKeptEffect_TheRecordStaysUntilTheWindowEnds(t *testing.T) {
	t.Parallel()
	g, first := releasedAt(t, 4, false)
	g.now = first.Effect.Until - 1
	early := g.must(sweep(MaxSweep)).Removed
	g.now++
	if late := g.must(sweep(MaxSweep)).Removed; early != 0 || late != 1 {
		t.Errorf("sweeps removed %d released records inside the redrive window and %d at its end, want 0 and 1", early, late)
	}
	if g, _ = releasedAt(t, 3, false); g.must(sweep(MaxSweep)).Removed != 1 {
		t.Error("at level 3 the record outlives its ttl")
	}
}

func TestKeptEffect_TheWindowCountsFromTheFirstAttempt(t *testing.T) {
	t.Parallel()
	g, first := releasedAt(t, 4, false)
	if e := g.must(redriving("b", 10*time.Minute, 30*time.Second)).Record.Effect; e.From != first.Effect.From || e.Until != e.From.Add(10*time.Minute) {
		t.Errorf("inherited effect = %+v, want a window of 10m from the start of the first effect %+v", e, first.Effect)
	}
	g.pass(8*time.Minute+31*time.Second).notRedriven(retry("c"), "after the window")
}

func TestKeptEffect_TheClaimIsNoRedrive(t *testing.T) {
	t.Parallel()
	g, first := releasedAt(t, 4, false)
	g.must(release(key1, g.must(retry("b")).Record.Token))
	r := g.must(fail(key1, g.must(retry("c")).Record.Token, "o1")).Record
	if *r.Effect != *first.Effect || r.Previous.Ended != "released" {
		t.Errorf("after two releases: effect = %+v, previous attempt = %+v; want the first effect, and released", r.Effect, r.Previous)
	}
	for _, e := range g.m.Audit(0, 100) {
		if e.Action == "redrive" {
			t.Errorf("a claim after a release is audited as a redrive: %v", e)
		}
	}
}

func TestKeptEffect_NotAppliedLeadsToANewID(t *testing.T) {
	t.Parallel()
	g := rigAt(t, 4)
	first := g.must(retry("a")).Record
	g.pass(time.Minute).must(forAll(notApplied(first.Token)))
	if e := g.must(retry("b")).Record.Effect; e.ID == first.Effect.ID {
		t.Errorf("effect after not_applied on an uncertain attempt = %+v, want a new id", e)
	}

	g, first = releasedAt(t, 4, true)
	if g.must(notApplied(first.Token)).Changed {
		t.Error("without allAttempts, the released record has changed")
	}
	stale := forAll(notApplied(first.Token))
	stale.ExpectedVersion = first.Version
	g.refused(idem.CodeStaleVersion, stale)
	if res := g.must(forAll(notApplied(first.Token))); !res.Changed || res.Record.Effect != nil || !res.Record.Unbound || res.Record.Resolution.Actor != "ann" {
		t.Errorf("released record after not_applied with allAttempts = %+v, want no effect, unbound, resolved by ann", res.Record)
	}
	if g.must(forAll(notApplied(first.Token))).Changed {
		t.Error("the repeat has changed the record")
	}
	if r := g.must(retry("b")).Record; r.Effect.ID == first.Effect.ID || r.Previous.Ended != "not_applied" {
		t.Errorf("after not_applied on a released key: effect = %+v, previous attempt = %+v; want a new id, not_applied", r.Effect, r.Previous)
	}
	audit(t, g.m)
}

// The key of a fingerprint has the minute in it, and a retry may come in the next one.
func TestKeptEffect_OfAFingerprint(t *testing.T) {
	t.Parallel()
	for after, same := range map[time.Duration]bool{29 * time.Second: true, 30 * time.Second: false} {
		g := rigAt(t, 4).pass(59 * time.Second)
		claim := func(attempt string) *Record {
			c := retry(attempt)
			c.Key, c.Fingerprint = "", "trade:x"
			return g.must(c).Record
		}
		first := claim("a")
		g.must(release(first.Key, first.Token))
		g.pass(after)
		if second := claim("b"); (second.Effect.ID == first.Effect.ID) != same {
			t.Errorf("%v after a release: %s has the effect id %s, and %s had %s; want the same id: %t", after, second.Key, second.Effect.ID, first.Key, first.Effect.ID, same)
		}
	}
}
