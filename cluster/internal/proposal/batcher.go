package proposal

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/cluster/internal/transport"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/fsm"
)

// Limits of one log entry, and of what waits for one. raft suggests entries of at
// most 512 KiB.
const (
	MaxEntryCommands   = 512
	MaxForwardCommands = 256 // in one message to the leader
	MaxEntryBytes      = 512 << 10
	maxQueuedCommands  = 4_096 // commands admitted and not yet in an entry or message
)

// MaxBytes limits a single command, which cannot be split among entries. So it fits
// into a message to the leader, and each record that it makes into a frame of a backup.
const MaxBytes = transport.MaxFrame - 1<<20

// ErrTooLarge rejects a proposal of more than MaxBytes.
var ErrTooLarge = errors.New("after redaction the call has more than 7 MiB: send fewer items at a time")

// Proposal is a list of commands that one caller wants decided in order, in one
// entry. A proposal without commands is a strong read, which only needs the index
// of a new entry.
type Proposal struct {
	Ctx            context.Context
	Commands       []*fsm.Command
	Bytes          int
	HasStrongReads bool         // strong reads of another node came with the commands
	state          atomic.Int32 // proposalWaiting, proposalTaken or proposalAbandoned

	Basis          fsm.Basis       // of a call that this node took
	Forwarder      string          // the node that forwarded the commands; "": this node took the call
	ForwardedBases []*peerpb.Basis // of forwarded commands

	// MayBeStale reports whether the proposal has waited for so long that the callers
	// of another node, which forwarded it, may have left. nil: there are no such
	// callers, or it does not matter.
	MayBeStale func() bool
	out        Outcome       // set before done
	done       chan struct{} // receives one value, if the proposal was taken
}

// deliverOutcome delivers the outcome of a proposal that was taken.
func (p *Proposal) deliverOutcome(o Outcome) {
	p.out = o
	p.done <- struct{}{}
}

const (
	proposalWaiting int32 = iota
	proposalTaken
	proposalAbandoned
)

// New returns a proposal of cmds, whose caller waits until ctx ends.
func New(ctx context.Context, cmds []*fsm.Command) *Proposal {
	p := &Proposal{Ctx: ctx, Commands: cmds, done: make(chan struct{}, 1)}
	for _, c := range cmds {
		p.Bytes += proto.Size(c) + 4
	}
	return p
}

// Batcher groups proposals. While it may send no further batch, new proposals wait for
// the next. A leader's batches become log entries, each with one timestamp. A
// follower's batches become messages to the leader.
type Batcher struct {
	Options
	queue *fairQueue
}

// Options is all that a Batcher knows of its node. Submit calls the first three functions, in this order.
type Options struct {
	Admit         func() error               // returns why nothing may be submitted now, or nil
	CheckCommands func([]*fsm.Command) error // returns why these may not, or nil; it may clear optional fields
	BypassesQueue func(*Proposal) bool       // reports whether a proposal is sent alone, past all that wait
	Send          func(ctx context.Context, batch []*Proposal) Pending

	MaxCommands int             // in one batch
	Closing     <-chan struct{} // closed when the node stops
}

// NewBatcher returns a batcher, which sends nothing from its queue until Run is called.
func NewBatcher(o Options) *Batcher {
	return &Batcher{Options: o, queue: newFairQueue(maxQueuedCommands)}
}

// QueuedCommands returns the number of commands that wait.
func (b *Batcher) QueuedCommands() int { return b.queue.queuedCommands() }

// ClaimsPileUp reports whether more claims wait than one batch takes.
func (b *Batcher) ClaimsPileUp() bool { return b.queue.hasMoreQueuedClaimsThan(b.MaxCommands) }

// QueuedClaims returns the number of commands that wait in a namespace's class of claims. It is for tests.
func (b *Batcher) QueuedClaims(namespace string) int {
	b.queue.mu.Lock()
	defer b.queue.mu.Unlock()
	return b.queue.others.findChild(namespace).queuedWeight()
}

// Submit waits until p is decided. If ctx ends first, p is rejected if no batch has
// taken it yet, and indeterminate otherwise.
func (b *Batcher) Submit(ctx context.Context, p *Proposal) Outcome {
	if err := b.Admit(); err != nil {
		return Outcome{Fate: Rejected, Err: err}
	}
	if p.Bytes > MaxBytes {
		return Outcome{Fate: Rejected, Err: ErrTooLarge}
	}
	if err := b.CheckCommands(p.Commands); err != nil {
		return Outcome{Fate: Rejected, Err: err}
	}

	if b.BypassesQueue(p) {
		return b.sendUnbatched(p)
	}
	if !b.queue.push(p) {
		return Outcome{Fate: Rejected, Err: ErrOverloaded}
	}

	select {
	case <-p.done:
		return p.out
	case <-ctx.Done():
	case <-b.Closing:
	}

	if p.state.CompareAndSwap(proposalWaiting, proposalAbandoned) {
		return Outcome{Fate: Rejected, Err: hangUpOrDeadlineError(ctx, errLate)}
	}
	select {
	case <-p.done:
		return p.out
	default:
		return Outcome{Fate: Indeterminate, Err: hangUpOrDeadlineError(ctx, ErrNoResponse)}
	}
}

// hangUpOrDeadlineError returns why a caller no longer waits: errHungUp if it hung up, or late if its
// deadline has passed.
func hangUpOrDeadlineError(ctx context.Context, late error) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return errHungUp
	}
	return late
}

// Run sends batches until the node closes, with as many under way as the window allows. A batch for which
// goesAlone is true waits for all earlier ones, and holds back the next.
func (b *Batcher) Run(ctx context.Context, window *Window, goesAlone func([]*Proposal) bool) {
	var underWay sync.WaitGroup
	defer underWay.Wait()
	for window.awaitFreeSlot(ctx) {
		batch := b.queue.waitForBatch(ctx, nil, b.MaxCommands, MaxEntryBytes)
		if len(batch) == 0 {
			return
		}
		if goesAlone(batch) {
			underWay.Wait()
			deliverBatchOutcome(batch, b.Send(ctx, batch).Wait())
			continue
		}

		slot := window.add(batch)
		outcome := b.Send(ctx, batch)
		underWay.Go(func() {
			defer window.remove(slot)
			deliverBatchOutcome(batch, outcome.Wait())
		})
	}
}

// takeIfCallerStillWaits marks p as part of a batch. It returns false if the caller has left, or has already got a
// timeout. This is the last check before the log: a key that is granted to a caller that has left stays
// claimed, and nobody works on it.
func (p *Proposal) takeIfCallerStillWaits() bool {
	if !p.state.CompareAndSwap(proposalWaiting, proposalTaken) {
		return false
	}
	switch {
	case p.Ctx.Err() != nil: // checks the caller's connection, too
		p.deliverOutcome(Outcome{Fate: Rejected, Err: hangUpOrDeadlineError(p.Ctx, errLate)})
		return false
	case p.MayBeStale != nil && p.MayBeStale():
		p.deliverOutcome(Outcome{Fate: Rejected, Err: ErrLeaderWasPaused})
		return false
	}
	return true
}

// deliverBatchOutcome delivers to every proposal of a batch its part of the outcome.
func deliverBatchOutcome(batch []*Proposal, o Outcome) {
	next := 0
	for _, p := range batch {
		mine := o
		if o.Fate == Committed {
			d := *o.Decision
			d.Results = o.Decision.Results[next : next+len(p.Commands) : next+len(p.Commands)]
			next += len(p.Commands)
			mine.Decision = &d
		}
		p.deliverOutcome(mine)
	}
}

// CommandsOfBatch returns the commands of a batch in order.
func CommandsOfBatch(batch []*Proposal) []*fsm.Command {
	size := 0
	for _, p := range batch {
		size += len(p.Commands)
	}
	cmds := make([]*fsm.Command, 0, size)
	for _, p := range batch {
		cmds = append(cmds, p.Commands...)
	}
	return cmds
}

// IncludesStrongRead reports whether a strong read waits for the entry of p.
func (p *Proposal) IncludesStrongRead() bool { return len(p.Commands) == 0 || p.HasStrongReads }

// sendUnbatched sends p as a batch of its own, beside those that are under way.
func (b *Batcher) sendUnbatched(p *Proposal) Outcome {
	if p.takeIfCallerStillWaits() {
		batch := []*Proposal{p}
		deliverBatchOutcome(batch, b.Send(p.Ctx, batch).Wait())
	}
	return p.out
}
