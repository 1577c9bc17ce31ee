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

// serveStory answers with what is known to have happened to a key: the last two
// attempts from its record, and its entries in the audit trail.
func (c *call) serveStory() *reply {
	o, err := c.freshness()
	if err != nil {
		return c.refuse(err)
	}
	var rec *fsm.Record
	var moment fsm.Moment
	var missing *idem.Error
	c.readRecordAhead()
	index, at, err := c.read(o, func(m *fsm.Machine, now fsm.Moment) {
		if _, missing = namespaceError(m, c.namespace); missing != nil {
			return
		}
		var ok bool
		if rec, ok = m.Record(c.namespace, c.key); !ok {
			missing = &idem.Error{Code: idem.CodeNotFound}
		}
		moment = now
	})
	if err == nil && missing != nil {
		return c.readRefused(missing, index, at)
	}
	var deeds []*fsmpb.AuditEntry
	if err == nil {
		about := func(e *fsmpb.AuditEntry) bool { return e.Key == c.key && e.Namespace == c.namespace }
		deeds, _, index, at, err = c.auditBefore(fsm.ReadOptions{MinIndex: index}, 0, largestPage, about)
	}
	if err != nil {
		return c.refuse(err)
	}
	slices.Reverse(deeds)
	return &reply{status: http.StatusOK, outcome: "ok", body: storyOf(rec, moment, deeds, c.seesSecrets(statusUncertain)), index: index, at: at}
}

// story collects the events of a key.
type story struct {
	lines []line
	holds bool // the reader may see who held the key
}

type line struct {
	at fsm.Time
	idem.StoryEvent
}

func (s *story) add(at fsm.Time, e idem.StoryEvent) {
	if at != 0 {
		e.Time = stamp(at)
		s.lines = append(s.lines, line{at, e})
	}
}

// has reports whether the story has an event of one of these kinds at that time. Then
// the audit trail already explains the record's change, and it must not appear twice.
func (s *story) has(at fsm.Time, kinds ...string) bool {
	return slices.ContainsFunc(s.lines, func(l line) bool { return l.at == at && slices.Contains(kinds, l.Kind) })
}

func storyOf(r *fsm.Record, now fsm.Moment, deeds []*fsmpb.AuditEntry, holds bool) *idem.Story {
	s := &story{holds: holds}
	for _, d := range deeds {
		if kind, ok := storyKinds[d.Action]; ok {
			detail := d.Detail
			if d.Reason != "" {
				detail = strings.TrimPrefix(detail+": "+d.Reason, ": ")
			}
			s.add(fsm.Time(d.TimeUs), idem.StoryEvent{Kind: kind, Actor: d.Actor, Detail: detail})
		}
	}
	if p := r.Previous; p != nil {
		s.add(p.ClaimedAt, idem.StoryEvent{Kind: "claimed", Attempt: p.Attempt})
		if p.Ended == "lapsed" && (r.Effect == nil || p.LeaseExpiresAt <= r.ClaimedAt) { // after a doubt a redrive does not wait for the lease
			s.add(p.LeaseExpiresAt, idem.StoryEvent{Kind: "lapsed", Attempt: p.Attempt})
		}
	}
	s.attempt(r, now)
	slices.SortStableFunc(s.lines, func(a, b line) int { return cmp.Compare(a.at, b.at) })
	out := &idem.Story{Events: make([]idem.StoryEvent, len(s.lines))}
	for i, l := range s.lines {
		out.Events[i] = l.StoryEvent
	}
	return out
}

// attempt adds the latest attempt, and how it ended.
func (s *story) attempt(r *fsm.Record, now fsm.Moment) {
	claimed := idem.StoryEvent{Kind: "claimed", Attempt: r.Attempt}
	if s.holds {
		claimed.Actor = r.Holder
	}
	s.add(r.ClaimedAt, claimed)
	if r.Doubted() && !s.has(r.DoubtedAt, "doubted") {
		s.add(r.DoubtedAt, idem.StoryEvent{Kind: "doubted", Attempt: r.Attempt, Detail: r.DoubtReason})
	}
	if r.Status == fsm.Pending && !r.HeldAt(now.Lease) {
		s.add(r.LeaseExpiresAt, idem.StoryEvent{Kind: "lapsed", Attempt: r.Attempt})
	}
	if v := r.Resolution; v != nil {
		if !s.has(v.UncertainSince, "doubted") {
			s.add(v.UncertainSince, idem.StoryEvent{Kind: "lapsed", Attempt: r.Attempt})
		}
		if !s.has(v.At, "resolved") {
			s.add(v.At, idem.StoryEvent{Kind: "resolved", Actor: v.Actor, Detail: v.Reason})
		}
	} else if r.Status != fsm.Pending && !s.has(r.SettledAt, "released", "cancelled") {
		s.add(r.SettledAt, idem.StoryEvent{Kind: statusNames[r.Status], Attempt: r.Attempt, Detail: r.ErrorCode})
	}
	if r.Replays > 0 {
		s.add(r.LastReplayedAt, idem.StoryEvent{Kind: "replayed", Count: r.Replays})
	}
}

// storyKinds are the actions of the audit trail that concern a single key.
var storyKinds = map[string]string{
	"release": "released", "doubt": "doubted", "cancel": "cancelled", "resolve": "resolved", "redact": "redacted",
}
