package httpapi

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// serveKeyHistory responds with what is known to have happened to a key: the last two attempts from
// its record, and its entries in the audit trail.
func (c *call) serveKeyHistory() *reply {
	o, err := c.parseReadConsistency()
	if err != nil {
		return c.errorReply(err)
	}

	var rec *fsm.Record
	var moment fsm.Moment
	var missing *idem.Error
	c.prefetchRequestedRecord()
	index, at, err := c.readStateMachine(o, func(m *fsm.Machine, now fsm.Moment) {
		if _, missing = lookUpNamespace(m, c.namespace); missing != nil {
			return
		}
		var ok bool
		if rec, ok = m.Record(c.namespace, c.key); !ok {
			missing = &idem.Error{Code: idem.CodeNotFound}
		}
		moment = now
	})
	if err == nil && missing != nil {
		return c.errorReplyWithLogIndex(missing, index, at)
	}

	var auditEntries []*fsmpb.AuditEntry
	if err == nil {
		about := func(e *fsmpb.AuditEntry) bool { return e.Key == c.key && e.Namespace == c.namespace }
		auditEntries, _, index, at, err = c.readAuditBefore(fsm.ReadOptions{MinIndex: index}, 0, maxPageLimit, about)
	}
	if err != nil {
		return c.errorReply(err)
	}

	slices.Reverse(auditEntries)
	return &reply{
		status:  http.StatusOK,
		outcome: "ok",
		body:    buildKeyHistory(rec, moment, auditEntries, c.maySeeSecretsForStatus(statusUncertain)),
		index:   index,
		at:      at,
	}
}

// keyHistory collects the events of a key.
type keyHistory struct {
	events     []keyHistoryEvent
	showHolder bool // the reader may see who held the key
}

type keyHistoryEvent struct {
	at fsm.Time
	idem.StoryEvent
}

func (h *keyHistory) addEvent(at fsm.Time, e idem.StoryEvent) {
	if at != 0 {
		e.Time = formatTimestamp(at)
		h.events = append(h.events, keyHistoryEvent{at, e})
	}
}

// hasEventAt reports whether the history has an event of one of these kinds at that time. Then the
// audit trail already explains the record's change, and it must not appear twice.
func (h *keyHistory) hasEventAt(at fsm.Time, kinds ...string) bool {
	return slices.ContainsFunc(h.events, func(l keyHistoryEvent) bool { return l.at == at && slices.Contains(kinds, l.Kind) })
}

func buildKeyHistory(r *fsm.Record, now fsm.Moment, auditEntries []*fsmpb.AuditEntry, showHolder bool) *idem.Story {
	h := &keyHistory{showHolder: showHolder}
	for _, entry := range auditEntries {
		if kind, ok := historyKindByAuditAction[entry.Action]; ok {
			detail := entry.Detail
			if entry.Reason != "" {
				detail = strings.TrimPrefix(detail+": "+entry.Reason, ": ")
			}
			h.addEvent(fsm.Time(entry.TimeUs), idem.StoryEvent{Kind: kind, Actor: entry.Actor, Detail: detail})
		}
	}

	if p := r.Previous; p != nil {
		h.addEvent(p.ClaimedAt, idem.StoryEvent{Kind: "claimed", Attempt: p.Attempt})
		// After a doubt a redrive does not wait for the lease.
		if p.Ended == "lapsed" && (r.Effect == nil || p.LeaseExpiresAt <= r.ClaimedAt) {
			h.addEvent(p.LeaseExpiresAt, idem.StoryEvent{Kind: "lapsed", Attempt: p.Attempt})
		}
	}
	h.addLatestAttempt(r, now)

	slices.SortStableFunc(h.events, func(a, b keyHistoryEvent) int { return cmp.Compare(a.at, b.at) })
	out := &idem.Story{Events: make([]idem.StoryEvent, len(h.events))}
	for i, event := range h.events {
		out.Events[i] = event.StoryEvent
	}
	return out
}

// addLatestAttempt adds the latest attempt, and how it ended.
func (h *keyHistory) addLatestAttempt(r *fsm.Record, now fsm.Moment) {
	claimed := idem.StoryEvent{Kind: "claimed", Attempt: r.Attempt}
	if h.showHolder {
		claimed.Actor = r.Holder
	}
	h.addEvent(r.ClaimedAt, claimed)

	if r.Doubted() && !h.hasEventAt(r.DoubtedAt, "doubted") {
		h.addEvent(r.DoubtedAt, idem.StoryEvent{Kind: "doubted", Attempt: r.Attempt, Detail: r.DoubtReason})
	}
	if r.Status == fsm.Pending && !r.HeldAt(now.Lease) {
		h.addEvent(r.LeaseExpiresAt, idem.StoryEvent{Kind: "lapsed", Attempt: r.Attempt})
	}

	if v := r.Resolution; v != nil {
		if !h.hasEventAt(v.UncertainSince, "doubted") {
			h.addEvent(v.UncertainSince, idem.StoryEvent{Kind: "lapsed", Attempt: r.Attempt})
		}
		if !h.hasEventAt(v.At, "resolved") {
			h.addEvent(v.At, idem.StoryEvent{Kind: "resolved", Actor: v.Actor, Detail: v.Reason})
		}
	} else if r.Status != fsm.Pending && !h.hasEventAt(r.SettledAt, "released", "cancelled") {
		h.addEvent(r.SettledAt, idem.StoryEvent{Kind: statusNames[r.Status], Attempt: r.Attempt, Detail: r.ErrorCode})
	}

	if r.Replays > 0 {
		h.addEvent(r.LastReplayedAt, idem.StoryEvent{Kind: "replayed", Count: r.Replays})
	}
}

// historyKindByAuditAction has the actions of the audit trail that concern a single key.
var historyKindByAuditAction = map[string]string{
	"release": "released", "doubt": "doubted", "cancel": "cancelled", "resolve": "resolved", "redact": "redacted",
}
