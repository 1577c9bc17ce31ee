package cluster

import (
	"context"
	"fmt"
	"math/rand"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/sleep"
)

// keptKeyChecker commits one key after the other in a namespace that keeps its keys, and then raises the
// retention. The key must not run again until it is forgotten, which must wait for that longer retention.
type keptKeyChecker struct {
	*simCluster
	random *rand.Rand
	keys   int

	forgotten int // keys that ran again after a forget
}

const keptNamespace = "kept"

func (s *simCluster) newKeptKeyChecker() *keptKeyChecker {
	return &keptKeyChecker{simCluster: s, random: rand.New(rand.NewSource(2))}
}

func (w *keptKeyChecker) checkKeysUntilDone(ctx context.Context) {
	for sleep.For(ctx, time.Second) == nil {
		w.keepAndForgetKey(ctx)
	}
}

// propose returns the result of a command in the namespace, or the zero value if there is no time left.
func (w *keptKeyChecker) propose(ctx context.Context, c *fsm.Command) fsm.Result {
	c.Namespace = keptNamespace
	res, _ := w.proposeWithRetry(ctx, w.random, c)
	return res
}

// setRetention names the version that it changes, so that a late copy changes nothing.
func (w *keptKeyChecker) setRetention(ctx context.Context, retention time.Duration) bool {
	ns := w.propose(ctx, &fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Policy: &fsmpb.PolicyPatch{
		TtlUs: new(fsm.Micros(time.Second)), KeepForeverIfNew: new(true),
	}}).Namespace
	return ns != nil && w.propose(ctx, &fsm.Command{
		Op: fsmpb.Op_OP_NAMESPACE_PUT, ExpectedVersion: ns.Version, Policy: &fsmpb.PolicyPatch{RetentionUs: new(fsm.Micros(retention))},
	}).Namespace != nil
}

func (w *keptKeyChecker) keepAndForgetKey(ctx context.Context) {
	const short, long = 2 * time.Second, 6 * time.Second
	w.keys++
	key := fmt.Sprintf("kept-%06d", w.keys)
	reserve := func(attempt string) fsm.Result {
		return w.propose(ctx, &fsm.Command{Op: fsmpb.Op_OP_RESERVE, Key: key, AttemptId: attempt, LeaseUs: fsm.Micros(time.Hour)})
	}

	if !w.setRetention(ctx, short) {
		return
	}
	claim := reserve("first-attempt")
	if claim.Outcome != fsm.OutcomeReserved {
		return
	}
	outcome := w.propose(ctx, &fsm.Command{Op: fsmpb.Op_OP_COMMIT, Key: key, Token: claim.Record.Token, OutcomeDigest: "done"}).Record
	if outcome == nil || !w.setRetention(ctx, long) {
		return
	}

	// Only the short retention ends in this time, or both.
	_ = sleep.For(ctx, time.Duration(3+w.random.Intn(6))*time.Second)
	if reserve("second-attempt").Outcome == fsm.OutcomeReserved {
		w.t.Errorf("%s ran twice, and nobody has forgotten it", key)
		return
	}
	for step := (fsm.Result{More: true}); step.More; {
		step = w.propose(ctx, &fsm.Command{
			Op: fsmpb.Op_OP_FORGET, BeforeUs: int64(outcome.SettledAt + 1), FromKey: step.NextKey, Limit: 20,
		})
	}
	if again := reserve("third-attempt"); again.Outcome == fsm.OutcomeReserved {
		w.forgotten++
		if after := again.Record.ClaimedAt.Sub(outcome.ExpiresAt); after < long {
			w.t.Errorf("%s was forgotten %v after its ttl, within the retention of %v", key, after, long)
		}
	}
}

// ensureOneKeyForgotten forgets a key in the healed cluster, if the faults have left no time for that.
func (w *keptKeyChecker) ensureOneKeyForgotten() {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	for w.forgotten == 0 && ctx.Err() == nil {
		w.keepAndForgetKey(ctx)
	}
	if w.forgotten == 0 {
		w.t.Error("no kept key was forgotten")
	}
}
