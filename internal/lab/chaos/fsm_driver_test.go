package chaos

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// fsmDriver is the product's state machine with the workload's own calls. The model
// must explain its answers.
type fsmDriver struct {
	machine *fsm.Machine
	index   uint64
	now     fsm.Time
}

func (d *fsmDriver) apply(c *fsm.Command) fsm.Result {
	d.index++
	return d.machine.Apply(d.index, &fsm.Entry{TimeUs: int64(d.now), LeaseTimeUs: int64(d.now), Commands: []*fsm.Command{c}})[0]
}

// applyOp applies op, and returns what the API would answer.
func (d *fsmDriver) applyOp(op *Op) *Answer {
	if op.Kind == Get {
		r, ok := d.machine.Record(op.NS, op.Key)
		a := &Answer{Says: "not_found", Status: 404, Index: d.index, Time: d.toMillis(d.machine.Now())}
		if ok {
			a.Says, a.Status, a.Record = "ok", 200, d.summarizeRecord(r, true)
		}
		return a
	}
	res := d.apply(toFSMCommand(op))
	if op.Fingerprint != "" && res.Record != nil {
		op.Key = res.Record.Key
	}
	return d.toAnswer(res)
}

func (d *fsmDriver) toAnswer(res fsm.Result) *Answer {
	a := &Answer{Index: d.index, Time: d.toMillis(d.machine.Now()), Status: 200, Resumed: res.Resumed}
	if res.Code != "" {
		a.Status = 409
		a.Says = strings.TrimPrefix(strings.TrimPrefix(string(res.Code), "idempotency_"), "key_")
		if res.Record != nil && res.Code != idem.CodeKeyConflict {
			a.Record = d.summarizeRecord(res.Record, false)
			a.Record.Retained, a.Record.Text = 0, ""
			if res.Code != idem.CodeAlreadySettled {
				a.Record.Settled, a.Record.Response, a.Record.ErrorCode = 0, "", ""
			}
		}
		return a
	}
	a.Says = strings.ToLower(strings.TrimPrefix(res.Outcome.String(), "OUTCOME_"))
	a.Record = d.summarizeRecord(res.Record, a.Says == "reserved")
	if a.Says == "reserved" {
		a.Status, a.Token, a.AttemptID = 201, idem.FormatToken(res.Record.Token), res.Record.AttemptID
		if res.Record.Previous != nil {
			a.Ended, a.Previous = res.Record.Previous.Ended, res.Record.Previous.Attempt
		}
	}
	a.Local = a.Says == "replayed" || a.Says == "duplicate"
	return a
}

func (d *fsmDriver) clock() time.Time { return time.UnixMicro(int64(d.now)) }

func (d *fsmDriver) toMillis(t fsm.Time) int64 { return int64(t) / 1000 }

func (d *fsmDriver) summarizeRecord(r *fsm.Record, secret bool) *SeenRecord {
	status, _, _ := d.machine.ViewStatus(r, d.machine.Moment())
	s := &SeenRecord{
		Status: status, Attempt: r.Attempt, Version: r.Version,
		Created: d.toMillis(r.CreatedAt), Expires: d.toMillis(r.ExpiresAt), Retained: d.toMillis(r.RetainedUntil),
	}
	if r.Status == fsm.Pending {
		s.Lease = d.toMillis(r.LeaseExpiresAt)
	} else {
		s.Settled = d.toMillis(r.SettledAt)
	}
	if r.Settled() {
		s.ErrorCode = r.ErrorCode
	}
	if s.settled() {
		s.Response = string(r.Response)
		s.Text = fmt.Sprintf("%s v%d %s %s at %d", r.Key, r.Version, r.ErrorCode, r.Response, r.SettledAt)
	}
	if e := r.Effect; e != nil {
		s.Until, s.Redrives = d.toMillis(e.Until), e.Redrives
		if secret {
			s.EffectID = e.ID
		}
	}
	if secret && r.Token != 0 {
		s.Token, s.AttemptID = idem.FormatToken(r.Token), r.AttemptID
	}
	return s
}

// randomHistory makes n random calls like the mixed workload, applies them one after the
// other, and spreads their times so that they overlap. The answers to the share
// lost are lost. Some of these calls were applied, some twice, some never.
func (d *fsmDriver) randomHistory(rng *rand.Rand, n int, lost float64) []*Op {
	pool := newKeyPool(1)
	pool.now = d.clock
	var ops []*Op
	clock := int64(1)
	for i := range n {
		ns := mixedNamespaces[rng.IntN(len(mixedNamespaces))]
		k := pool.pick(rng, ns)
		op := k.randomOp(i, rng)

		// Steps from nothing to a whole lease, so that edges are hit.
		d.now = d.now.Add(time.Duration(rng.Int64N(int64([]time.Duration{1, 2 * time.Millisecond, 40 * time.Millisecond}[rng.IntN(3)]))))
		if rng.IntN(30) == 0 {
			d.apply(&fsm.Command{Op: fsmpb.Op_OP_SWEEP, Limit: 50})
		}

		clock += 1 + rng.Int64N(1000)
		op.ID = i + 1
		op.Call, op.Return = clock-rng.Int64N(3000), clock+rng.Int64N(3000)
		op.Fate = FateKnown
		if rng.Float64() < lost && op.Kind != Get {
			op.Fate = FateUnknown
			for range rng.IntN(3) {
				d.applyOp(op)
				d.now = d.now.Add(time.Duration(rng.IntN(3)) * time.Millisecond)
			}
		} else {
			op.Answer = d.applyOp(op)
		}

		k.rememberResult(op)
		ops = append(ops, op)
	}
	return ops
}

// contendedHistory makes a history of one hot key, as a cluster with a bad network would
// leave it. There are dozens of callers at once. Every third call is never
// answered, and is applied not at all, or twice, or long after its caller has left.
// Nodes have repeated calls, so the log has them more than once.
func (d *fsmDriver) contendedHistory(rng *rand.Rand, ns string, n int) (ops []*Op) {
	k := &pooledKey{ns: ns, key: newKeyAt(d.clock(), rng, 1, rng.IntN(2) == 0)}
	var late []*Op // copies that are still under way
	clock := int64(1_000_000)
	for i := range n {
		d.now = d.now.Add(time.Duration(rng.Int64N(int64([]time.Duration{1, 3 * time.Millisecond, 60 * time.Millisecond}[rng.IntN(3)]))))
		if rng.IntN(30) == 0 {
			d.apply(&fsm.Command{Op: fsmpb.Op_OP_SWEEP, Limit: 50})
		}
		for len(late) > 0 && rng.IntN(12) == 0 {
			j := rng.IntN(len(late))
			d.applyOp(late[j])
			late = slices.Delete(late, j, j+1)
		}

		clock += 1000
		op := k.randomOp(i, rng)
		op.ID, op.Fate = i+1, FateKnown
		op.Call, op.Return = clock-rng.Int64N(30_000), clock+rng.Int64N(30_000)
		switch {
		case op.Kind == Get:
			op.Answer = d.applyOp(op)
		case rng.IntN(3) == 0:
			op.Fate = FateUnknown
			for range rng.IntN(3) {
				d.applyOp(op)
				d.now = d.now.Add(time.Duration(rng.IntN(3)) * time.Millisecond)
			}
			if rng.IntN(2) == 0 {
				late = append(late, op)
			}
		case rng.IntN(6) == 0:
			d.applyOp(op)
			d.now = d.now.Add(time.Duration(rng.IntN(5)) * time.Millisecond)
			fallthrough
		default:
			op.Answer = d.applyOp(op)
		}

		k.rememberResult(op)
		ops = append(ops, op)
	}
	return ops
}

func newFSMDriver(t testing.TB) *fsmDriver {
	t.Helper()
	d := &fsmDriver{machine: fsm.New(fsm.NewMemory()), now: fsm.TimeOf(time.Now())}
	d.apply(&fsm.Command{Op: fsmpb.Op_OP_LEVEL, Level: fsm.Level})
	for _, p := range policies {
		window := int64(30_000_000)
		if p.Window != 0 {
			window = p.Window * 1000
		}
		patch := &fsmpb.PolicyPatch{
			FingerprintWindowUs: &window,
			TtlUs:               new(p.TTL * 1000), RetentionUs: new(p.Retention * 1000), LeaseUs: new(p.Lease * 1000), MaxLeaseUs: new(p.MaxLease * 1000),
			RerunOnLeaseExpiry: &p.RerunLease, RerunOnExpired: &p.RerunExpired, RejectDuplicates: &p.RejectRepeats, Redact: new(false),
		}
		if res := d.apply(&fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: p.Name, Policy: patch}); res.Code != "" {
			t.Fatalf("the state machine refuses the policy of %s: %s %s", p.Name, res.Code, res.Detail)
		}
	}
	return d
}

var opCodes = map[string]fsmpb.Op{
	Reserve: fsmpb.Op_OP_RESERVE, Commit: fsmpb.Op_OP_COMMIT, Fail: fsmpb.Op_OP_FAIL, Release: fsmpb.Op_OP_RELEASE,
	Extend: fsmpb.Op_OP_EXTEND, Cancel: fsmpb.Op_OP_CANCEL, Resolve: fsmpb.Op_OP_RESOLVE, Doubt: fsmpb.Op_OP_DOUBT,
}

var verdictCodes = map[string]fsmpb.Verdict{
	"committed": fsmpb.Verdict_VERDICT_COMMITTED, "failed": fsmpb.Verdict_VERDICT_FAILED, "not_applied": fsmpb.Verdict_VERDICT_NOT_APPLIED,
}

func toFSMCommand(o *Op) *fsm.Command {
	c := &fsm.Command{
		Op: opCodes[o.Kind], Namespace: o.NS, Key: o.Key, AttemptId: o.AttemptID, LeaseUs: o.Lease * 1000, TtlUs: o.TTL * 1000,
		ErrorCode: o.ErrorCode, ExpectedVersion: o.ExpectedVersion, Verdict: verdictCodes[o.Verdict], Sure: o.Sure, Unbound: o.Unbound,
		Response: []byte(o.Response), HasResponse: o.Response != "", OutcomeDigest: o.encodedOutcome(),
		RedriveForUs: o.RedriveFor * 1000, CredentialDigest: o.Credential, AllAttempts: o.AllAttempts,
	}
	if o.Fingerprint != "" {
		c.Key, c.Fingerprint = "", "trade:chaos:"+o.Fingerprint+":BUY:1:live"
	}
	c.RequestDigest, c.Operation, _ = strings.Cut(o.Request, "|")
	c.Token, _ = idem.ParseToken(o.Token)
	return c
}
