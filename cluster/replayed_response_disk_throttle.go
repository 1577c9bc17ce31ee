package cluster

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/sleep"
)

// A duplicate of an old key costs several times as much as a new key, in processor time and on the
// disk. So a consumer that reads yesterday's topic again would take most of both. On a busy node
// such duplicates get a quarter of the time. Only their own calls wait.

const (
	diskReplayTimeDivisor = 4
	// diskReplayBurst is the unused time that such duplicates may catch up on, so that a few never wait.
	diskReplayBurst = 200 * time.Millisecond
	// maxDiskReplayPause keeps a call well within its deadline.
	maxDiskReplayPause = 500 * time.Millisecond
)

// duplicateDiskReadStats is what a call of old duplicates has read ahead. For other calls it is zero.
type duplicateDiskReadStats struct {
	began, ended time.Time
	records      int
}

// areMostlyDuplicatesOnDisk reports whether cmds are reserves, of which most were found on the disk.
func areMostlyDuplicatesOnDisk(cmds []*fsm.Command, found int) bool {
	isOther := func(c *fsm.Command) bool { return c.GetOp() != fsmpb.Op_OP_RESERVE }
	return 4*found > 3*len(cmds) && !slices.ContainsFunc(cmds, isOther)
}

// duplicateDiskReadThrottle counts the time that old duplicates take from the whole machine.
type duplicateDiskReadThrottle struct {
	mu      sync.Mutex
	counted time.Time // reads that overlap count once, up to this time
	resume  time.Time // from then on they are within their share
}

// nextPause returns for how long a call waits after its reads. A single read takes one processor.
func (t *duplicateDiskReadThrottle) nextPause(r duplicateDiskReadStats, processors int) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	from := laterTime(t.counted, r.began)
	took := r.ended.Sub(r.began) * time.Duration(min(r.records, processors)) / time.Duration(processors)
	took = max(0, min(took, r.ended.Sub(from)))
	t.counted = from.Add(took)
	t.resume = laterTime(t.resume, r.began.Add(-diskReplayBurst)).Add(diskReplayTimeDivisor * took)
	if latest := r.ended.Add(maxDiskReplayPause); t.resume.After(latest) {
		t.resume = latest
	}
	return max(0, t.resume.Sub(r.ended))
}

func laterTime(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// throttleDuplicatesReadFromDisk lets a call of old duplicates wait, for at most half of the time that it has left.
func (n *Node) throttleDuplicatesReadFromDisk(ctx context.Context, r duplicateDiskReadStats) {
	if r.records == 0 || !n.Busy() {
		return
	}
	pause := n.diskReplayThrottle.nextPause(r, runtime.GOMAXPROCS(0))
	if deadline, ok := ctx.Deadline(); ok {
		pause = min(pause, time.Until(deadline)/2)
	}
	if pause > 0 {
		_ = sleep.For(ctx, pause)
	}
}

// Busy reports whether callers change so many records that other work must leave them time:
// backups, building the key filter, and duplicates of old keys.
func (n *Node) Busy() bool { return n.fsm.Busy() }
