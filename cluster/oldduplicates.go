package cluster

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

// A duplicate of an old key costs several times as much as a new key, in processor time and on the
// disk. So a consumer that reads yesterday's topic again would take most of both. On a busy node
// such duplicates get a quarter of the time. Only their own calls wait.

const (
	oldShare = 4
	// oldBurst is the unused time that they may catch up on, so that a few never wait.
	oldBurst = 200 * time.Millisecond
	// oldPauseAtMost keeps a call well within its deadline.
	oldPauseAtMost = 500 * time.Millisecond
)

// oldReads is what a call of old duplicates has read ahead. For other calls it is zero.
type oldReads struct {
	began, ended time.Time
	records      int
}

// areOldDuplicates reports whether cmds are reserves, of which most were found on the disk.
func areOldDuplicates(cmds []*fsm.Command, found int) bool {
	isOther := func(c *fsm.Command) bool { return c.GetOp() != fsmpb.Op_OP_RESERVE }
	return 4*found > 3*len(cmds) && !slices.ContainsFunc(cmds, isOther)
}

// oldPace counts the time that old duplicates take from the whole machine.
type oldPace struct {
	mu      sync.Mutex
	counted time.Time // reads that overlap count once, up to this time
	resume  time.Time // from then on they are within their share
}

// pause returns for how long a call waits after its reads. A single read takes one processor.
func (p *oldPace) pause(r oldReads, processors int) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	from := later(p.counted, r.began)
	took := r.ended.Sub(r.began) * time.Duration(min(r.records, processors)) / time.Duration(processors)
	took = max(0, min(took, r.ended.Sub(from)))
	p.counted = from.Add(took)
	p.resume = later(p.resume, r.began.Add(-oldBurst)).Add(oldShare * took)
	if latest := r.ended.Add(oldPauseAtMost); p.resume.After(latest) {
		p.resume = latest
	}
	return max(0, p.resume.Sub(r.ended))
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// restAfterOld lets a call of old duplicates wait, for at most half of the time that it has left.
func (n *Node) restAfterOld(ctx context.Context, r oldReads) {
	if r.records == 0 || !n.Busy() {
		return
	}
	pause := n.oldPace.pause(r, runtime.GOMAXPROCS(0))
	if deadline, ok := ctx.Deadline(); ok {
		pause = min(pause, time.Until(deadline)/2)
	}
	if pause > 0 {
		sleep(ctx, pause)
	}
}
