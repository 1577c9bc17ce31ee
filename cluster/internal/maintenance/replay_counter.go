package maintenance

import (
	"context"
	"sync"
	"time"

	"github.com/onced/onced/cluster/internal/apply"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/sleep"
)

const (
	FlushReplaysEvery = time.Second
	// A flush adds the replays of one in replayFlushDivisor waiting keys, but of at least
	// minKeysPerFlush. So a busy key is added once every few seconds, with all its
	// replays, and not each second with a few. With 10,000 such keys, that was a
	// quarter of what replays cost a cluster.
	replayFlushDivisor = 4
	minKeysPerFlush    = 1_000
	maxReplayBatch     = 200     // keys in one command: each costs a record write, and other calls wait meanwhile
	maxReplayKeys      = 100_000 // waiting keys; replays of further keys are not counted
	flushCallTimeout   = 5 * time.Second
	finalFlushTimeout  = 500 * time.Millisecond
)

// ReplayHost is what a ReplayCounter needs of its node.
type ReplayHost interface {
	HasCaughtUpSinceStart() bool
	ProposeWithRetry(context.Context, []*fsm.Command) error
}

// ReplayCounter counts the replays that this node has served, until they are added
// through the log.
type ReplayCounter struct {
	host   ReplayHost
	state  *apply.State
	nodeID string

	mu      sync.Mutex
	counts  map[replayedRecordID]*fsmpb.ReplayCount
	waiting []replayedRecordID // the keys of counts, longest waiting first

	adding   chan struct{}      // holds a value while counts are added; it guards:
	batch    *fsmpb.ReplayBatch // a batch that may or may not have been applied
	sequence uint64             // of the last batch; this node's state machine may be behind it
}

type replayedRecordID struct {
	namespace, key string
	token          uint64
}

// NewReplayCounter returns the counter of the node with this id.
func NewReplayCounter(host ReplayHost, state *apply.State, nodeID string) *ReplayCounter {
	return &ReplayCounter{
		host: host, state: state, nodeID: nodeID,
		counts: map[replayedRecordID]*fsmpb.ReplayCount{}, adding: make(chan struct{}, 1),
	}
}

// CountReplaysIn counts the replays in a decision that this node returns to its caller.
func (c *ReplayCounter) CountReplaysIn(d *fsm.Decision) {
	for i := range d.Results {
		r := &d.Results[i]
		if r.Outcome != fsm.OutcomeReplayed || r.Code != "" || r.Record == nil {
			continue
		}
		c.add(replayedRecordID{r.Record.Namespace, r.Record.Key, r.Record.Token}, 1, int64(d.Time))
	}
}

func (c *ReplayCounter) add(k replayedRecordID, count uint64, lastUs int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	x := c.counts[k]
	if x == nil {
		if len(c.counts) >= maxReplayKeys {
			return
		}
		x = &fsmpb.ReplayCount{Namespace: k.namespace, Key: k.key, Token: k.token}
		c.counts[k] = x
		c.waiting = append(c.waiting, k)
	}
	x.Count += count
	x.LastUs = max(x.LastUs, lastUs)
}

// keysPerFlush returns how many keys one flush adds.
func (c *ReplayCounter) keysPerFlush() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return max(minKeysPerFlush, len(c.waiting)/replayFlushDivisor)
}

// takeOldest removes and returns up to limit counts, longest waiting first.
func (c *ReplayCounter) takeOldest(limit int) (counts []*fsmpb.ReplayCount) {
	c.mu.Lock()
	defer c.mu.Unlock()
	limit = min(limit, len(c.waiting))
	for _, k := range c.waiting[:limit] {
		counts = append(counts, c.counts[k])
		delete(c.counts, k)
	}
	if c.waiting = c.waiting[limit:]; len(c.waiting) == 0 {
		c.waiting = nil
	}
	return counts
}

// Run adds the counted replays through the log, about once a second.
func (c *ReplayCounter) Run(ctx context.Context) {
	for !sleep.UntilBoundary(ctx, FlushReplaysEvery) {
		c.proposeReplayCounts(ctx, c.keysPerFlush())
	}
}

// FlushOnClose adds all remaining counts before this node stops.
func (c *ReplayCounter) FlushOnClose(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, finalFlushTimeout)
	defer cancel()
	c.proposeReplayCounts(ctx, maxReplayKeys)
}

// proposeReplayCounts adds the counts of up to limit keys, in batches that are numbered for
// each node. A batch with an unknown result is sent again under the same number, so
// that nothing counts twice.
func (c *ReplayCounter) proposeReplayCounts(ctx context.Context, limit int) {
	select {
	case c.adding <- struct{}{}:
		defer func() { <-c.adding }()
	case <-ctx.Done():
		return
	}

	for ctx.Err() == nil {
		if c.batch == nil {
			if !c.host.HasCaughtUpSinceStart() {
				return // the number of the last batch before the restart is not known yet
			}
			counts := c.takeOldest(min(limit, maxReplayBatch))
			if len(counts) == 0 {
				return
			}
			limit -= len(counts)
			c.sequence = max(c.sequence, c.lastReplayCountBatchNumber()) + 1
			c.batch = &fsmpb.ReplayBatch{NodeId: c.nodeID, Sequence: c.sequence, Counts: counts}
		}

		call, cancel := context.WithTimeout(ctx, flushCallTimeout)
		err := c.host.ProposeWithRetry(call, []*fsm.Command{{Op: fsmpb.Op_OP_REPLAYS, Replays: c.batch}})
		cancel()
		if err != nil {
			return
		}
		c.batch = nil
	}
}

// lastReplayCountBatchNumber returns the number of the last batch that this node's state
// machine has applied.
func (c *ReplayCounter) lastReplayCountBatchNumber() (seq uint64) {
	c.state.Read(func(m *fsm.Machine) { seq = m.ReplaySequence(c.nodeID) })
	return seq
}
