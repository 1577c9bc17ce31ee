package storage

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/onced/onced/fsm"
)

const (
	// helpersEach is how many goroutines may help with one list of reads, and helpersInAll
	// how many for all callers together. Each blocks a thread.
	helpersEach  = 31
	helpersInAll = 64
	// slowRead is longer than a read from a cache takes. Faster ones get no helpers.
	slowRead = 100 * time.Microsecond
)

// ReadAhead does the reads of a caller, many at a time if the disk is slow. The state
// machine's lock must not be held.
func (s *States) ReadAhead(reads []fsm.ColdRead) { s.readAhead(reads, &s.helpers) }

// ReadAheadOfEntry is ReadAhead for the next log entry, which all callers wait for. It gets its
// helpers however many the callers have.
func (s *States) ReadAheadOfEntry(reads []fsm.ColdRead) {
	if len(reads) > 0 {
		s.readAhead(reads, new(atomic.Int32))
	}
}

func (s *States) readAhead(reads []fsm.ColdRead, helpers *atomic.Int32) {
	if len(reads) == 0 {
		return
	}
	e, done := s.use()
	defer done()
	if e != nil {
		q := &readQueue{from: e, all: helpers, waiting: reads}
		defer q.ended.Wait()
		q.work()
	}
}

// readQueue is one list of reads, which grows by those that follow from them.
type readQueue struct {
	from  fsm.Source
	all   *atomic.Int32 // the helpers of all queues
	ended sync.WaitGroup

	mu      sync.Mutex // guards the two below
	waiting []fsm.ColdRead
	helpers int
}

// work reads until nothing waits.
func (q *readQueue) work() {
	q.mu.Lock()
	for len(q.waiting) > 0 {
		read := q.waiting[0]
		q.waiting = q.waiting[1:]
		q.mu.Unlock()
		began := time.Now()
		next := read(q.from)
		took := time.Since(began)
		q.mu.Lock()
		q.waiting = append(q.waiting, next...)
		if took > slowRead {
			q.addHelpers()
		}
	}
	q.mu.Unlock()
}

// addHelpers needs mu.
func (q *readQueue) addHelpers() {
	for range min(helpersEach-q.helpers, len(q.waiting)-1) {
		if q.all.Add(1) > helpersInAll {
			q.all.Add(-1)
			return
		}
		q.helpers++
		q.ended.Go(func() {
			q.work()
			q.all.Add(-1)
			q.mu.Lock()
			defer q.mu.Unlock()
			q.helpers--
		})
	}
}
