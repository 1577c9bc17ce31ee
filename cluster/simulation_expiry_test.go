package cluster

import (
	"bytes"
	"context"
	"fmt"
	"math/rand"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/sleep"
)

// keyExpiryChecker follows one key after the other through its whole life: it is replayed during its ttl,
// refused during its retention, and then forgotten. Its namespace makes that take seconds.
type keyExpiryChecker struct {
	*simCluster
	random *rand.Rand
	keys   int

	wholeLives int // keys that it has seen in all three stages
}

const expiryNamespace = "short-lived"

func (s *simCluster) newKeyExpiryChecker() *keyExpiryChecker {
	return &keyExpiryChecker{simCluster: s, random: rand.New(rand.NewSource(1))}
}

func (w *keyExpiryChecker) checkKeysUntilDone(ctx context.Context) {
	w.createShortTTLNamespace(ctx)
	for ctx.Err() == nil {
		w.commitKeyAndCheckItsExpiry(ctx)
	}
}

func (w *keyExpiryChecker) createShortTTLNamespace(ctx context.Context) {
	stage := fsm.Micros(5 * time.Second)
	res, ok := w.proposeWithRetry(ctx, w.random, &fsm.Command{
		Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: expiryNamespace, AttemptId: "create-short-lived",
		Policy: &fsmpb.PolicyPatch{TtlUs: &stage, RetentionUs: &stage},
	})
	if ok && res.Code != "" {
		w.t.Errorf("namespace %s is refused: %s %s", expiryNamespace, res.Code, res.Detail)
	}
}

// commitKeyAndCheckItsExpiry commits a new key, and asks for it until it is granted again.
func (w *keyExpiryChecker) commitKeyAndCheckItsExpiry(ctx context.Context) {
	w.keys++
	key := fmt.Sprintf("expiring-%06d", w.keys)
	reserve := &fsm.Command{
		Op: fsmpb.Op_OP_RESERVE, Namespace: expiryNamespace, Key: key, RequestDigest: "d",
		LeaseUs: fsm.Micros(time.Hour), AttemptId: "first-attempt",
	}
	res, _ := w.proposeWithRetry(ctx, w.random, reserve)
	if res.Outcome != fsm.OutcomeReserved {
		_ = sleep.For(ctx, time.Second)
		return
	}

	response := responseForFencingToken(res.Record.Token)
	res, _ = w.proposeWithRetry(ctx, w.random, &fsm.Command{
		Op: fsmpb.Op_OP_COMMIT, Namespace: expiryNamespace, Key: key, Token: res.Record.Token,
		OutcomeDigest: "done", Response: response, HasResponse: true,
	})
	if res.Outcome != fsm.OutcomeCommitted {
		return // a fault has delayed the repeated commit beyond the key's life
	}

	outcome := res.Record
	reserve.AttemptId = "second-attempt"
	replayed, refused := false, false
	for sleep.For(ctx, time.Duration(w.random.Intn(3000))*time.Millisecond) == nil {
		res, now, ok := w.proposeAndGetLogTime(ctx, w.random, reserve)
		switch {
		case !ok:
			return
		case res.Outcome == fsm.OutcomeReplayed && bytes.Equal(res.Record.Response, response):
			replayed = true
		case res.Code == idem.CodeKeyExpired && now >= outcome.ExpiresAt:
			refused = true
		case res.Outcome == fsm.OutcomeReserved && res.Record.ClaimedAt >= outcome.RetainedUntil && res.Record.Attempt == 1:
			if replayed && refused {
				w.wholeLives++
			}
			return
		default:
			w.t.Errorf("%s has a ttl until %d and a retention until %d, but gets %v %s at %d",
				key, outcome.ExpiresAt, outcome.RetainedUntil, res.Outcome, res.Code, now)
			return
		}
	}
}

// ensureOneFullExpirySeen shows a whole life in the healed cluster, if the faults have left no time for one.
func (w *keyExpiryChecker) ensureOneFullExpirySeen() {
	w.t.Logf("%d of %d keys were seen replayed, then expired, then forgotten", w.wholeLives, w.keys)
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	for w.wholeLives == 0 && ctx.Err() == nil {
		w.commitKeyAndCheckItsExpiry(ctx)
	}
	if w.wholeLives == 0 {
		w.t.Error("no key was replayed, then expired, then forgotten")
	}
}
