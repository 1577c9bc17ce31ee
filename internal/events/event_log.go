package events

import (
	"strings"
	"sync"
	"time"

	"github.com/onced/onced/fsm"
)

// Log has the events of one node. It is safe for concurrent use. Create it with
// New: the zero value is not usable.
type Log struct {
	mu                 sync.Mutex // guards all below
	last               ID         // id of the newest event
	firstKnownIndex    uint64     // events of earlier log entries are not known
	ring               ringBuffer
	notable            []Event // oldest first
	counters           map[string]*activityCounter
	totals             uncertainKeyCounters
	began              fsm.Time      // log time of the first entry that it has seen; 0: none
	leasesCheckedUntil fsm.LeaseTime // claims that ended before it have had their events
	more               chan struct{} // closed at the next event; nil: nobody waits
}

// New returns an empty log.
func New() *Log {
	return &Log{firstKnownIndex: 1, counters: map[string]*activityCounter{}, totals: newUncertainKeyCounters()}
}

// Begin announces that the next log entry comes after index. Earlier entries that
// were not applied one by one will never have events.
func (l *Log) Begin(index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ring.clear()
	l.last, l.firstKnownIndex, l.leasesCheckedUntil = ID{Index: index}, index+1, 0
	l.wakeReaders()
}

// The events that a person wants to see first when something was wrong.
const (
	maxNotableEvents   = 50
	notableMergeWindow = 10 * time.Second // similar events within it are counted as one
)

func (k Kind) isNotable() bool {
	switch k {
	case Conflict, Doubted, Uncertain, Resolved, Namespace, Leader, NoLeader, NodeLost, NodeBack, LeaderDropped:
		return true
	}
	return false
}

// add adds an event. The caller must hold mu.
func (l *Log) add(e *Event) {
	l.last = e.ID
	l.ring.add(e)
	l.totals.countEvent(e)
	if e.Namespace != "" {
		l.counterForNamespace(e.Namespace, e.Time).add(e.Time, e.Kind, e.Count)
	}
	if e.Kind.isNotable() {
		l.addOrMergeNotableEvent(e)
	}
}

// addOrMergeNotableEvent keeps a notable event, or adds it to the count of a similar one, so that a
// burst of thousands is one line.
func (l *Log) addOrMergeNotableEvent(e *Event) {
	for i := len(l.notable) - 1; i >= 0; i-- {
		earlier := &l.notable[i]
		if e.Time.Sub(earlier.Time) > notableMergeWindow {
			break
		}
		if e.Namespace != "" && earlier.Kind == e.Kind &&
			earlier.Namespace == e.Namespace && earlier.Detail == e.Detail {
			earlier.Count += e.Count
			earlier.Key = ""
			if earlier.Operation != e.Operation {
				earlier.Operation = ""
			}
			if earlier.Holder != e.Holder {
				earlier.Holder = ""
			}
			return
		}
	}

	if len(l.notable) == maxNotableEvents {
		l.notable = append(l.notable[:0], l.notable[1:]...)
	}
	kept := *e
	for _, s := range []*string{&kept.Namespace, &kept.Key, &kept.Operation, &kept.Holder, &kept.Detail} {
		*s = strings.Clone(*s)
	}
	l.notable = append(l.notable, kept)
}

// counterForNamespace returns the counter of a namespace. If there are too many, those without
// recent activity are dropped first, and the others share one counter.
func (l *Log) counterForNamespace(namespace string, now fsm.Time) *activityCounter {
	if c, ok := l.counters[namespace]; ok {
		return c
	}
	if len(l.counters) >= maxCountedNamespaces {
		for name, c := range l.counters {
			if c.last <= timeBucketOf(now)-Steps {
				delete(l.counters, name)
			}
		}
	}
	name := fsm.OtherNamespaces
	if len(l.counters) < maxCountedNamespaces {
		name = strings.Clone(namespace)
	}
	c, ok := l.counters[name]
	if !ok {
		c = &activityCounter{last: timeBucketOf(now)}
		l.counters[name] = c
		// The metric starts at 0, so that an alert on its rise sees the first key.
		addToNamespaceMetric(l.totals.uncertain, counterLabels{namespace: name}, 0)
	}
	return c
}

// wakeReaders wakes the readers. The caller must hold mu.
func (l *Log) wakeReaders() {
	if l.more != nil {
		close(l.more)
		l.more = nil
	}
}

// See adds an event that is not in the log, but that this node has observed itself.
func (l *Log) See(at fsm.Time, kind Kind, detail string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	id := l.last
	id.Number = max(id.Number, firstLocalEventNumber) + 1
	l.add(&Event{ID: id, Time: at, Kind: kind, Count: 1, Detail: detail})
	l.wakeReaders()
}

// firstLocalEventNumber is higher than the number of any event of a log entry.
const firstLocalEventNumber = 1 << 24

// Activity returns the counts of the ten minutes before now, by namespace, and the
// notable events, newest first. since is when this node began to count.
func (l *Log) Activity(
	now fsm.Time, covers func(namespace string) bool,
) (counts map[string]Counts, notable []Event, since fsm.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	counts = map[string]Counts{}
	for name, c := range l.counters {
		if covers(name) && c.last > timeBucketOf(now)-Steps {
			counts[name] = c.countsUpToTimeBucket(timeBucketOf(now))
		}
	}
	for i := len(l.notable) - 1; i >= 0; i-- {
		if e := l.notable[i]; e.Namespace == "" || covers(e.Namespace) {
			notable = append(notable, e)
		}
	}
	return counts, notable, l.began
}

// Reader reads the events of a Log.
type Reader struct {
	log  *Log
	next uint64
	last ID // the reader knows the events up to it
}

// Read returns a reader that starts after the event last, or with the next new
// event if last is nil. whole reports whether it will get all events after last.
func (l *Log) Read(last *ID) (r *Reader, whole bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if last == nil {
		return &Reader{l, l.ring.next, l.last}, true
	}
	next := l.ring.firstEventNumberAfter(*last)
	overwritten := next == l.ring.oldestEventNumber() && l.ring.oldestEventNumber() > l.ring.base
	return &Reader{l, next, *last}, last.Index+1 >= l.firstKnownIndex && !overwritten
}

// UnknownMissedCount is the number of missed events after a snapshot was installed: the node
// has not applied the log entries before it one by one.
const UnknownMissedCount = 1 << 63

// Next reads up to most events and returns those that want accepts. missed is how
// many were overwritten before they were read. more is closed when there are new
// events; nil: there are some already.
func (r *Reader) Next(most int, want func(*Event) bool) (found []Event, missed uint64, more <-chan struct{}) {
	l := r.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if oldest := l.ring.oldestEventNumber(); r.next < oldest {
		missed = oldest - r.next
		if r.next < l.ring.base {
			missed = UnknownMissedCount
		}
		r.next = oldest
	}
	for ; r.next < l.ring.next && most > 0; most-- {
		if e := l.ring.eventAt(r.next); e.ID.isAfter(r.last) && want(&e) {
			found = append(found, e)
		}
		r.next++
	}
	if r.next < l.ring.next {
		return found, missed, nil
	}
	if l.more == nil {
		l.more = make(chan struct{})
	}
	return found, missed, l.more
}
