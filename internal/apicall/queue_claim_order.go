package apicall

import (
	"container/list"
	"context"
	"time"
)

// waitingTry is a try that waits in this process, for a batch or a connection.
type waitingTry interface{ isOverdue(now time.Time) bool }

// overdueAt returns when a claim that was queued then has used half of its time.
func overdueAt(ctx context.Context, queued time.Time, limit time.Duration) time.Time {
	if deadline, ok := ctx.Deadline(); ok {
		limit = deadline.Sub(queued)
	}
	return queued.Add(limit / 2)
}

// waitingTries sends the oldest try first, so that no caller starves. But it passes over the overdue
// claims while any other waits: in an overload each would otherwise be sent when its caller is about to
// give up. So the excess times out here, and costs the cluster nothing.
type waitingTries struct {
	all    list.List     // of waitingTry, oldest first
	timely *list.Element // all before it are overdue; nil: all are
}

func (w *waitingTries) len() int { return w.all.Len() }

func (w *waitingTries) push(try waitingTry) *list.Element {
	e := w.all.PushBack(try)
	if w.timely == nil {
		w.timely = e
	}
	return e
}

func (w *waitingTries) remove(e *list.Element) {
	if w.timely == e {
		w.timely = e.Next()
	}
	w.all.Remove(e)
}

// next returns the try to send now. One must be waiting.
func (w *waitingTries) next(now time.Time) *list.Element {
	for w.timely != nil && w.timely.Value.(waitingTry).isOverdue(now) {
		w.timely = w.timely.Next()
	}
	if w.timely == nil {
		return w.all.Back() // it has the most time left
	}
	return w.timely
}
