package cluster

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/history"
)

// A start with a witness that is missing or cannot be read. The data may be an old copy, and so may that of
// every other node. So the node takes part only if the cluster has shown that it decides without it.

const askLeaderEvery = 250 * time.Millisecond

// allSeen in identity.Unchecked says that a place has seen every start. Version 0.4.0 deletes such an
// entry before it writes to that place, and so rewrites the identity without the notes that it does
// not keep up. After a rollback and another upgrade, those would take its writes for a loss.
const allSeen = math.MaxUint64

// unseen returns where the data ended at the first start that a place has not seen, which may be this one.
func (id identity) unseen(place string) uint64 {
	if index, unchecked := id.Unchecked[place]; unchecked {
		return min(id.Progress, index)
	}
	return id.Progress
}

// joinUnchecked waits until the node may take part, and then joins.
func (n *Node) joinUnchecked(ctx context.Context) {
	if !n.awaitClearance(ctx) {
		return
	}
	n.starting.Store("")
	n.net.Serve(n.servePeer)
	err := n.joinCleared()
	if halt, ok := firstHalt(err).(*HaltError); ok {
		n.halt(halt)
	} else if err != nil {
		n.halt(&HaltError{ExitCode: ExitStalled, Err: err})
	}
}

// joinCleared notes what has not seen this start, and joins.
func (n *Node) joinCleared() error {
	err := n.noteUnchecked()
	if err != nil && n.greeter.waits.Load() {
		return err
	}
	if err != nil { // a full disk must not keep the node down
		n.log.Warn("cannot note this start: after another restart, an old copy of the data may go unnoticed", "error", err)
	}
	n.greeter.waits.Store(false)
	return n.join()
}

// awaitClearance reports whether the witness, a leader or the operator has cleared the data. It
// returns false when the node closes or halts.
func (n *Node) awaitClearance(ctx context.Context) bool {
	known := slices.Concat(n.id.get().Members, n.cfg.Members)
	leader := ""
	for said := false; !n.isHalted(); said = true {
		d := n.decide(leader != "")
		switch {
		case d.Action == history.Refuse:
			n.haltIfRefused("a witness")
			return false
		case d.Action == history.Serve && d.Reason == "":
			n.log.Info("the witness was read, and does not object to this node's data")
			return true
		case d.Action == history.Serve:
			n.log.Warn(d.Reason)
			return true
		}
		why := d.Reason + ": " + d.Remedy
		n.starting.Store(why)
		if !said {
			n.log.Warn(why)
		}
		leader, known = n.findVoucher(ctx, known)
		if leader == "" && sleep(ctx, askLeaderEvery) {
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
		paths := map[string]string{}
		for _, p := range n.witness.places {
			paths[p.name] = p.path
			if p.evidence.get().State != history.Compared {
				id.Unchecked = with(id.Unchecked, p.name, p.startedAt.Load())
			}
		}
		for name, note := range id.Witnesses {
			if note.Path != paths[name] { // the node goes on without that file, which must clear no later start
				note.Path = ""
				id.Witnesses[name] = note
			}
		}
	})
}
