package proposal

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/onced/onced/cluster/storage"
)

const (
	ForwardsWhenNear = 2 // messages that a follower has under way to a near leader
	// maxBytesUnderWay closes a window. One response of the default limit leaves it open. With one more batch
	// and an entry that frees space, it still fits one append.
	maxBytesUnderWay = MaxEntryBytes * 3 / 4

	// Each batch has a fixed cost, so they leave with a pause between them. A call waits half of it on average.
	// Timers fire late, so about storage.MaxEntriesUnderWay entries leave in a round trip.
	BatchesPerRoundTrip = 20
	// From about 3,000 commands a second the processors are the limit, and pauses and batches grow. Without
	// this pause, distant nodes lose a fifth of their peak rate.
	pausePerCommand = 300 * time.Microsecond
	MaxPauseForLoad = 10 * time.Millisecond

	// A forward takes three round trips if it waits for one entry before its own. A batch that takes
	// longer than overdueRoundTrips and overdueSlack is held up by something other than distance.
	overdueRoundTrips = 4
	overdueSlack      = 20 * time.Millisecond
)

// Window says when a Batcher may take its next batch. Between near nodes, a fixed number of
// batches are under way. Between distant ones, a batch does not wait for the responses to the others:
//   - It leaves a short pause after the one before.
//   - An entry leaves when the leader has written the one before. It first waits briefly for a commit that is due.
//   - It leaves only while those under way hold less than one full batch. So an overload waits in the fair queue.
//   - It leaves only while none is overdue. So during a stall, calls stay in the queue, where
//     a caller that hangs up takes its reserve with it.
//
// One goroutine calls awaitFreeSlot and add. Any may call RecordWritten and remove. Nothing is called under mu but distance and syncTime.
type Window struct {
	whenNear, whenDistant int                  // batches under way
	maxCommands           int                  // of a full batch
	distance              func() time.Duration // the longest round trip that a write waits for; 0: the nodes are near
	syncTime              func() time.Duration // how long a batch keeps this node's disk busy
	writesBatches         bool                 // this node writes each batch to its disk
	changed               chan struct{}        // holds a value after a batch was written or has ended
	overlapped            atomic.Uint64        // batches that have left while another was under way

	mu        sync.Mutex
	underWay  []*batchUnderWay // oldest first
	pauseEnds time.Time
}

// batchUnderWay is a batch that has no outcome yet.
type batchUnderWay struct {
	sent          time.Time
	weight, bytes int
	unwritten     bool
}

// NewForwardWindow returns the window of a follower's messages.
func NewForwardWindow(distance func() time.Duration) *Window {
	return &Window{
		whenNear: ForwardsWhenNear, whenDistant: MaxForwardCommands, maxCommands: MaxForwardCommands,
		distance: distance, syncTime: func() time.Duration { return 0 }, changed: make(chan struct{}, 1),
	}
}

// NewEntryWindow returns the window of a leader's entries.
func NewEntryWindow(distance, syncTime func() time.Duration) *Window {
	return &Window{
		whenNear: 1, whenDistant: storage.MaxEntriesUnderWay, maxCommands: MaxEntryCommands,
		distance: distance, syncTime: syncTime, writesBatches: true, changed: make(chan struct{}, 1),
	}
}

// Overlapped returns how many batches have left while another was under way.
func (w *Window) Overlapped() uint64 { return w.overlapped.Load() }

// awaitFreeSlot waits until another batch may leave. It returns false if ctx ends first.
func (w *Window) awaitFreeSlot(ctx context.Context) bool {
	for ctx.Err() == nil {
		var pauseEnded <-chan time.Time
		switch pause, open := w.pauseBeforeNextBatch(); {
		case open && pause <= 0:
			return true
		case open:
			pauseEnded = time.After(pause)
		}

		select {
		case <-pauseEnded:
		case <-w.changed:
		case <-ctx.Done():
		}
	}
	return false
}

// pauseBeforeNextBatch returns how long the next batch must wait. open is false if another must end first.
func (w *Window) pauseBeforeNextBatch() (pause time.Duration, open bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.underWay) < w.whenNear {
		return 0, true
	}

	distance, age, newest := w.distance(), time.Since(w.underWay[0].sent), w.underWay[len(w.underWay)-1]
	if distance == 0 || newest.unwritten || age > overdueRoundTrips*distance+overdueSlack {
		return 0, false
	}

	// raft commits nothing while it writes. So if a follower's reply to the oldest entry is due in the first
	// two fifths of the next write, that write waits for the reply, but for no longer than it would take itself.
	pause = time.Until(w.pauseEnds)
	if write := w.syncTime(); age > distance+write*3/5 {
		pause = max(pause, time.Until(newest.sent.Add(2*write)))
	}

	weight, bytes := 0, 0
	for _, b := range w.underWay {
		weight, bytes = weight+b.weight, bytes+b.bytes
	}
	return pause, len(w.underWay) < w.whenDistant && weight < w.maxCommands && bytes < maxBytesUnderWay
}

// add records that batch leaves now.
func (w *Window) add(batch []*Proposal) *batchUnderWay {
	b := &batchUnderWay{sent: time.Now(), unwritten: w.writesBatches}
	for _, p := range batch {
		b.weight, b.bytes = b.weight+p.queueWeight(), b.bytes+p.Bytes
	}
	forLoad := min(time.Duration(b.weight)*pausePerCommand, MaxPauseForLoad)

	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.underWay) > 0 {
		w.overlapped.Add(1)
	}
	w.underWay = append(w.underWay, b)
	w.pauseEnds = b.sent.Add(max(w.distance()/BatchesPerRoundTrip, forLoad))
	return b
}

// RecordWritten records that a write of this node's log has ended. A timer would tell that too late. If the
// write was of an entry that bypassed the window, the next batch only leaves sooner.
func (w *Window) RecordWritten() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if n := len(w.underWay); n > 0 {
		w.underWay[n-1].unwritten = false
		w.wake()
	}
}

// remove records that b has its outcome.
func (w *Window) remove(b *batchUnderWay) {
	w.mu.Lock()
	w.underWay = slices.DeleteFunc(w.underWay, func(other *batchUnderWay) bool { return other == b })
	w.mu.Unlock()
	w.wake()
}

func (w *Window) wake() {
	select {
	case w.changed <- struct{}{}:
	default:
	}
}
