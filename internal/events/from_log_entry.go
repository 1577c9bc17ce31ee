package events

import (
	"strconv"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// Applied adds the events of the log entry at index. m has just applied it, and
// must not change during the call.
func (l *Log) Applied(m *fsm.Machine, index uint64, e *fsm.Entry, results []fsm.Result) {
	now := m.Moment()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.began == 0 {
		l.began = now.Time
	}
	if l.leasesCheckedUntil == 0 {
		l.leasesCheckedUntil = now.Lease
	}
	before := l.ring.next
	to := raftEntryEventRecorder{log: l, id: ID{Index: index}, at: now.Time}
	for i, c := range e.GetCommands() {
		to.addCommandEvents(c, &results[i])
	}
	to.addLeaseExpiryEvents(m, now.Lease)
	if l.ring.next != before {
		l.wakeReaders()
	}
}

// raftEntryEventRecorder adds the events of one entry.
type raftEntryEventRecorder struct {
	log *Log
	id  ID
	at  fsm.Time
}

func (er *raftEntryEventRecorder) addEvent(e Event) {
	e.ID, e.Time, e.Count = er.id, er.at, max(1, e.Count)
	er.id.Number++
	er.log.add(&e)
}

func (er *raftEntryEventRecorder) addCommandEvents(c *fsm.Command, res *fsm.Result) {
	switch c.Op {
	case fsmpb.Op_OP_REPLAYS:
		if res.Changed {
			for _, n := range c.Replays.GetCounts() {
				er.addEvent(Event{Kind: Duplicate, Namespace: n.GetNamespace(), Key: n.Key, Count: int64(min(n.Count, 1<<32))})
			}
		}
		return
	case fsmpb.Op_OP_NAMESPACE_PUT, fsmpb.Op_OP_NAMESPACE_DELETE, fsmpb.Op_OP_NAMESPACE_HOLD, fsmpb.Op_OP_NAMESPACE_OPEN:
		if res.Changed {
			er.addEvent(Event{Kind: Namespace, Namespace: c.Namespace, Detail: describeNamespaceChange(c, res)})
		}
		return
	case fsmpb.Op_OP_FORGET:
		if res.Changed {
			er.addEvent(Event{Kind: Namespace, Namespace: c.Namespace, Key: c.Key, Detail: "made to forget keys"})
		}
		return
	}

	kind, detail := eventKindOfCommand(c, res)
	if kind == "" {
		return
	}

	event := Event{Kind: kind, Namespace: c.Namespace, Key: c.Key, Operation: c.Operation, Holder: c.Holder, Detail: detail}
	if r := res.Record; r != nil {
		event.Key = r.Key // for a fingerprint, the machine has formed the key
		if event.Operation == "" {
			event.Operation = r.Operation
		}
		if event.Holder == "" {
			event.Holder = r.Holder
		}
	}
	er.addEvent(event)
}

func describeNamespaceChange(c *fsm.Command, res *fsm.Result) string {
	switch {
	case c.Op == fsmpb.Op_OP_NAMESPACE_HOLD:
		return "held"
	case c.Op == fsmpb.Op_OP_NAMESPACE_OPEN:
		return "opened"
	case c.Op == fsmpb.Op_OP_NAMESPACE_DELETE:
		return "deleted"
	case res.Outcome == fsm.OutcomeNamespaceCreated:
		return "created"
	}
	return "changed"
}

// eventKindOfCommand returns the event for a command on one key, or "" if there is none.
func eventKindOfCommand(c *fsm.Command, res *fsm.Result) (kind Kind, detail string) {
	if c.Op == fsmpb.Op_OP_RESERVE {
		return eventKindOfReserve(res)
	}
	if !res.Changed {
		return "", ""
	}
	switch res.Outcome {
	case fsm.OutcomeCommitted:
		return Committed, ""
	case fsm.OutcomeFailed:
		return Failed, ""
	case fsm.OutcomeReleased:
		return Released, ""
	case fsm.OutcomeCancelled:
		return Cancelled, ""
	case fsm.OutcomeDoubted:
		return Doubted, ""
	case fsm.OutcomeRedacted:
		return Redacted, ""
	case fsm.OutcomeResolved:
		return Resolved, Verdict(c)
	}
	return "", ""
}

func eventKindOfReserve(res *fsm.Result) (kind Kind, detail string) {
	switch {
	case res.Outcome == fsm.OutcomeReserved && res.Resumed:
		return "", ""
	case res.Outcome == fsm.OutcomeReserved && res.Record.Attempt > 1:
		return Granted, "attempt " + strconv.FormatUint(uint64(res.Record.Attempt), 10)
	case res.Outcome == fsm.OutcomeReserved:
		return Granted, ""
	case res.Outcome == fsm.OutcomeReplayed:
		return Duplicate, ""
	}
	switch res.Code {
	case idem.CodeKeyConflict:
		return Conflict, ""
	case idem.CodeDuplicate, idem.CodeInFlight, idem.CodeUncertain, idem.CodeAttemptSpent,
		idem.CodeCancelled, idem.CodeKeyExpired, idem.CodeOtherCredentials:
		return Duplicate, string(res.Code)
	}
	return "", ""
}

// Verdict returns the verdict of a resolve as the API writes it.
func Verdict(c *fsm.Command) string {
	switch c.Verdict {
	case fsmpb.Verdict_VERDICT_COMMITTED:
		return "committed"
	case fsmpb.Verdict_VERDICT_FAILED:
		return "failed"
	}
	return "not_applied"
}

// maxLeaseExpiryEvents is how many claims that end at once get an event of their own.
const maxLeaseExpiryEvents = 100

// addLeaseExpiryEvents adds events for claims whose lease has ended, by whole seconds of lease
// time.
func (er *raftEntryEventRecorder) addLeaseExpiryEvents(m *fsm.Machine, now fsm.LeaseTime) {
	second := fsm.LeaseTime(0).Add(time.Second)
	from, to := er.log.leasesCheckedUntil/second*second, now/second*second
	if from == to {
		return
	}
	er.log.leasesCheckedUntil = to
	m.Lapsed(from, to, maxLeaseExpiryEvents, func(namespace string, n int64, some []*fsm.Record) {
		for _, r := range some {
			if n--; !r.Doubted() { // a doubted claim had its event when the doubt was applied
				er.addEvent(Event{Kind: Uncertain, Namespace: namespace, Key: r.Key, Operation: r.Operation, Holder: r.Holder})
			}
		}
		if n > 0 {
			er.addEvent(Event{Kind: Uncertain, Namespace: namespace, Count: n, Detail: "and others"})
		}
	})
}
