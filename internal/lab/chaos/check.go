package chaos

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sort"
	"time"
)

// Findings has the results of the checks of a history. Reasons has a sentence for
// each thing that is wrong, and only the first of many of one kind.
type Findings struct {
	Operations       int
	Keys             int
	DoubleGrants     int
	LostOutcomes     int
	DifferingReplays int
	Linearizable     bool // for the keys that were decided
	Undecided        int  // keys for which the time was too short
	Reasons          []string

	// The keys whose calls no order explains, for the picture.
	Unexplained [][]*Op

	violationsByFormat map[string]int
}

// longTTLMs is the ttl, in milliseconds, from which on no outcome expires within a
// run.
const longTTLMs = 3600_000

// maxReasonsOfOneKind keeps a frequent violation from hiding the others.
const maxReasonsOfOneKind = 8

func (f *Findings) addViolation(count *int, format string, args ...any) {
	if count != nil {
		*count++
	}
	if f.violationsByFormat == nil {
		f.violationsByFormat = map[string]int{}
	}
	f.violationsByFormat[format]++

	switch n := f.violationsByFormat[format]; {
	case n <= maxReasonsOfOneKind:
		s := fmt.Sprintf(format, args...)
		if len(s) > 600 {
			s = s[:600] + "..."
		}
		f.Reasons = append(f.Reasons, s)
	case n == maxReasonsOfOneKind+1:
		f.Reasons = append(f.Reasons, "and more")
	}
}

// Check compares a history, and the exchange's list of fills, with the contract. It
// ends within the limits, or soon after ctx.
func Check(ctx context.Context, ops []*Op, fills []Fill, l CheckLimits) *Findings {
	f := &Findings{Operations: len(ops), Linearizable: true}
	parts := groupOpsByKey(copyUnknownCallsPerFingerprintKey(ops))
	f.Keys = len(parts)
	f.checkLinearizable(ctx, parts, l)
	if ctx.Err() != nil {
		f.addViolation(nil, "the check was interrupted")
		return f
	}
	f.checkFingerprintKeyWindows(ops)
	f.checkRealTimeOrder(ops)
	f.checkTimeAndTokensRise(ops)
	f.checkReplaysAndLostOutcomes(parts)
	f.checkDoubleGrants(parts)
	f.checkNoLeaseEndedEarly(parts)
	f.checkSpentAttempts(parts)
	f.checkEffectIDsUnique(ops)
	f.checkFills(parts, fills)
	return f
}

// checkRealTimeOrder compares the order of the log, over all keys, with real time: a call
// that began after another one was answered must come later in the log.
func (f *Findings) checkRealTimeOrder(ops []*Op) {
	var began []*Op
	for _, o := range ops {
		if o.Fate == FateKnown && o.Answer.Index > 0 && !o.Answer.Local {
			began = append(began, o)
		}
	}
	ended := append([]*Op(nil), began...)
	sort.SliceStable(began, func(i, j int) bool { return began[i].Call < began[j].Call })
	sort.SliceStable(ended, func(i, j int) bool { return ended[i].Return < ended[j].Return })
	var last *Op // of the calls that had ended, the one with the highest index
	for _, o := range began {
		for len(ended) > 0 && ended[0].Return < o.Call {
			if last == nil || ended[0].Answer.Index > last.Answer.Index {
				last = ended[0]
			}
			ended = ended[1:]
		}
		// A read may have the index of the last entry, but not a later one.
		if last != nil && (o.Answer.Index < last.Answer.Index || o.Kind != Get && o.Answer.Index == last.Answer.Index) {
			f.Linearizable = false
			f.addViolation(nil,
				"call %d on %s/%s was decided at index %d, but call %d on %s/%s, which had ended before, at index %d",
				o.ID, o.NS, o.Key, o.Answer.Index, last.ID, last.NS, last.Key, last.Answer.Index)
		}
	}
}

// checkTimeAndTokensRise checks what all keys share: along the log, log time never falls and
// tokens rise.
func (f *Findings) checkTimeAndTokensRise(ops []*Op) {
	var log []*Op
	for _, o := range ops {
		if o.Fate == FateKnown && o.Answer.Index > 0 && o.Kind != Get && !o.Answer.Local {
			log = append(log, o)
		}
	}
	sort.SliceStable(log, func(i, j int) bool { return log[i].Answer.Index < log[j].Answer.Index })

	owner := map[string]*Op{} // by token
	highest, highestBefore := "", ""
	for i, o := range log {
		if i > 0 {
			before := log[i-1]
			if o.Answer.Time < before.Answer.Time {
				f.Linearizable = false
				f.addViolation(nil, "time fell along the log: %d at index %d, %d at index %d",
					before.Answer.Time, before.Answer.Index, o.Answer.Time, o.Answer.Index)
			}
			if o.Answer.Index != before.Answer.Index {
				highestBefore = highest
			}
		}

		if !o.wasGranted() || o.Answer.Resumed {
			continue
		}
		token := o.Answer.Token
		if other, ok := owner[token]; ok {
			f.addViolation(&f.DoubleGrants, "token %s was granted twice: to call %d on %s/%s and call %d on %s/%s",
				token, other.ID, other.NS, other.Key, o.ID, o.NS, o.Key)
		}
		owner[token] = o

		if highestBefore != "" && !tokenLess(highestBefore, token) {
			f.Linearizable = false
			f.addViolation(nil, "tokens fell along the log: %s at index %d, after %s", token, o.Answer.Index, highestBefore)
		}
		if tokenLess(highest, token) {
			highest = token
		}
	}
}

// checkReplaysAndLostOutcomes compares all answers with the same outcome, byte for byte, and finds
// acknowledged outcomes that a later call did not get.
func (f *Findings) checkReplaysAndLostOutcomes(parts [][]*Op) {
	for _, part := range parts {
		p := policyOf(part[0].NS)
		texts := map[[2]int64]*Op{} // by version, because a settled record never changes
		var acked *Op               // the first call whose outcome was acknowledged
		for _, o := range part {
			if o.Fate != FateKnown || !o.Answer.Record.settled() || o.Answer.Record.Text == "" {
				continue
			}

			r := o.Answer.Record
			which := [2]int64{int64(r.Version)}
			if p.TTL < longTTLMs { // the record may have been removed, and started again at version 1
				which[1] = r.Settled
			}
			if first, ok := texts[which]; !ok {
				texts[which] = o
			} else if first.Answer.Record.Text != r.Text {
				f.addViolation(&f.DifferingReplays, "%s/%s: call %d was shown %s, call %d %s",
					o.NS, o.Key, first.ID, first.Answer.Record.Text, o.ID, r.Text)
			}

			if acked == nil || o.Return < acked.Return {
				acked = o
			}
		}

		if acked != nil && !p.RerunExpired && p.TTL >= longTTLMs {
			f.checkOutcomeNotLost(part, acked)
		}
	}
}

// checkOutcomeNotLost checks that every call that began after an outcome was acknowledged got
// that outcome, if it cannot expire within the run.
func (f *Findings) checkOutcomeNotLost(part []*Op, acked *Op) {
	for _, o := range part {
		if o.Fate != FateKnown || o.Call < acked.Return || o.Kind != Reserve && o.Kind != Get {
			continue
		}
		if r := o.Answer.Record; o.Answer.Says == "conflict" ||
			r.settled() && (r.Text == "" || r.Text == acked.Answer.Record.Text) {
			continue
		} else if r.settled() {
			if r.Version != acked.Answer.Record.Version { // otherwise they were compared already
				f.addViolation(&f.DifferingReplays, "%s/%s: acknowledged to call %d as %s, shown to call %d as %s",
					o.NS, o.Key, acked.ID, acked.Answer.Record.Text, o.ID, r.Text)
			}
			continue
		}
		f.addViolation(&f.LostOutcomes, "%s/%s: call %d was told an outcome, and call %d after it: %s",
			o.NS, o.Key, acked.ID, o.ID, o)
	}
}

// checkDoubleGrants finds attempts that were granted twice. Until a key is removed, each
// of its attempt numbers belongs to one claim.
func (f *Findings) checkDoubleGrants(parts [][]*Op) {
	for _, part := range parts {
		p := policyOf(part[0].NS)
		if p.TTL < longTTLMs {
			continue // the record may be removed within the run, and the numbers start again at 1
		}
		byAttempt := map[uint32]*Op{}
		for _, o := range part {
			if !o.wasGranted() || o.Answer.Record == nil {
				continue
			}
			n := o.Answer.Record.Attempt
			if first, ok := byAttempt[n]; ok && (first.AttemptID != o.AttemptID || first.Answer.Token != o.Answer.Token) {
				f.addViolation(&f.DoubleGrants, "%s/%s: attempt %d was granted to call %d and to call %d",
					o.NS, o.Key, n, first.ID, o.ID)
			}
			byAttempt[n] = o
		}
	}
}

// checkFills compares the exchange's list with the history. An order must be filled
// at most once, and an acknowledged commit must have exactly one fill.
func (f *Findings) checkFills(parts [][]*Op, fills []Fill) {
	byKey := map[string][]Fill{}
	for _, x := range fills {
		byKey[x.NS+"/"+x.Key] = append(byKey[x.NS+"/"+x.Key], x)
	}

	for key, list := range byKey {
		if len(list) > 1 {
			f.addViolation(&f.DoubleGrants, "%s was filled %d times: by %s and %s",
				key, len(list), list[0].Attempt, list[1].Attempt)
		}
	}

	for _, part := range parts {
		if part[0].NS != "orders" {
			continue
		}
		list := byKey[part[0].NS+"/"+part[0].Key]
		for _, o := range part {
			if o.Fate != FateKnown || !o.Answer.Record.settled() || o.Answer.Record.Status != "committed" {
				continue
			}
			if len(list) == 0 {
				f.addViolation(&f.LostOutcomes, "%s/%s: committed in call %d, but never filled", o.NS, o.Key, o.ID)
			} else if o.Answer.Record.Response != "" && o.Answer.Record.Response != responseForFill(list[0]) {
				f.addViolation(&f.DifferingReplays, "%s/%s: call %d was shown %s, the exchange has %s",
					o.NS, o.Key, o.ID, o.Answer.Record.Response, responseForFill(list[0]))
			}
			break
		}
	}
}

// CheckStoredRun checks the history and the fills that a run has left in dir. It does
// not check faults, states and the gap between writes. The error is ErrInterrupted,
// or means that dir cannot be read.
func CheckStoredRun(ctx context.Context, dir string, l CheckLimits) (*Report, error) {
	ops, err := ReadHistory(filepath.Join(dir, "history.jsonl"))
	if err != nil {
		return nil, err
	}
	fills, err := ReadLedger(filepath.Join(dir, "ledger.jsonl"))
	if err != nil {
		return nil, err
	}
	f := Check(ctx, ops, fills, l)
	if ctx.Err() != nil {
		return nil, ErrInterrupted
	}
	r := &Report{Linearizable: "no"}
	r.addFindings(f)
	if !slices.ContainsFunc(ops, (*Op).isAcknowledgedWrite) {
		r.addFailure("the history has no acknowledged write")
	}
	r.decidePass()
	if len(f.Unexplained) > 0 {
		err = drawKeyHistory(ctx, filepath.Join(dir, "linearizability.html"), f.Unexplained[0])
	}
	return r, err
}

// The checks of claims that need the callers' clock. The model knows leases only by
// log time, which can differ from a holder's clock: it would accept a lease that
// log time has ended early.

// heldLease is a grant or a renewal, as its holder sees it.
type heldLease struct {
	*Op
	until int64 // by the history's clock, the lease lasts at least until then
}

// checkNoLeaseEndedEarly finds leases that ended early by their holder's own clock. The
// remaining time in an answer counts from the moment when the call was sent. Until
// it is over, nobody else may be told that the key is uncertain, take it over or
// resolve it. A holder that has said doubt has given up that right, except that only
// a redrive may follow it.
func (f *Findings) checkNoLeaseEndedEarly(parts [][]*Op) {
	for _, part := range parts {
		var holders []heldLease
		doubted, settled := map[string]int64{}, map[string]int64{} // by token: when first asked for
		first := func(of map[string]int64, o *Op) {
			if at, ok := of[o.Token]; !ok || o.Call < at {
				of[o.Token] = o.Call
			}
		}
		for _, o := range part {
			switch {
			case o.Fate == FateNotApplied:
			case o.Kind == Doubt:
				first(doubted, o)
			case o.Kind == Commit || o.Kind == Fail || o.Kind == Release:
				first(settled, o)
			}
			if o.Fate == FateKnown && o.Answer.Left > 0 && o.Answer.Record != nil {
				holders = append(holders, heldLease{o, o.Call + o.Answer.Left*int64(time.Millisecond)})
			}
		}

		for _, h := range holders {
			token := h.Token
			if h.Kind == Reserve {
				token = h.Answer.Token
			}
			before := func(of map[string]int64, o *Op) bool { at, ok := of[token]; return ok && at < o.Return }
			for _, o := range part {
				if o.Fate != FateKnown || o.Return >= h.until || o.Answer.Index <= h.Answer.Index ||
					!o.showsLeaseEnded(h, token) {
					continue
				}
				if o.wasGranted() && o.Answer.Record.Redrives == 0 ||
					!before(doubted, o) && !(o.Kind == Resolve && before(settled, o)) {
					f.addViolation(nil,
						"%s/%s: call %d was told a lease of %d ms, and %v before its end, by its own clock, call %d: %s",
						o.NS, o.Key, h.ID, h.Answer.Left, time.Duration(h.until-o.Return), o.ID, o)
				}
			}
		}
	}
}

// showsLeaseEnded reports whether the answer to o means that h no longer holds the key.
func (o *Op) showsLeaseEnded(h heldLease, token string) bool {
	r, claim := o.Answer.Record, h.Answer.Record
	switch {
	case o.Kind == Resolve:
		return o.Answer.Says == "resolved" && o.Token == token
	case r == nil || r.Created != claim.Created: // another record, or a later intent
		return false
	case o.wasGranted():
		return !o.Answer.Resumed && o.Answer.Ended == "lapsed" && o.Answer.Previous == claim.Attempt
	}
	return r.Status == "uncertain" && r.Attempt == claim.Attempt
}

// maxSpentAttempts is how many earlier attempts a record remembers.
const maxSpentAttempts = 8

// shortestLease is shorter than the lease of any namespace here.
const shortestLease = 100 * time.Millisecond

// outlastedLease reports whether a call took longer than its lease. A node repeats a
// command with an unknown result. The first copy may have been granted, and the key
// taken over, before the second copy was decided.
func (o *Op) outlastedLease() bool {
	lease := time.Duration(o.Lease) * time.Millisecond
	if o.Lease == 0 {
		lease = shortestLease
	}
	return time.Duration(o.Return-o.Call) >= lease
}

// checkSpentAttempts finds attempts that were granted a key again after they had lost it or
// released it. It also finds attempts that were refused as spent although they
// had never asked before.
func (f *Findings) checkSpentAttempts(parts [][]*Op) {
	for _, part := range parts {
		asked := map[string][]*Op{}
		for _, o := range part {
			if o.Kind == Reserve && o.Fate != FateNotApplied {
				asked[o.AttemptID] = append(asked[o.AttemptID], o)
			}
		}
		for _, o := range part {
			switch {
			case o.Fate != FateKnown || o.Kind != Reserve || o.Fingerprint != "":
			case o.Answer.Says == "attempt_spent" && len(asked[o.AttemptID]) == 1 && !o.outlastedLease():
				f.Linearizable = false
				f.addViolation(nil, "%s/%s: call %d was told that its attempt is spent, which had never asked before",
					o.NS, o.Key, o.ID)
			case o.wasGranted() && o.Answer.Record != nil:
				for _, g := range asked[o.AttemptID] {
					if g.wasGranted() && g.Answer.Record != nil && g.Answer.Record.Created == o.Answer.Record.Created &&
						g.Answer.Record.Attempt < o.Answer.Record.Attempt &&
						o.Answer.Record.Attempt-g.Answer.Record.Attempt <= maxSpentAttempts {
						f.addViolation(&f.DoubleGrants,
							"%s/%s: attempt %s held the key in call %d, and was granted it again in call %d",
							o.NS, o.Key, shortID(o.AttemptID), g.ID, o.ID)
					}
				}
			}
		}
	}
}
