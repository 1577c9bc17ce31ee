package fsm

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

func redriving(attempt string, window, lease time.Duration) *Command {
	c := reserve(key1, attempt)
	c.RedriveForUs, c.LeaseUs = Micros(window), Micros(lease)
	return c
}

func retry(attempt string) *Command { return redriving(attempt, time.Hour, 30*time.Second) }

func forAll(c *Command) *Command { c.AllAttempts = true; return c }

// lapsedWith returns a rig one minute after the claim of first.
func lapsedWith(t *testing.T, first *Command) (*rig, *Record) {
	g := newRig(t)
	r := g.must(first).Record
	return g.pass(time.Minute), r
}

func (g *rig) notRedriven(c *Command, why string) {
	g.tb.Helper()
	if res := g.refused(idem.CodeUncertain, c); !strings.Contains(res.Detail, why) {
		g.tb.Errorf("reason of the refusal = %q, want it to contain %q", res.Detail, why)
	}
}

func TestRedriveKeepsTheEffectAndFencesTheOldToken(t *testing.T) {
	t.Parallel()
	g, first := lapsedWith(t, retry("a"))
	g.m = restored(t, snapshotOf(t, g.m))
	second := g.must(retry("b")).Record
	want := *first.Effect
	want.Redrives = 1
	if *second.Effect != want || len(want.ID) != 32 || second.Token <= first.Token || second.Previous.Ended != "lapsed" {
		t.Fatalf("redrive = %+v with effect %+v; want the effect %+v with 1 redrive, a higher token and a lapsed predecessor", second, second.Effect, first.Effect)
	}
	if said := g.m.Audit(0, 9); len(said) != 1 || said[0].Action != "redrive" || said[0].Key != key1 {
		t.Errorf("audit trail = %v, want one redrive of the key", said)
	}
	for _, c := range []*Command{commit(key1, first.Token, "o1"), release(key1, first.Token), forAll(fail(key1, first.Token, "o1"))} {
		g.refused(idem.CodeStaleToken, c)
	}
	g.refused(idem.CodeInFlight, retry("c"))
	g.pass(time.Minute).refused(idem.CodeAttemptSpent, retry("a"))
	g.must(commit(key1, second.Token, "o1"))
	audit(t, g.m)
}

func TestRedriveNeedsBothAttemptsToDeclareIt(t *testing.T) {
	t.Parallel()
	for _, policy := range []*fsmpb.PolicyPatch{rerunNone(), rerunBoth()} {
		g := newRig(t)
		g.namespace("default", policy)
		g.must(reserve(key1, "a"))
		g.pass(time.Minute).notRedriven(retry("b"), "earlier attempt had no redriveFor")

		g = newRig(t)
		g.namespace("default", policy)
		g.must(retry("a"))
		g.pass(time.Minute).notRedriven(reserve(key1, "b"), "this attempt has no redriveFor")
		g.pass(MaxTTL).must(sweep(MaxSweep))
		g.rec(key1) // it waits for a person under every policy
	}
}

func TestRedriveNeedsTheSameCredentials(t *testing.T) {
	t.Parallel()
	g, _ := lapsedWith(t, retry("a"))
	c := retry("b")
	c.CredentialDigest = "other"
	g.notRedriven(c, "other credentials")
}

func TestRedriveWindow(t *testing.T) {
	t.Parallel()
	const over = "a new lease would end after the window"
	g, _ := lapsedWith(t, retry("a"))
	g.notRedriven(redriving("b", 89*time.Second, 30*time.Second), over)
	g.must(redriving("b", 10*time.Minute, 30*time.Second))
	g.pass(8*time.Minute+31*time.Second).notRedriven(retry("c"), over)
	g.must(redriving("c", time.Hour, 29*time.Second))

	g, _ = lapsedWith(t, retry("a")) // all nodes stand still for an hour
	g.leaseLags += LeaseTime(Micros(time.Hour))
	g.pass(time.Hour).notRedriven(retry("b"), over)
}

func TestRedriveLeasesEndInsideTheWindow(t *testing.T) {
	t.Parallel()
	g, first := lapsedWith(t, redriving("a", 2*time.Minute, 3*time.Minute))
	g.must(doubt(key1, first.Token))
	g.pass(time.Second).notRedriven(retry("b"), "lease of the earlier attempt")

	g, first = lapsedWith(t, redriving("a", 4*time.Minute, 3*time.Minute))
	g.must(doubt(key1, first.Token))
	second := g.pass(time.Second).must(retry("b")).Record
	if second.LeaseEnd != first.LeaseEnd {
		t.Errorf("the lease of the redrive ends at %d, want %d like the longer one of the earlier attempt", second.LeaseEnd, first.LeaseEnd)
	}
	renewals := []*Command{extend(key1, second.Token), retry("b")}
	g.now = first.Effect.Until.Add(-time.Second)
	for _, c := range renewals {
		if res := g.must(c); res.LeaseRemaining != time.Second || res.Record.LeaseExpiresAt != first.Effect.Until {
			t.Errorf("%v 1s before the redrive window ends: lease of %v, until %d; want 1s, until %d", c.Op, res.LeaseRemaining, res.Record.LeaseExpiresAt, first.Effect.Until)
		}
	}
	g.pass(time.Second)
	for _, c := range renewals {
		g.notRedriven(c, "not renewed")
	}
	g.must(commit(key1, second.Token, "o1"))
}

func TestRedriveIDsAreNeverShared(t *testing.T) {
	t.Parallel()
	seen := map[string]bool{}
	for _, cluster := range []string{"one", "restored"} { // with the same tokens
		g := newRig(t)
		g.must(&Command{Op: fsmpb.Op_OP_INIT, ClusterId: cluster})
		for _, attempt := range []string{"a", "b"} {
			r := g.must(retry(attempt)).Record
			seen[r.Effect.ID] = true
			g.must(release(key1, r.Token))
		}
		if e := g.must(reserve(key1, "c")).Record.Effect; e != nil {
			t.Errorf("a claim without redriveFor has the effect %+v, want none", e)
		}
	}
	if len(seen) != 4 {
		t.Errorf("effect ids of two claims in each of two clusters = %v, want 4 different ones", seen)
	}
}

func TestRedriveCannotSayNoForEarlierAttempts(t *testing.T) {
	t.Parallel()
	for _, no := range []func(uint64) *Command{
		notApplied,
		func(token uint64) *Command { return fail(key1, token, "o1") },
		func(token uint64) *Command { return resolve(key1, token, failed) },
	} {
		g, _ := lapsedWith(t, retry("a"))
		token := g.must(retry("b")).Record.Token
		g.pass(time.Minute).notRedriven(forAll(release(key1, token)), "cannot release")
		g.notRedriven(no(token), "allAttempts")
		g.must(forAll(no(token)))
	}
	g, first := lapsedWith(t, retry("a"))
	g.notRedriven(notApplied(first.Token), "allAttempts")
	g.must(fail(key1, first.Token, "o1"))
}

func TestRedriveCannotBeFailedByAnImport(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		level    uint32
		attempts string
		verdict  fsmpb.Verdict
		refused  bool
	}{
		{4, "ab", failed, true},
		{4, "ab", committed, false},
		{4, "a", failed, false},
		{3, "ab", failed, false}, // older nodes must get the same state
	} {
		g := rigAt(t, c.level)
		for _, attempt := range c.attempts {
			g.must(retry(string(attempt)))
			g.pass(time.Minute)
		}
		g.must(hold("default"))
		res := g.must(settle(settlement(key1, c.verdict, "o1"), settlement("order-00000002", failed, "o1")))
		refused := len(res.Unsettled) == 1 && res.Unsettled[0].Code == string(idem.CodeUncertain) && strings.Contains(res.Unsettled[0].Detail, "allAttempts")
		if refused != c.refused || g.rec(key1).Settled() == c.refused || !g.rec("order-00000002").Settled() {
			t.Errorf("import in case %+v = %+v, want the first key refused only if the case says so, and the second recorded", c, res)
		}
	}
}

func TestRedriveStopsAtARestore(t *testing.T) {
	t.Parallel()
	for _, held := range []bool{true, false} {
		g, _ := lapsedWith(t, retry("a"))
		g.m.FenceRestore(g.now, "cluster-2", held)
		g.must(open("default"))
		g.notRedriven(retry("b"), "restored")
		if g.m.Redrivable(g.rec(key1), g.moment()) {
			t.Error("a claim from before a restore is reported as redrivable")
		}
	}
	g, _ := lapsedWith(t, retry("a"))
	g.must(hold("default"))
	g.refused(idem.CodeHeld, retry("b"))
	g.must(open("default"))
	g.must(retry("b"))
}

func TestRedrivePauseDoubles(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	for i, seconds := range []time.Duration{1, 2, 4, 8, 16, 32, 60, 60} {
		pause := seconds * time.Second
		g.must(doubt(key1, g.must(retry(fmt.Sprint(i))).Record.Token))
		if got := g.refused(idem.CodeInFlight, retry("early")).RetryAfter; got != pause || g.m.RedrivePause(g.rec(key1), retry("early"), g.lease()) != pause {
			t.Fatalf("pause before redrive %d = %v, want %v from both the refusal and RedrivePause", i, got, pause)
		}
		g.pass(pause)
	}
}

func TestRedriveThatNobodyRetriesGoesToAPerson(t *testing.T) {
	t.Parallel()
	g, first := lapsedWith(t, retry("a"))
	if st := g.m.Stats(g.moment())["default"]; st.Uncertain != 1 || st.Redrivable != 1 || st.OldestUncertain != 0 {
		t.Errorf("stats inside the redrive window = %+v, want 1 uncertain and redrivable, and no OldestUncertain", st)
	}
	g.pass(time.Hour)
	if st := g.m.Stats(g.moment())["default"]; st.Redrivable != 0 || st.NotRedrivable != 1 || st.OldestUncertain != first.LeaseExpiresAt {
		t.Errorf("stats after the redrive window = %+v, want 1 not redrivable, uncertain since the end of its lease", st)
	}
}

func TestCallerInUse(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	claim := func(epoch uint32, want bool) {
		t.Helper()
		c := reserve(fmt.Sprint("order-000", g.m.Index()), "a")
		c.CallerEpoch = epoch
		g.must(c)
		if ns, _ := restored(t, snapshotOf(t, g.m)).Namespace("default"); ns.CallerInUse != want {
			t.Errorf("callerInUse = %v after a claim with caller epoch %d, want %v", ns.CallerInUse, epoch, want)
		}
	}
	claim(1, false) // older nodes must get the same state
	g.must(&Command{Op: fsmpb.Op_OP_LEVEL, Level: CallerInUseLevel})
	claim(0, false)
	claim(1, true)
	g.namespace("default", &fsmpb.PolicyPatch{Caller: proto.String("none")})
	claim(2, false)
}
