package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/cluster/internal/transport"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

// Limits of one log entry, and of what waits for one. raft suggests entries of at
// most 512 KiB.
const (
	maxEntryCommands   = 512
	maxForwardCommands = 256 // in one message to the leader
	maxEntryBytes      = 512 << 10
	maxWaiting         = 4_096 // commands admitted and not yet in an entry or message
	enqueueTimeout     = time.Second
	forwardsInFlight   = 2 // messages a follower has under way to the leader
)

// maxProposalBytes limits a single command, which cannot be split among entries. So it fits
// into a message to the leader, and each record that it makes into a frame of a backup.
const maxProposalBytes = transport.MaxFrame - 1<<20

var errTooLarge = errors.New("after redaction the call has more than 7 MiB: send fewer items at a time")

// proposal is a list of commands that one caller wants decided in order, in one
// entry. A proposal without commands is a strong read, which only needs the index
// of a new entry.
type proposal struct {
	ctx   context.Context
	cmds  []*fsm.Command
	bytes int
	fence bool         // strong reads of another node came with the commands
	state atomic.Int32 // waiting, taken or given up

	basis          fsm.Basis       // of a call that this node took
	forwarder      string          // the node that forwarded the commands; "": this node took the call
	forwardedBases []*peerpb.Basis // of forwarded commands

	// waited reports whether the proposal has waited for so long that the callers
	// of another node, which forwarded it, may have left. nil: there are no such
	// callers, or it does not matter.
	waited func() bool
	out    outcome       // set before done
	done   chan struct{} // receives one value, if the proposal was taken
}

// end delivers the outcome of a proposal that was taken.
func (p *proposal) end(o outcome) {
	p.out = o
	p.done <- struct{}{}
}

const (
	proposalWaiting int32 = iota
	proposalTaken
	proposalGivenUp
)

func newProposal(ctx context.Context, cmds []*fsm.Command) *proposal {
	p := &proposal{ctx: ctx, cmds: cmds, basis: basisIn(ctx), done: make(chan struct{}, 1)}
	for _, c := range cmds {
		p.bytes += proto.Size(c) + 4
	}
	return p
}

// batcher groups proposals. While one batch is under way, new proposals wait for
// the next. A leader's batches become log entries, each with one timestamp. A
// follower's batches become messages to the leader.
type batcher struct {
	node  *Node
	most  int                                                  // commands in one batch
	admit func() error                                         // returns why nothing may be submitted now, or nil
	send  func(ctx context.Context, batch []*proposal) outcome // sends a whole batch

	queue *fairQueue
}

func newBatcher(n *Node, most int, admit func() error, send func(context.Context, []*proposal) outcome) *batcher {
	return &batcher{node: n, most: most, admit: admit, send: send, queue: newFairQueue(maxWaiting)}
}

// submit waits until p is decided. If ctx ends first, p is rejected if no batch has
// taken it yet, and indeterminate otherwise.
func (b *batcher) submit(ctx context.Context, p *proposal) outcome {
	if err := b.admit(); err != nil {
		return outcome{fate: rejected, err: err}
	}
	if p.bytes > maxProposalBytes {
		return outcome{fate: rejected, err: errTooLarge}
	}
	if err := b.node.admitLevel(p.cmds); err != nil {
		return outcome{fate: rejected, err: err}
	}
	if b.node.overtakes(p) {
		return b.sendAlone(p)
	}
	if !b.queue.push(p) {
		return outcome{fate: rejected, err: errOverloaded}
	}
	select {
	case <-p.done:
		return p.out
	case <-ctx.Done():
	case <-b.node.ctx.Done():
	}
	if p.state.CompareAndSwap(proposalWaiting, proposalGivenUp) {
		return outcome{fate: rejected, err: ended(ctx, errLate)}
	}
	select {
	case <-p.done:
		return p.out
	default:
		return outcome{fate: indeterminate, err: ended(ctx, errNoAnswer)}
	}
}

// ended returns why a caller no longer waits: it hung up, or its deadline has
// passed (late).
func ended(ctx context.Context, late error) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return errHungUp
	}
	return late
}

// run sends batches, one at a time, until the node closes.
func (b *batcher) run(ctx context.Context) {
	var batch []*proposal // reused: nobody may keep a batch
	for ctx.Err() == nil {
		if batch = b.queue.wait(ctx, batch[:0], b.most, maxEntryBytes); len(batch) > 0 {
			answer(batch, b.send(ctx, batch))
			clear(batch)
		}
	}
}

// take marks p as part of a batch. It returns false if the caller has left, or has
// already been told that its time is over. This is the last check before the log: a
// key that is granted to a caller that has left stays claimed, and nobody works on
// it.
func (p *proposal) take() bool {
	if !p.state.CompareAndSwap(proposalWaiting, proposalTaken) {
		return false
	}
	switch {
	case p.ctx.Err() != nil: // checks the caller's connection, too
		p.end(outcome{fate: rejected, err: ended(p.ctx, errLate)})
		return false
	case p.waited != nil && p.waited():
		p.end(outcome{fate: rejected, err: errStoodStill})
		return false
	}
	return true
}

// answer delivers to every proposal of a batch its part of the outcome.
func answer(batch []*proposal, o outcome) {
	next := 0
	for _, p := range batch {
		mine := o
		if o.fate == committed {
			d := *o.decision
			d.Results = o.decision.Results[next : next+len(p.cmds) : next+len(p.cmds)]
			next += len(p.cmds)
			mine.decision = &d
		}
		p.end(mine)
	}
}

// commandsOf returns the commands of a batch in order.
func commandsOf(batch []*proposal) []*fsm.Command {
	size := 0
	for _, p := range batch {
		size += len(p.cmds)
	}
	cmds := make([]*fsm.Command, 0, size)
	for _, p := range batch {
		cmds = append(cmds, p.cmds...)
	}
	return cmds
}

// commit puts the commands of a leader's batch into one entry and waits until it is
// decided. A batch that has only strong reads gets a Tick.
func (n *Node) commit(ctx context.Context, batch []*proposal) outcome {
	term := n.ready.Load()
	if err := n.leads(); err != nil {
		return outcome{fate: rejected, err: err}
	}
	if short := n.shortOfRoom(); short != "" {
		return n.commitWithoutClaims(ctx, term, batch, short)
	}
	e := &fsm.Entry{LeaseTerm: term, Commands: commandsOf(batch)}
	if len(e.Commands) == 0 {
		e.Commands = []*fsm.Command{{Op: fsmpb.Op_OP_TICK}}
	}
	o := n.appendEntry(ctx, e)
	if slices.ContainsFunc(batch, (*proposal).reads) {
		n.net.Commits().Look() // a follower may be waiting to apply it
	}
	return o
}

// reads reports whether a strong read waits for the entry of p.
func (p *proposal) reads() bool { return len(p.cmds) == 0 || p.fence }

// forwardBatch sends a follower's batch to the leader in one message. It waits for
// the reply until the latest deadline of the batch's callers.
func (n *Node) forwardBatch(ctx context.Context, batch []*proposal) outcome {
	var until time.Time
	for _, p := range batch {
		if d, ok := p.ctx.Deadline(); ok && d.After(until) {
			until = d
		}
	}
	if until.IsZero() {
		until = time.Now().Add(defaultBudget)
	}
	ctx, cancel := context.WithDeadline(ctx, until)
	defer cancel()
	cmds := commandsOf(batch)
	budget := fsm.Micros(time.Until(until))
	readers := slices.ContainsFunc(batch, func(p *proposal) bool { return len(p.cmds) == 0 })
	req := &peerpb.Request{Body: &peerpb.Request_Propose{Propose: &peerpb.Propose{Commands: cmds, Fence: readers, BudgetUs: budget}}}
	if len(cmds) == 0 {
		req.Body = &peerpb.Request_Fence{Fence: &peerpb.Fence{BudgetUs: budget}}
	} else {
		req.GetPropose().Bases = basesOf(batch)
	}
	o := n.forward(ctx, req)
	if o.fate == committed && len(cmds) > 0 && len(o.decision.Results) != len(cmds) {
		return outcome{fate: indeterminate, err: fmt.Errorf("the leader answered %d of %d commands", len(o.decision.Results), len(cmds))}
	}
	return o
}

// appendEntry stamps an entry, appends it to the log and waits for the result. The
// entry carries lease time only if it names the term in which this node is ready.
func (n *Node) appendEntry(ctx context.Context, e *fsm.Entry) outcome {
	r := n.raft.Load()
	if r == nil {
		return outcome{fate: rejected, err: errStarting}
	}
	stamp, at, ok := n.clock.next(n.fsm.now().Time)
	if !ok {
		return outcome{fate: rejected, err: errNoClock}
	}
	e.TimeUs = int64(stamp)
	n.leases.stamp(e)
	data, err := fsm.EncodeEntry(e) // not from a pool: raft keeps a reference
	if err != nil {
		return outcome{fate: rejected, err: err}
	}
	n.net.Commits().Proposing()
	n.entries.Add(1)
	n.commands.Add(uint64(len(e.Commands)))
	n.writes.Add(mostRecords(e.Commands))
	term := r.CurrentTerm()
	f := r.Apply(data, enqueueTimeout)
	err = await(ctx, f)
	n.progressWatch.appended(term, err)
	if err != nil {
		n.progressWatch.expect()
		if ctx.Err() != nil {
			n.abandoned.Add(1)
		}
		if resultOf(err) == indeterminate && !errors.Is(err, raft.ErrLeadershipLost) {
			n.log.Warn("the result of a log entry is unknown", "error", err)
		}
		return outcome{fate: resultOf(err), err: err}
	}
	d, ok := f.Response().(decided)
	if !ok {
		return outcome{fate: indeterminate, err: errHalted}
	}
	n.progressWatch.decided(f.Index(), 0)
	// Anchor the clock at the moment when the timestamp was made. Otherwise log
	// time would lose the time that the entry took.
	if d.at.Time == stamp {
		n.clock.applied(stamp, at)
	}
	if n.batch.queue.waiting() == 0 {
		n.net.Commits().Committed(len(e.Commands))
	}
	return outcome{fate: committed, decision: &fsm.Decision{Index: f.Index(), Time: d.at.Time, Lease: d.at.Lease, Results: d.results}}
}
