package fsm

import (
	"strconv"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// Outcome is what a command did, if it was not refused.
type Outcome = fsmpb.Outcome

// The outcomes.
const (
	OutcomeReserved         = fsmpb.Outcome_OUTCOME_RESERVED
	OutcomeReplayed         = fsmpb.Outcome_OUTCOME_REPLAYED
	OutcomeCommitted        = fsmpb.Outcome_OUTCOME_COMMITTED
	OutcomeFailed           = fsmpb.Outcome_OUTCOME_FAILED
	OutcomeReleased         = fsmpb.Outcome_OUTCOME_RELEASED
	OutcomeExtended         = fsmpb.Outcome_OUTCOME_EXTENDED
	OutcomeCancelled        = fsmpb.Outcome_OUTCOME_CANCELLED
	OutcomeResolved         = fsmpb.Outcome_OUTCOME_RESOLVED
	OutcomeNamespaceCreated = fsmpb.Outcome_OUTCOME_NAMESPACE_CREATED
	OutcomeNamespaceChanged = fsmpb.Outcome_OUTCOME_NAMESPACE_CHANGED
	OutcomeNamespaceDeleted = fsmpb.Outcome_OUTCOME_NAMESPACE_DELETED
	OutcomeSwept            = fsmpb.Outcome_OUTCOME_SWEPT
	OutcomeDone             = fsmpb.Outcome_OUTCOME_DONE
	OutcomeDoubted          = fsmpb.Outcome_OUTCOME_DOUBTED
	OutcomeSettled          = fsmpb.Outcome_OUTCOME_SETTLED
	OutcomeRedacted         = fsmpb.Outcome_OUTCOME_REDACTED
	OutcomeUnclaimed        = fsmpb.Outcome_OUTCOME_UNCLAIMED
)

// Result is the response to one command: an Outcome, or the Code of a refusal. A refused command
// has changed nothing.
type Result struct {
	Outcome Outcome
	Code    idem.Code // "" if not refused
	Detail  string    // a sentence for people; "" if the code says enough
	Unknown bool      // with CodeUnavailable: an earlier try of the same call may have been applied

	// Outdated, with CodeUnavailable, means that the leader refused the command for its Basis.
	Outdated bool

	// Record is the record after the command, or nil. It includes the token and the
	// attemptId: the caller of this package decides who may see them.
	Record *Record

	Resumed        bool          // reserve: a repeat of the attempt that holds the key
	Changed        bool          // something was written
	LeaseRemaining time.Duration // reserve, extend: from the time of the decision
	RetryAfter     time.Duration // in_flight: when to ask again

	Namespace *Namespace // for namespace commands

	Removed int    // sweep, forget: removed records
	Kept    int    // sweep: records that were due, and are now kept for ever
	Revised int    // sweep: records that it has extended, or read to correct the counts
	More    bool   // sweep: more records are due; forget: there are more to read
	NextKey string // forget: where the next step begins

	Recorded  int                // settle: new outcomes; the others were already known
	Unsettled []*fsmpb.Unsettled // settle: keys that were refused
}

// Swept returns how many records a sweep has worked on.
func (r *Result) Swept() int { return r.Removed + r.Kept + r.Revised }

// Decision is the response of the log, or of this node's memory, to a list of commands.
type Decision struct {
	Index   uint64    // log index of the decision; for a local decision, the machine's index
	Time    Time      // log time of the decision
	Lease   LeaseTime // the same moment in lease time
	Results []Result
	Local   bool // decided from this node's memory, without a log entry or the leader

	Parked time.Duration // how long the call waited for another attempt
}

// Moment returns the time of the decision on both clocks.
func (d *Decision) Moment() Moment { return Moment{d.Time, d.Lease} }

// ReadOptions say how fresh a read must be.
type ReadOptions struct {
	Strong   bool   // linearizable: waits for a new log entry
	MinIndex uint64 // the lowest index that must be applied; 0: any
	// Credential names the caller, in whose share of the queue a strong read waits.
	Credential string
}

// ProposeOptions say how a caller's commands are decided.
type ProposeOptions struct {
	// Wait is how long a single reserve waits for another attempt that holds its key.
	Wait time.Duration
	// OmitLargeResponses lets the records of a long list lack their responses (Record.LacksResponse).
	// The caller reads those once it has memory for them.
	OmitLargeResponses bool
}

func refuse(code idem.Code, detail string) Result {
	return Result{Code: code, Detail: detail}
}

func refuseWithRecord(code idem.Code, detail string, r *Record) Result {
	return Result{Code: code, Detail: detail, Record: r}
}

// refusePastDeadline refuses a command whose deadline has passed. Its caller has left, and
// a late copy must do nothing (docs/reference/semantics.md, section 3).
func refusePastDeadline() Result {
	return refuse(idem.CodeUnavailable, "the call's deadline had passed when the command was decided; nothing was done")
}

// isPastDeadline reports whether the deadline of c has passed. It has not if it equals now.
func isPastDeadline(c *Command, now Time) bool {
	return c.NotAfterUs != 0 && int64(now) > c.NotAfterUs
}

// earliestRetry is the shortest pause that a caller gets when the key is held.
const earliestRetry = 50 * time.Millisecond

// refuseInFlight suggests a pause as long as the age of the claim. Most work is
// short, and this way a caller waits at most twice as long as the work takes.
func (m *Machine) refuseInFlight(r *Record) Result {
	res := refuseWithRecord(idem.CodeInFlight, "an attempt holds the key", r)
	res.RetryAfter = min(max(m.now.Sub(r.ClaimedAt), earliestRetry), max(m.leaseLeft(r), time.Millisecond))
	return res
}

func refuseUncertain(r *Record) Result {
	if r.Doubted() {
		return refuseWithRecord(idem.CodeUncertain,
			"the holder of the key stopped and does not know whether its work was done; "+
				"the holder or an operator settles the key", r)
	}
	return refuseWithRecord(idem.CodeUncertain,
		"the lease of the key is over and nobody has said whether the work was done; "+
			"the holder or an operator settles the key", r)
}

func refuseSpentAttempt(r *Record) Result {
	return refuseWithRecord(idem.CodeAttemptSpent,
		"this attempt held the key before and no longer does; a new attempt takes a new attemptId", r)
}

func refuseSettled(r *Record) Result {
	return refuseWithRecord(idem.CodeAlreadySettled, "another outcome is recorded", r)
}

func refuseExpiredKey(r *Record) Result {
	return refuseWithRecord(idem.CodeKeyExpired,
		"the key has expired and cannot be run again; look at what the work did before you take a new key", r)
}

// checkExpectedVersion returns a refusal and true if c expects another version of r. It comes
// after the check for repeats and before any change (docs/reference/semantics.md, section 4).
func checkExpectedVersion(c *Command, r *Record) (Result, bool) {
	if c.ExpectedVersion == 0 || c.ExpectedVersion == r.Version {
		return Result{}, false
	}
	return refuseWithRecord(idem.CodeStaleVersion, versionMismatchText(c.ExpectedVersion, r.Version), r), true
}

func refuseReleasedClaim(r *Record) Result {
	return refuseWithRecord(idem.CodeStaleToken, "the claim was released", r)
}

func refuseStaleNamespaceVersion(c *Command, ns *Namespace) Result {
	return Result{Code: idem.CodeStaleVersion, Detail: versionMismatchText(c.ExpectedVersion, ns.Version), Namespace: ns}
}

func refuseInvalidField(err error) Result { return refuse(idem.CodeInvalidRequest, err.Error()) }

func versionMismatchText(expected, stored uint64) string {
	return "expectedVersion is " + strconv.FormatUint(expected, 10) + ", the stored version is " + strconv.FormatUint(stored, 10)
}

// Proto returns r as it is sent between nodes. The response is shared, not copied.
func (r *Result) Proto() *fsmpb.Result {
	p := &fsmpb.Result{
		Outcome: r.Outcome, Code: string(r.Code), Detail: r.Detail,
		Resumed: r.Resumed, Changed: r.Changed,
		LeaseRemainingUs: Micros(r.LeaseRemaining), RetryAfterUs: Micros(r.RetryAfter),
		Removed: uint32(r.Removed), Kept: uint32(r.Kept), More: r.More, Recorded: uint32(r.Recorded), Unsettled: r.Unsettled,
		Revised: uint32(r.Revised), NextKey: r.NextKey,
	}
	if r.Record != nil {
		p.Record = new(fsmpb.Record)
		recordToProto(p.Record, r.Record)
	}
	if ns := r.Namespace; ns != nil {
		p.Namespace = &fsmpb.NamespaceView{
			Name: ns.Name, Version: ns.Version, Policy: policyToProto(&ns.Policy),
			CreatedAtUs: int64(ns.CreatedAt), UpdatedAtUs: int64(ns.UpdatedAt),
			CallerEpoch: ns.CallerEpoch, FormerCallers: formerCallersToProto(ns.FormerCallers),
			HeldSinceUs: int64(ns.HeldSince), HoldReason: ns.HoldReason, CallerInUse: ns.CallerInUse,
		}
	}
	return p
}

// ResultFromProto converts what Proto returned. A namespace's horizon and
// retirement are missing, because no caller may see them.
func ResultFromProto(p *fsmpb.Result) Result {
	r := Result{
		Outcome: p.GetOutcome(), Code: idem.Code(p.GetCode()), Detail: p.GetDetail(),
		Resumed: p.GetResumed(), Changed: p.GetChanged(),
		LeaseRemaining: Duration(p.GetLeaseRemainingUs()), RetryAfter: Duration(p.GetRetryAfterUs()),
		Removed: int(p.GetRemoved()), Kept: int(p.GetKept()), More: p.GetMore(),
		Recorded: int(p.GetRecorded()), Unsettled: p.GetUnsettled(),
		Revised: int(p.GetRevised()), NextKey: p.GetNextKey(),
	}
	if p.GetRecord() != nil {
		r.Record = recordFromProto(p.Record)
	}
	if v := p.GetNamespace(); v != nil {
		r.Namespace = &Namespace{
			Name: v.Name, Version: v.Version, Policy: policyFromProto(v.Policy),
			CreatedAt: Time(v.CreatedAtUs), UpdatedAt: Time(v.UpdatedAtUs),
			CallerEpoch: v.CallerEpoch, FormerCallers: formerCallersFromProto(v.FormerCallers),
			HeldSince: Time(v.HeldSinceUs), HoldReason: v.HoldReason, CallerInUse: v.CallerInUse,
		}
	}
	return r
}
