package cluster

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/fsm"
)

// A start with a witness that cannot be read. The data may be an old copy, and so may that of
// every other node. So the node takes part only if the cluster has shown that it decides without it.

const askLeaderEvery = 250 * time.Millisecond

// oldCopy is an OldCopyError in the identity.
type oldCopy struct {
	Had uint64 `json:"had"`
	Has uint64 `json:"has"`
}

// uncheckedPlace returns a place that has not been read since the start, or nil.
func (w *witness) uncheckedPlace() *witnessPlace {
	for _, p := range w.places {
		if !p.checked.Load() {
			return p
		}
	}
	return nil
}

// joinUnchecked waits until the node may take part, and then joins.
func (n *Node) joinUnchecked(ctx context.Context) {
	if !n.awaitClearance(ctx) {
		return
	}
	err := n.noteUnchecked()
	if err == nil {
		n.starting.Store("")
		n.greeter.waits.Store(false)
		n.net.Serve(n.servePeer)
		err = n.join()
	}
	if halt, ok := firstHalt(err).(*HaltError); ok {
		n.halt(halt)
	} else if err != nil {
		n.halt(&HaltError{ExitCode: ExitStalled, Err: err})
	}
}

// awaitClearance reports whether the witness, a leader or the operator has cleared the data. It
// returns false when the node closes or halts.
func (n *Node) awaitClearance(ctx context.Context) bool {
	self := n.id.get()
	known := slices.Concat(self.Members, n.cfg.Members)
	for said := false; !n.isHalted(); said = true {
		p := n.witness.uncheckedPlace()
		if p == nil {
			n.log.Info("the witness was read, and does not object to this node's data")
			return true
		}
		if n.cfg.TrustedIndex != 0 && n.cfg.TrustedIndex == self.Progress {
			n.log.Warn("starting without the witness, because of trust-data: if this data is an old copy, keys run twice", "error", p.failure.get())
			return true
		}
		why := fmt.Sprintf("the witness cannot be read, so this node's data may be an old copy (%v): waiting for the witness, or for a majority that runs without this node. "+
			"If you are sure that the data was not put back from a snapshot, start the node with --trust-data %s:%d", p.failure.get(), self.NodeID, self.Progress)
		n.starting.Store(why)
		if !said {
			n.log.Warn(why)
		}
		var leader string
		leader, known = n.findVoucher(ctx, known)
		if leader != "" && !n.isHalted() {
			n.log.Info("starting without the witness: a majority runs without this node, and its leader accepts the data", "leader", leader)
			return true
		}
		if sleep(ctx, askLeaderEvery) {
			break
		}
	}
	return false
}

// findVoucher asks the nodes once, and returns the id of one that vouches for this node's data, or
// "". It also returns whom to ask next time: the leader may have joined while this node was down.
func (n *Node) findVoucher(ctx context.Context, nodes []Member) (leader string, next []Member) {
	ctx, cancel := context.WithTimeout(ctx, defaultBudget)
	defer cancel()
	var mu sync.Mutex // guards the results
	var asked sync.WaitGroup
	seen := map[string]bool{n.cfg.PeerAdvertise: true}
	for _, m := range nodes {
		if m.ID == n.cfg.NodeID || seen[m.Address] {
			continue
		}
		seen[m.Address] = true
		asked.Go(func() {
			reply, vouches := n.askToVouch(ctx, m.Address)
			mu.Lock()
			defer mu.Unlock()
			next = append(append(next, m), members(reply.GetMembers())...)
			if vouches {
				leader = reply.NodeId
				cancel()
			}
		})
	}
	asked.Wait()
	return leader, next
}

// askToVouch asks a node for a new log entry, which only a leader with a majority can commit. This
// node is no part of that majority, because its raft does not run. A node that merely responds proves
// nothing: it may have been cut off. Then the handshake compares the data with what that leader knows.
// The reply is nil unless that node accepts this one.
func (n *Node) askToVouch(ctx context.Context, addr string) (reply *peerpb.HelloReply, vouches bool) {
	response, _ := n.net.Call(ctx, addr, &peerpb.Request{Body: &peerpb.Request_Fence{Fence: &peerpb.Fence{BudgetUs: fsm.Micros(defaultBudget)}}})
	committed := response.GetDecision() != nil
	reply, err := n.net.Handshake(ctx, addr)
	if err != nil || n.greeter.Check(addr, reply) != nil {
		return nil, false
	}
	return reply, committed && reply.KnownInstance == n.id.get().Instance
}

// noteUnchecked records where the data ends, for each place that has not seen it. Soon the node has
// more entries than an old copy had lost, and then only this index can show the loss.
func (n *Node) noteUnchecked() error {
	n.witness.checking.Lock()
	defer n.witness.checking.Unlock()
	return n.id.update(func(id *identity) {
		for _, p := range n.witness.places {
			if !p.checked.Load() {
				id.Unchecked = with(id.Unchecked, p.name, p.startedAt)
			}
		}
	})
}

// noteChecked records that a place does not object. That must be durable before the place is
// written, or the next start would take the node's own progress for a loss.
func (n *Node) noteChecked(p *witnessPlace) error {
	n.witness.checking.Lock()
	defer n.witness.checking.Unlock()
	if err := n.id.update(func(id *identity) { delete(id.Unchecked, p.name) }); err != nil {
		return err
	}
	p.checked.Store(true)
	return nil
}

// rememberOld makes every later start refuse the data, also if the witness is away again. It
// returns old, with any failure to do so.
func (n *Node) rememberOld(old *OldCopyError) error {
	if err := n.id.update(func(id *identity) { id.OldCopy = oldCopy{old.Had, old.Has} }); err != nil {
		return fmt.Errorf("%w. Its next start may not remember this: %w", old, err)
	}
	return old
}
