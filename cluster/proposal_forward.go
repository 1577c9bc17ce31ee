package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/onced/onced/cluster/internal/apply"
	"github.com/onced/onced/cluster/internal/proposal"
	"github.com/onced/onced/cluster/internal/transport"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/fsm"
)

var errLeaderChanged = errors.New("the leader changed before it responded")

// checkLeaderIsKnown keeps calls out of a follower's queue while there is nobody to send them to. A call
// whose deadline passes in a batch counts as indeterminate, even if that batch is never sent.
func (n *Node) checkLeaderIsKnown() error {
	if n.Leader() == "" {
		return errNoLeader
	}
	return nil
}

// forwardToLeader sends a request to the leader. It forwards commands, not HTTP requests,
// so a request that is sent twice is not decided twice. It ends when the leader
// changes.
func (n *Node) forwardToLeader(ctx context.Context, req *peerpb.Request) proposal.Outcome {
	_, addr, changed := n.leader.current()
	if n.raft.Load() == nil {
		return proposal.Outcome{Fate: proposal.Rejected, Err: errStarting}
	}
	if addr == "" {
		return proposal.Outcome{Fate: proposal.Rejected, Err: errNoLeader}
	}
	if addr == n.cfg.PeerAdvertise {
		return proposal.Outcome{Fate: proposal.Rejected, Err: errNotReady} // raft is changing from follower to leader
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := make(chan struct{})
	defer close(stop)
	go func() {
		select {
		case <-changed:
			cancel(errLeaderChanged)
		case <-n.ctx.Done():
			cancel(errClosing)
		case <-stop:
		}
	}()

	n.forwarded.Add(1)
	if p := req.GetPropose(); p != nil {
		p.Run = n.net.PeerRunID(addr)
	}
	known := n.fsm.Index()
	resp, err := n.net.Call(ctx, addr, req)
	if err != nil {
		fate := proposal.Indeterminate
		if errors.Is(err, transport.ErrNotSent) {
			fate = proposal.Rejected
		}
		return proposal.Outcome{Fate: fate, Err: fmt.Errorf("leader at %s: %w", addr, err)}
	}

	if run := resp.GetRefusal().GetRun(); run != 0 {
		n.net.SetPeerRunID(addr, run)
	}
	n.writeProgress.recordDecidedWrite(resp.GetDecision().GetIndex(), known)
	return outcomeFromLeaderResponse(resp)
}

// outcomeFromLeaderResponse converts the leader's response to a forwarded request.
func outcomeFromLeaderResponse(resp *peerpb.Response) proposal.Outcome {
	switch b := resp.Body.(type) {
	case *peerpb.Response_Decision:
		d := &fsm.Decision{
			Index: b.Decision.Index,
			Time:  fsm.Time(b.Decision.TimeUs),
			Lease: fsm.LeaseTime(b.Decision.LeaseTimeUs),
		}
		d.Results = make([]fsm.Result, len(b.Decision.Results))
		for i, r := range b.Decision.Results {
			d.Results[i] = fsm.ResultFromProto(r)
			d.Results[i].Outdated = slices.Contains(b.Decision.Outdated, uint32(i))
		}
		return proposal.Outcome{Fate: proposal.Committed, Decision: d}

	case *peerpb.Response_Refusal:
		err := error(errNotLeader)
		switch b.Refusal.Reason {
		case peerpb.Refusal_OVERLOADED:
			err = proposal.ErrOverloaded
		case peerpb.Refusal_NOT_READY:
			err = errNotReady
		case peerpb.Refusal_STOOD_STILL:
			err = proposal.ErrLeaderWasPaused
		}
		return proposal.Outcome{Fate: proposal.Rejected, Err: err}

	case *peerpb.Response_Unknown:
		return proposal.Outcome{Fate: proposal.Indeterminate, Err: errors.New(b.Unknown.Detail)}
	}
	return proposal.Outcome{Fate: proposal.Indeterminate, Err: errors.New("the leader's response is of an unknown kind")}
}

// servePeerRequest handles a request of another node.
func (n *Node) servePeerRequest(ctx context.Context, from string, req *peerpb.Request) *peerpb.Response {
	switch b := req.Body.(type) {
	case *peerpb.Request_Propose:
		return n.serveForwardedProposal(ctx, from, b.Propose)
	case *peerpb.Request_Fence:
		return n.serveForwardedProposal(ctx, from, &peerpb.Propose{Fence: true, BudgetUs: b.Fence.BudgetUs})
	case *peerpb.Request_Ping:
		pong := n.newPong()
		if b.Ping.GetOffersSnapshot() && pong.Role == "diskFull" {
			n.facts.snapshotRefused.Store(true) // the leader will send none
		}
		return &peerpb.Response{Body: &peerpb.Response_Pong{Pong: pong}}
	case *peerpb.Request_Accuse:
		return n.serveLeaderAccusation(b.Accuse)
	case *peerpb.Request_Join:
		return n.serveJoin(ctx, from, b.Join)
	case *peerpb.Request_Lead:
		switch err := n.serveMoveLeader(ctx, b.Lead.To, proposal.BasisFromProto(b.Lead.Basis)); {
		case hasTransferStarted(err):
			return transport.NewUnknownResultResponse(err.Error())
		case err != nil:
			return transport.NewRefusalResponse(peerpb.Refusal_REASON_UNSPECIFIED, err.Error())
		}
		return &peerpb.Response{Body: &peerpb.Response_Pong{Pong: n.newPong()}}
	}
	return transport.NewRefusalResponse(peerpb.Refusal_REASON_UNSPECIFIED, "unknown request")
}

// serveForwardedProposal decides commands for another node. Requests travel one hop only: a
// node that does not lead refuses. The commands are checked again, because the
// other node's version may differ. Duplicates are replayed from memory, unless
// strong reads came with them: the memory of a deposed leader may be stale, and
// only a log entry shows that.
func (n *Node) serveForwardedProposal(ctx context.Context, from string, req *peerpb.Propose) *peerpb.Response {
	cmds := req.Commands
	for _, c := range cmds {
		if !fsm.KnownOp(c.GetOp()) {
			return transport.NewRefusalResponse(peerpb.Refusal_REASON_UNSPECIFIED, fmt.Sprintf("unknown command %d", c.GetOp()))
		}
	}

	if d := n.prefetchAndReplayResponses(cmds, apply.MaxDecisionBytes); d != nil && !req.Fence &&
		!n.hasOutdatedCredentialBasis(&proposal.Proposal{Commands: cmds, ForwardedBases: req.Bases}) {
		n.localResponses.Add(uint64(len(cmds)))
		return &peerpb.Response{Body: &peerpb.Response_Decision{Decision: decisionToProto(d)}}
	}

	budget := min(max(fsm.Duration(req.BudgetUs), time.Millisecond), 2*time.Minute)
	ctx, cancel := context.WithTimeout(ctx, budget)
	defer cancel()
	n.waitUntilLeaderReady(ctx)

	p := proposal.New(ctx, cmds)
	p.HasStrongReads = req.Fence
	p.Forwarder, p.ForwardedBases = from, req.Bases
	if slices.ContainsFunc(cmds, fsm.Tokenless) {
		p.MayBeStale = func() bool { return n.pauseDetector.RunIDSinceLastPause() != req.Run }
	}
	o := n.entryBatcher.Submit(ctx, p)
	switch o.Fate {
	case proposal.Committed:
		return &peerpb.Response{Body: &peerpb.Response_Decision{Decision: decisionToProto(o.Decision)}}
	case proposal.Indeterminate:
		return transport.NewUnknownResultResponse(o.Err.Error())
	}

	reason := peerpb.Refusal_NOT_LEADER
	switch {
	case errors.Is(o.Err, proposal.ErrOverloaded):
		reason = peerpb.Refusal_OVERLOADED
	case errors.Is(o.Err, errNotReady):
		reason = peerpb.Refusal_NOT_READY
	case errors.Is(o.Err, proposal.ErrLeaderWasPaused):
		reason = peerpb.Refusal_STOOD_STILL
	}
	resp := transport.NewRefusalResponse(reason, o.Err.Error())
	resp.GetRefusal().Run = n.pauseDetector.RunIDSinceLastPause()
	return resp
}

// decisionToProto converts a decision. Responses beyond apply.MaxDecisionBytes are left
// out, because a list of replays can be larger than any message. So are those for which
// the rest of the records leaves no space.
func decisionToProto(d *fsm.Decision) *peerpb.Decision {
	p := &peerpb.Decision{Index: d.Index, TimeUs: int64(d.Time), LeaseTimeUs: int64(d.Lease)}
	available := transport.MaxFrame
	for i := range d.Results {
		if r := &d.Results[i]; r.Record != nil {
			available -= int(fsm.Size(r.Record)-r.Record.ResponseSize) + len(r.Detail) // more than they take
		}
	}
	bytes, available := 0, min(available, apply.MaxDecisionBytes)
	for i := range d.Results {
		r := d.Results[i].Proto()
		if rec := r.GetRecord(); rec != nil {
			bytes += len(rec.Response)
			if bytes > available && len(rec.Response) > 0 || d.Results[i].Record.LacksResponse(d.Time) {
				rec.Response = nil
				p.Stripped = append(p.Stripped, uint32(i))
			}
		}
		if d.Results[i].Outdated {
			p.Outdated = append(p.Outdated, uint32(i))
		}
		p.Results = append(p.Results, r)
	}
	return p
}

// fillOmittedResponsesLocally restores the responses that were left out of a decision, from this node's own
// records. If a record has changed since the decision, the outcome is indeterminate, and
// the call is repeated.
func (n *Node) fillOmittedResponsesLocally(ctx context.Context, o proposal.Outcome) proposal.Outcome {
	if o.Fate != proposal.Committed {
		return o
	}
	d := o.Decision
	for i := range d.Results {
		r := &d.Results[i]
		if !r.Record.LacksResponse(d.Time) {
			continue
		}
		whole := n.waitForApplied(ctx, d.Index)
		if whole {
			n.ReadAhead(func(m *fsm.Machine) []fsm.ColdRead { return m.ColdReadsOfRecord(r.Record.Namespace, r.Record.Key) })
			n.fsm.Read(func(m *fsm.Machine) { r.Record, whole = m.WithResponse(r.Record) })
		}
		if !whole {
			return proposal.Outcome{
				Fate: proposal.Indeterminate, Err: errors.New("the leader's response was too large to send in full"),
			}
		}
	}
	return o
}

// forwardBatch sends a follower's batch to the leader in one message. It waits for
// the reply until the latest deadline of the batch's callers.
func (n *Node) forwardBatch(ctx context.Context, batch []*proposal.Proposal) proposal.Outcome {
	var until time.Time
	for _, p := range batch {
		if d, ok := p.Ctx.Deadline(); ok && d.After(until) {
			until = d
		}
	}
	if until.IsZero() {
		until = time.Now().Add(defaultCallTimeout)
	}
	ctx, cancel := context.WithDeadline(ctx, until)
	defer cancel()

	cmds := proposal.CommandsOfBatch(batch)
	budget := fsm.Micros(time.Until(until))
	readers := slices.ContainsFunc(batch, func(p *proposal.Proposal) bool { return len(p.Commands) == 0 })
	req := &peerpb.Request{
		Body: &peerpb.Request_Propose{Propose: &peerpb.Propose{Commands: cmds, Fence: readers, BudgetUs: budget}},
	}
	if len(cmds) == 0 {
		req.Body = &peerpb.Request_Fence{Fence: &peerpb.Fence{BudgetUs: budget}}
	} else {
		req.GetPropose().Bases = proposal.BasesOfBatch(batch)
	}

	o := n.forwardToLeader(ctx, req)
	if o.Fate == proposal.Committed && len(cmds) > 0 && len(o.Decision.Results) != len(cmds) {
		return proposal.Outcome{
			Fate: proposal.Indeterminate,
			Err:  fmt.Errorf("the leader answered %d of %d commands", len(o.Decision.Results), len(cmds)),
		}
	}
	return o
}
