package cluster

import (
	"bytes"
	"context"
	"fmt"
	"math/rand"
	"strings"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/sleep"
)

// redriveChecker leaves keys uncertain and retries them, within the rules of docs/keys/redrive.md and
// against them. A late copy of a refused call may be granted unseen. So under faults it
// checks only what must never happen.
type redriveChecker struct {
	*simCluster
	ctx    context.Context
	random *rand.Rand
	calls  int
	keyOf  map[string]string // by effect id

	redriven int
	kept     int // effect ids that a claim after a release has got
}

func (s *simCluster) newRedriveChecker(ctx context.Context) *redriveChecker {
	return &redriveChecker{simCluster: s, ctx: ctx, random: rand.New(rand.NewSource(s.rng.Int63())), keyOf: map[string]string{}}
}

func (rc *redriveChecker) checkKeysUntilDone() {
	for k := 0; rc.ctx.Err() == nil; k++ {
		rc.checkEffectIDAfterRelease(fmt.Sprintf("released-%06d", k))
		rc.checkRulesAcrossRedrives(fmt.Sprintf("redrive-%06d", k))
	}
}

// proposeForKey returns the zero Result once the simulation is over.
func (rc *redriveChecker) proposeForKey(key string, c *fsm.Command) fsm.Result {
	c.Namespace, c.Key = "default", key
	r, _ := rc.proposeWithRetry(rc.ctx, rc.random, c)
	return r
}

func (rc *redriveChecker) randomDuration(most time.Duration) time.Duration {
	return time.Duration(1+rc.random.Int63n(most.Milliseconds())) * time.Millisecond
}

func (rc *redriveChecker) reserveCmdForNewAttempt(window, lease time.Duration) *fsm.Command {
	rc.calls++
	return &fsm.Command{
		Op: fsmpb.Op_OP_RESERVE, RequestDigest: "d", AttemptId: fmt.Sprint("redriver-", rc.calls),
		RedriveForUs: fsm.Micros(window), LeaseUs: fsm.Micros(lease),
	}
}

func (rc *redriveChecker) randomReserveCmd() *fsm.Command {
	c := rc.reserveCmdForNewAttempt(time.Second+rc.randomDuration(20*time.Second), rc.randomDuration(4*time.Second))
	switch rc.random.Intn(10) {
	case 0:
		c.RedriveForUs = 0
	case 1:
		c.CredentialDigest = "another account"
	}
	return c
}

// checkRulesAcrossRedrives takes one key through some attempts, and commits the last.
func (rc *redriveChecker) checkRulesAcrossRedrives(key string) {
	first := rc.randomReserveCmd()
	res := rc.proposeForKey(key, first)
	if res.Outcome != fsm.OutcomeReserved {
		_ = sleep.For(rc.ctx, time.Second)
		return
	}

	held := res.Record
	if e := held.Effect; e != nil {
		rc.assertRule(5, held, rc.keyOf[e.ID] == "")
		rc.keyOf[e.ID] = key
	}

	from, window := held.ClaimedAt, first.RedriveForUs
	var pauseEnd time.Time
	for range 5 {
		if sent := time.Now(); pauseEnd.IsZero() && rc.random.Intn(2) == 0 &&
			rc.proposeForKey(key, &fsm.Command{Op: fsmpb.Op_OP_DOUBT, Token: held.Token}).Outcome == fsm.OutcomeDoubted {
			pauseEnd = sent.Add(990 * time.Millisecond << min(held.Attempt-1, 5))
		}
		_ = sleep.For(rc.ctx, rc.randomDuration(3*time.Second))
		c := rc.randomReserveCmd()
		if res = rc.proposeForKey(key, c); res.Outcome != fsm.OutcomeReserved {
			continue
		}

		r := res.Record
		if !rc.assertRule(1, r, first.RedriveForUs > 0 && c.RedriveForUs > 0 && r.Effect != nil) {
			return
		}
		window = min(window, c.RedriveForUs)
		until := from.Add(fsm.Duration(window))
		rc.assertRule(2, r, c.CredentialDigest == first.CredentialDigest)
		rc.assertRule(3, r, r.Effect.Until <= until)
		rc.assertRule(4, r, r.ClaimedAt.Add(res.LeaseRemaining) <= until.Add(time.Millisecond) && r.LeaseEnd >= held.LeaseEnd)
		rc.assertRule(5, r, r.Effect.ID == held.Effect.ID && r.Effect.Redrives == r.Attempt-1)
		if early := time.Until(pauseEnd); early > 0 {
			rc.t.Errorf("%s was redriven %v before the end of its pause", key, early)
		}

		rc.assertForbiddenCallRefused(r, held)
		held, pauseEnd = r, time.Time{}
		rc.redriven++
	}

	commit := &fsm.Command{
		Op: fsmpb.Op_OP_COMMIT, Token: held.Token, OutcomeDigest: "last",
		Response: responseForFencingToken(held.Token), HasResponse: true,
	}
	if res := rc.proposeForKey(key, commit); res.Outcome == fsm.OutcomeCommitted {
		rc.checkAndRecordCommit(key, commit, res)
	}
}

// checkEffectIDAfterRelease releases a key whose effect has happened, and retries it. The receiver runs
// each id once, so it must not see a second one, until an operator says not_applied.
func (rc *redriveChecker) checkEffectIDAfterRelease(key string) {
	received := map[string]bool{}
	attempt := func() *fsm.Record {
		c := rc.reserveCmdForNewAttempt(idem.MaxRedriveFor, time.Hour) // longer than any jump of log time
		c.CredentialDigest = fmt.Sprint("API token ", rc.calls)
		res := rc.proposeForKey(key, c)
		if res.Outcome != fsm.OutcomeReserved {
			return nil
		}
		received[res.Record.Effect.ID] = true
		released := rc.proposeForKey(key, &fsm.Command{Op: fsmpb.Op_OP_RELEASE, Token: res.Record.Token, Unbound: rc.random.Intn(2) == 0})
		rc.assertRule(5, res.Record, released.Code == "")
		return released.Record
	}
	if attempt() == nil {
		return
	}
	second := attempt()
	if second == nil || !rc.assertRule(5, second, len(received) == 1) {
		return
	}
	rc.kept++
	rc.proposeForKey(key, &fsm.Command{
		Op: fsmpb.Op_OP_RESOLVE, Token: second.Token, Verdict: fsmpb.Verdict_VERDICT_NOT_APPLIED, AllAttempts: true,
	})
	if third := attempt(); third != nil {
		rc.assertRule(5, third, len(received) == 2)
	}
}

// assertForbiddenCallRefused tries one thing that the redrive r, or the attempt before it, must not do.
func (rc *redriveChecker) assertForbiddenCallRefused(r, before *fsm.Record) {
	refused := func(rule int, c *fsm.Command) {
		code := rc.proposeForKey(r.Key, c).Code
		rc.assertRule(rule, r, code != "" || rc.ctx.Err() != nil)
	}
	switch rc.random.Intn(5) {
	case 0:
		res := rc.proposeForKey(r.Key, &fsm.Command{Op: fsmpb.Op_OP_EXTEND, Token: r.Token, LeaseUs: fsm.Micros(time.Minute)})
		if res.Outcome == fsm.OutcomeExtended {
			rc.assertRule(4, r, res.Record.LeaseExpiresAt <= max(r.Effect.Until, r.LeaseExpiresAt))
		}
	case 1:
		refused(6, &fsm.Command{Op: fsmpb.Op_OP_RELEASE, Token: r.Token})
	case 2:
		refused(6, &fsm.Command{Op: fsmpb.Op_OP_FAIL, Token: r.Token, OutcomeDigest: "no"})
	case 3:
		_ = sleep.For(rc.ctx, 4*time.Second) // a key under a lease is not resolved anyway
		refused(6, &fsm.Command{Op: fsmpb.Op_OP_RESOLVE, Token: r.Token, Verdict: fsmpb.Verdict_VERDICT_NOT_APPLIED})
	case 4:
		refused(7, &fsm.Command{Op: fsmpb.Op_OP_COMMIT, Token: before.Token, OutcomeDigest: "late"})
	}
}

func (rc *redriveChecker) assertRule(n int, r *fsm.Record, holds bool) bool {
	rc.t.Helper()
	if !holds {
		rc.t.Errorf("attempt %d of %s, claimed at %d, breaks rule %d of docs/keys/redrive.md: %+v",
			r.Attempt, r.Key, r.ClaimedAt, n, r.Effect)
	}
	return holds
}

// checkRedriveWorksUntilRestore shows that the healed cluster grants a redrive, which a cluster that is restored
// from its state refuses (rule 8).
func (rc *redriveChecker) checkRedriveWorksUntilRestore() {
	const key = "redrive-last"
	var cancel context.CancelFunc
	rc.ctx, cancel = context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	if rc.checkEffectIDAfterRelease("released-last"); rc.kept == 0 {
		rc.t.Error("no claim after a release has got its effect id")
	}

	rc.proposeForKey(key, rc.reserveCmdForNewAttempt(idem.MaxRedriveFor, time.Second))
	again := rc.reserveCmdForNewAttempt(idem.MaxRedriveFor, time.Second)
	res := rc.proposeForKey(key, again)
	for ; res.Code == idem.CodeInFlight; res = rc.proposeForKey(key, again) {
		_ = sleep.For(rc.ctx, time.Second)
	}
	if res.Outcome != fsm.OutcomeReserved || res.Record.Effect.Redrives != 1 {
		rc.t.Errorf("retry of an uncertain key after all faults have ended: %+v, want its first redrive granted", res)
		return
	}

	var backup bytes.Buffer
	time.Sleep(time.Second) // whoever leads has applied it
	view := rc.awaitLeader().node.View()
	defer view.Release()
	_, _ = view.WriteTo(&backup) // ReadSnapshot notices
	m, err := fsm.ReadSnapshot(&backup, fsm.NewMemory())
	if err != nil {
		rc.t.Error(err)
		return
	}

	m.FenceRestore(m.Now(), "restored", false)
	again.AttemptId = "after-the-restore"
	late := m.Apply(m.Index()+1, &fsm.Entry{
		TimeUs: int64(m.Now()), LeaseTimeUs: int64(m.Moment().Lease.Add(time.Minute)), Commands: []*fsm.Command{again},
	})[0]
	rc.assertRule(8, res.Record, late.Code == idem.CodeUncertain && strings.Contains(late.Detail, "restored"))
	rc.t.Logf("%d redrives of %d effects, %d effect ids kept after a release", rc.redriven, len(rc.keyOf), rc.kept)
}
