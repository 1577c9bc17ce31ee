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

// redriver leaves keys uncertain and retries them, within the rules of docs/keys/redrive.md and
// against them. A late copy of a refused call may be granted unseen. So under faults it
// checks only what must never happen.
type redriver struct {
	*sim
	ctx   context.Context
	dice  *rand.Rand
	calls int
	keyOf map[string]string // by effect id

	redriven int
	kept     int // effect ids that a claim after a release has got
}

func (s *sim) newRedriver(ctx context.Context) *redriver {
	return &redriver{sim: s, ctx: ctx, dice: rand.New(rand.NewSource(s.rng.Int63())), keyOf: map[string]string{}}
}

func (d *redriver) work() {
	for k := 0; d.ctx.Err() == nil; k++ {
		d.releaseWrongly(fmt.Sprintf("released-%06d", k))
		d.retry(fmt.Sprintf("redrive-%06d", k))
	}
}

// ask returns the zero Result once the simulation is over.
func (d *redriver) ask(key string, c *fsm.Command) fsm.Result {
	c.Namespace, c.Key = "default", key
	r, _ := d.decide(d.ctx, d.dice, c)
	return r
}

func (d *redriver) upTo(most time.Duration) time.Duration {
	return time.Duration(1+d.dice.Int63n(most.Milliseconds())) * time.Millisecond
}

func (d *redriver) reserve(window, lease time.Duration) *fsm.Command {
	d.calls++
	return &fsm.Command{
		Op: fsmpb.Op_OP_RESERVE, RequestDigest: "d", AttemptId: fmt.Sprint("redriver-", d.calls),
		RedriveForUs: fsm.Micros(window), LeaseUs: fsm.Micros(lease),
	}
}

func (d *redriver) anyReserve() *fsm.Command {
	c := d.reserve(time.Second+d.upTo(20*time.Second), d.upTo(4*time.Second))
	switch d.dice.Intn(10) {
	case 0:
		c.RedriveForUs = 0
	case 1:
		c.CredentialDigest = "another account"
	}
	return c
}

// retry takes one key through some attempts, and commits the last.
func (d *redriver) retry(key string) {
	first := d.anyReserve()
	res := d.ask(key, first)
	if res.Outcome != fsm.OutcomeReserved {
		_ = sleep.For(d.ctx, time.Second)
		return
	}

	held := res.Record
	if e := held.Effect; e != nil {
		d.rule(5, held, d.keyOf[e.ID] == "")
		d.keyOf[e.ID] = key
	}

	from, window := held.ClaimedAt, first.RedriveForUs
	var pauseEnd time.Time
	for range 5 {
		if sent := time.Now(); pauseEnd.IsZero() && d.dice.Intn(2) == 0 &&
			d.ask(key, &fsm.Command{Op: fsmpb.Op_OP_DOUBT, Token: held.Token}).Outcome == fsm.OutcomeDoubted {
			pauseEnd = sent.Add(990 * time.Millisecond << min(held.Attempt-1, 5))
		}
		_ = sleep.For(d.ctx, d.upTo(3*time.Second))
		c := d.anyReserve()
		if res = d.ask(key, c); res.Outcome != fsm.OutcomeReserved {
			continue
		}

		r := res.Record
		if !d.rule(1, r, first.RedriveForUs > 0 && c.RedriveForUs > 0 && r.Effect != nil) {
			return
		}
		window = min(window, c.RedriveForUs)
		until := from.Add(fsm.Duration(window))
		d.rule(2, r, c.CredentialDigest == first.CredentialDigest)
		d.rule(3, r, r.Effect.Until <= until)
		d.rule(4, r, r.ClaimedAt.Add(res.LeaseRemaining) <= until.Add(time.Millisecond) && r.LeaseEnd >= held.LeaseEnd)
		d.rule(5, r, r.Effect.ID == held.Effect.ID && r.Effect.Redrives == r.Attempt-1)
		if early := time.Until(pauseEnd); early > 0 {
			d.t.Errorf("%s was redriven %v before the end of its pause", key, early)
		}

		d.overstep(r, held)
		held, pauseEnd = r, time.Time{}
		d.redriven++
	}

	commit := &fsm.Command{Op: fsmpb.Op_OP_COMMIT, Token: held.Token, OutcomeDigest: "last", Response: simResponse(held.Token), HasResponse: true}
	if res := d.ask(key, commit); res.Outcome == fsm.OutcomeCommitted {
		d.settled(key, commit, res)
	}
}

// releaseWrongly releases a key whose effect has happened, and retries it. The receiver runs
// each id once, so it must not see a second one, until an operator says not_applied.
func (d *redriver) releaseWrongly(key string) {
	received := map[string]bool{}
	attempt := func() *fsm.Record {
		c := d.reserve(idem.MaxRedriveFor, time.Hour) // longer than any jump of log time
		c.CredentialDigest = fmt.Sprint("API token ", d.calls)
		res := d.ask(key, c)
		if res.Outcome != fsm.OutcomeReserved {
			return nil
		}
		received[res.Record.Effect.ID] = true
		released := d.ask(key, &fsm.Command{Op: fsmpb.Op_OP_RELEASE, Token: res.Record.Token, Unbound: d.dice.Intn(2) == 0})
		d.rule(5, res.Record, released.Code == "")
		return released.Record
	}
	if attempt() == nil {
		return
	}
	second := attempt()
	if second == nil || !d.rule(5, second, len(received) == 1) {
		return
	}
	d.kept++
	d.ask(key, &fsm.Command{Op: fsmpb.Op_OP_RESOLVE, Token: second.Token, Verdict: fsmpb.Verdict_VERDICT_NOT_APPLIED, AllAttempts: true})
	if third := attempt(); third != nil {
		d.rule(5, third, len(received) == 2)
	}
}

// overstep tries one thing that the redrive r, or the attempt before it, must not do.
func (d *redriver) overstep(r, before *fsm.Record) {
	refused := func(rule int, c *fsm.Command) {
		code := d.ask(r.Key, c).Code
		d.rule(rule, r, code != "" || d.ctx.Err() != nil)
	}
	switch d.dice.Intn(5) {
	case 0:
		if res := d.ask(r.Key, &fsm.Command{Op: fsmpb.Op_OP_EXTEND, Token: r.Token, LeaseUs: fsm.Micros(time.Minute)}); res.Outcome == fsm.OutcomeExtended {
			d.rule(4, r, res.Record.LeaseExpiresAt <= max(r.Effect.Until, r.LeaseExpiresAt))
		}
	case 1:
		refused(6, &fsm.Command{Op: fsmpb.Op_OP_RELEASE, Token: r.Token})
	case 2:
		refused(6, &fsm.Command{Op: fsmpb.Op_OP_FAIL, Token: r.Token, OutcomeDigest: "no"})
	case 3:
		_ = sleep.For(d.ctx, 4*time.Second) // a key under a lease is not resolved anyway
		refused(6, &fsm.Command{Op: fsmpb.Op_OP_RESOLVE, Token: r.Token, Verdict: fsmpb.Verdict_VERDICT_NOT_APPLIED})
	case 4:
		refused(7, &fsm.Command{Op: fsmpb.Op_OP_COMMIT, Token: before.Token, OutcomeDigest: "late"})
	}
}

func (d *redriver) rule(n int, r *fsm.Record, holds bool) bool {
	d.t.Helper()
	if !holds {
		d.t.Errorf("attempt %d of %s, claimed at %d, breaks rule %d of docs/keys/redrive.md: %+v",
			r.Attempt, r.Key, r.ClaimedAt, n, r.Effect)
	}
	return holds
}

// finish shows that the healed cluster grants a redrive, which a cluster that is restored
// from its state refuses (rule 8).
func (d *redriver) finish() {
	const key = "redrive-last"
	var cancel context.CancelFunc
	d.ctx, cancel = context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	if d.releaseWrongly("released-last"); d.kept == 0 {
		d.t.Error("no claim after a release has got its effect id")
	}

	d.ask(key, d.reserve(idem.MaxRedriveFor, time.Second))
	again := d.reserve(idem.MaxRedriveFor, time.Second)
	res := d.ask(key, again)
	for ; res.Code == idem.CodeInFlight; res = d.ask(key, again) {
		_ = sleep.For(d.ctx, time.Second)
	}
	if res.Outcome != fsm.OutcomeReserved || res.Record.Effect.Redrives != 1 {
		d.t.Errorf("retry of an uncertain key after all faults have ended: %+v, want its first redrive granted", res)
		return
	}

	var backup bytes.Buffer
	time.Sleep(time.Second) // whoever leads has applied it
	view := d.awaitLeader().node.View()
	defer view.Release()
	_, _ = view.WriteTo(&backup) // ReadSnapshot notices
	m, err := fsm.ReadSnapshot(&backup, fsm.NewMemory())
	if err != nil {
		d.t.Error(err)
		return
	}

	m.FenceRestore(m.Now(), "restored", false)
	again.AttemptId = "after-the-restore"
	late := m.Apply(m.Index()+1, &fsm.Entry{
		TimeUs: int64(m.Now()), LeaseTimeUs: int64(m.Moment().Lease.Add(time.Minute)), Commands: []*fsm.Command{again},
	})[0]
	d.rule(8, res.Record, late.Code == idem.CodeUncertain && strings.Contains(late.Detail, "restored"))
	d.t.Logf("%d redrives of %d effects, %d effect ids kept after a release", d.redriven, len(d.keyOf), d.kept)
}
