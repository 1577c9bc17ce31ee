package chaos

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// scriptHistory plays one round on the state machine, and reads its committed key at the leader,
// at a follower, and after its sweep. apply returns the response to a call.
func scriptHistory(t *testing.T, apply func(*fsmDriver, *Op) *Answer) (ops []*Op) {
	t.Helper()
	d, node := newFSMDriver(t), "n1"
	s := &callScript{ns: "short", rng: rand.New(rand.NewPCG(1, 2)), send: func(o *Op) {
		ops = append(ops, o)
		o.ID, o.Node, o.Leader, o.Fate = len(ops), node, "n1", FateKnown
		o.Call, o.Return = int64(2*o.ID), int64(2*o.ID+1)
		o.Answer = apply(d, o)
	}}
	s.wait = func(pause time.Duration) { d.now = d.now.Add(pause + time.Millisecond) }

	key := s.playRound()
	for _, node = range []string{"n1", "n2"} {
		s.send(s.newOp(Get, key))
	}

	d.now = d.now.Add(time.Minute)
	d.apply(&fsm.Command{Op: fsmpb.Op_OP_SWEEP})
	s.send(s.newOp(Get, key))
	return ops
}

func TestOneRoundOfTheScriptExposesEachCallThatIgnoresItsFencingToken(t *testing.T) {
	t.Parallel()
	for _, careless := range []string{"no call", Commit, Fail, Release, Extend, Doubt, Resolve} {
		ops := scriptHistory(t, func(d *fsmDriver, o *Op) *Answer {
			applied := *o
			if r, found := d.machine.Record(o.NS, o.Key); found && o.Kind == careless {
				applied.Token = idem.FormatToken(r.Token)
			}
			return d.applyOp(&applied)
		})

		f := Check(t.Context(), ops, nil, CheckLimits{})
		if want := careless == "no call"; f.Linearizable != want {
			t.Errorf("%s ignores its fencing token: linearizable = %t, want %t: %q", careless, f.Linearizable, want, f.Reasons)
		}
	}
}

func TestOneRoundOfTheScriptExposesAnExtendThatKeepsTheOldLease(t *testing.T) {
	t.Parallel()
	ops := scriptHistory(t, func(d *fsmDriver, o *Op) *Answer {
		if o.Kind != Extend {
			return d.applyOp(o)
		}
		applied := *o
		applied.Lease = 1
		a := d.applyOp(&applied)
		if a.Says == "extended" {
			a.Left = policyOf(o.NS).Lease
		}
		return a
	})

	var f Findings
	if f.checkNoLeaseEndedEarly(groupOpsByKey(ops)); len(f.Reasons) == 0 {
		t.Error("an extend reported a lease that it did not grant, and no lease was seen to end early")
	}
}
