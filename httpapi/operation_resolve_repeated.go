package httpapi

import (
	"fmt"
	"slices"
	"strings"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// A verdict whose response was lost is sent again. If a retry has claimed the freed key meanwhile, the state
// machine refuses the repeat. The audit trail then tells the sender that the first copy was recorded.

var verdictNames = map[fsmpb.Verdict]string{
	fsmpb.Verdict_VERDICT_COMMITTED:   "committed",
	fsmpb.Verdict_VERDICT_FAILED:      "failed",
	fsmpb.Verdict_VERDICT_NOT_APPLIED: "not_applied",
}

// explainRepeatedVerdict adds to the refusal of a resolve that its actor's verdict is already recorded, if it is.
func (c *call) explainRepeatedVerdict(p *problemResponse, cmd *fsm.Command, d *fsm.Decision, res *fsm.Result) {
	frees := cmd.Verdict == fsmpb.Verdict_VERDICT_NOT_APPLIED
	if res.Code != idem.CodeStaleToken && res.Code != idem.CodeNotFound && (res.Code != idem.CodeAlreadySettled || !frees) {
		return
	}
	claimedAt, ok := claimTimeOfToken(cmd.Token, res.Record)
	if !ok {
		return
	}

	// The first entry since the claim says how that attempt ended. Later ones are about its successors.
	for _, e := range slices.Backward(c.attemptEndingsOfKey(cmd.Key, d.Index)) {
		verdict, unbound := strings.CutSuffix(e.Detail, ", unbound")
		if fsm.Time(e.TimeUs) <= claimedAt || cmd.Unbound && verdict == "not_applied" && !unbound {
			continue // a key can be unbound by a second resolve
		}
		if e.Action == "resolve" && e.Actor == cmd.Actor && verdict == verdictNames[cmd.Verdict] {
			p.verdictRecordedAt = fsm.Time(e.TimeUs)
			p.detail = fmt.Sprintf("your verdict %s was already recorded at %s; %s, so this repeat has changed nothing",
				verdict, formatTimestamp(p.verdictRecordedAt), describeKeySinceVerdict(cmd, d, res.Record))
		}
		return
	}
}

// claimTimeOfToken returns when the attempt with a fencing token claimed the key whose record is now r, or nil.
// A token is the log time of its claim, but can be ahead of it, so the record's own times come first.
func claimTimeOfToken(token uint64, r *fsm.Record) (at fsm.Time, possible bool) {
	switch {
	case r == nil || r.Token == 0:
		return fsm.Time(token), true
	case token >= r.Token:
		return r.ClaimedAt, token == r.Token
	case r.Previous != nil && r.Previous.Ended == "not_applied":
		return min(fsm.Time(token), r.Previous.ClaimedAt), true
	}
	return fsm.Time(token), true
}

func describeKeySinceVerdict(cmd *fsm.Command, d *fsm.Decision, r *fsm.Record) string {
	if r == nil {
		return "the record has since been removed"
	}
	status, _ := recordStatusAt(r, d.Moment())
	if r.Token != cmd.Token {
		return "a retry has since claimed the key, which is now " + status
	}
	return "the key is now " + status
}

// attemptEndingsOfKey returns the audit entries that ended an attempt at a key, newest first. A batch reads
// the trail only once. If the trail cannot be read, there are none, and the refusal stays as it is.
func (c *call) attemptEndingsOfKey(key string, minIndex uint64) []*fsmpb.AuditEntry {
	if c.attemptEndings == nil {
		c.attemptEndings = map[string][]*fsmpb.AuditEntry{}
		endsAttempt := func(e *fsmpb.AuditEntry) bool {
			return e.Namespace == c.namespace && (e.Action == "resolve" || e.Action == "release" || e.Action == "redrive")
		}
		entries, _, _, _, _ := c.readAuditBefore(fsm.ReadOptions{MinIndex: minIndex}, 0, fsm.AuditKept+fsm.AuditKeptPeople, endsAttempt)
		for _, e := range entries {
			c.attemptEndings[e.Key] = append(c.attemptEndings[e.Key], e)
		}
	}
	return c.attemptEndings[key]
}
