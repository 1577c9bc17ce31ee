package rollback

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/onced/onced/cluster/internal/identity"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/history"
	"github.com/onced/onced/internal/sleep"
)

// A start with a witness that is missing or cannot be read. The data may be an old copy, and so may that of
// every other node. So the node takes part only if the cluster has shown that it decides without it.

const (
	askLeaderEvery   = 250 * time.Millisecond
	askLeaderTimeout = 5 * time.Second
)

// allStartsChecked in identity.Identity.Unchecked says that a source has checked every start. Version 0.4.0 deletes
// such an entry before it writes to that source, and so rewrites the identity without the witness records,
// which it does not keep up to date. After a downgrade and another upgrade, those would take its writes
// for a loss.
const allStartsChecked = math.MaxUint64

// indexAtFirstUncheckedStart returns where the data ended at the first start that a source has not checked,
// which may be this one.
func indexAtFirstUncheckedStart(id identity.Identity, source string) uint64 {
	if index, unchecked := id.Unchecked[source]; unchecked {
		return min(id.Progress, index)
	}
	return id.Progress
}

// RecordStartEndingWitnessWait stores which sources have not checked this start, and ends the wait.
func (c *Checker) RecordStartEndingWitnessWait() error {
	err := c.storeIndexForUncheckedWitnesses()
	if err != nil && c.IsWaitingForWitness() {
		return err
	}
	if err != nil { // a full disk must not keep the node down
		c.log.Warn("cannot note this start: after another restart, an old copy of the data may go unnoticed", "error", err)
	}
	c.waiting.Store(false)
	return nil
}

// AwaitWitnessOrLeaderApproval reports whether the witness, a leader or the operator has cleared the data. It
// returns false when the node closes or halts. showWhy gets the reason for the wait, and its remedy.
func (c *Checker) AwaitWitnessOrLeaderApproval(ctx context.Context, showWhy func(string)) bool {
	known := slices.Concat(c.id.Get().Members, c.cfg.Members)
	leader := ""
	for logged := false; !c.host.IsHalted(); logged = true {
		d := c.DecideFromEvidence(leader != "")
		switch {
		case d.Action == history.Refuse:
			c.haltIfEvidenceShowsRollback("a witness")
			return false
		case d.Action == history.Serve && d.Reason == "":
			c.log.Info("the witness was read, and does not object to this node's data")
			return true
		case d.Action == history.Serve:
			c.log.Warn(d.Reason)
			return true
		}

		why := d.Reason + ": " + d.Remedy
		showWhy(why)
		if !logged {
			c.log.Warn(why)
		}

		leader, known = c.FindLeaderToApproveData(ctx, known)
		if leader == "" && sleep.For(ctx, askLeaderEvery) != nil {
			break
		}
	}
	return false
}

// FindLeaderToApproveData asks the nodes once, and returns the id of one that vouches for this node's data, or
// "". It also returns whom to ask next time: the leader may have joined while this node was down.
func (c *Checker) FindLeaderToApproveData(ctx context.Context, nodes []identity.Member) (leader string, next []identity.Member) {
	ctx, cancel := context.WithTimeout(ctx, askLeaderTimeout)
	defer cancel()
	var mu sync.Mutex // guards the results
	var asked sync.WaitGroup
	seen := map[string]bool{c.cfg.PeerAdvertise: true}
	for _, m := range nodes {
		if m.ID == c.cfg.NodeID || seen[m.Address] {
			continue
		}
		seen[m.Address] = true
		asked.Go(func() {
			reply, vouches := c.askLeaderToApproveData(ctx, m.Address)
			mu.Lock()
			defer mu.Unlock()
			next = append(append(next, m), identity.MembersFromProto(reply.GetMembers())...)
			if vouches {
				leader = reply.NodeId
				cancel()
			}
		})
	}
	asked.Wait()
	return leader, next
}

// askLeaderToApproveData asks a node for a new log entry, which only a leader with a majority can commit. This
// node is no part of that majority, because its raft does not run. A node that merely responds proves
// nothing: it may have been cut off. Then the handshake compares the data with what that leader knows.
// The reply is nil unless that node accepts this one.
func (c *Checker) askLeaderToApproveData(ctx context.Context, addr string) (reply *peerpb.HelloReply, vouches bool) {
	response, _ := c.host.Network().Call(ctx, addr, &peerpb.Request{
		Body: &peerpb.Request_Fence{Fence: &peerpb.Fence{BudgetUs: fsm.Micros(askLeaderTimeout)}},
	})
	committed := response.GetDecision() != nil
	reply, err := c.host.Network().Handshake(ctx, addr)
	if err != nil {
		return nil, false
	}
	self := c.id.Get()
	if identity.CheckHelloReply(self, self.MemberIDAtAddress(addr), reply) != nil {
		return nil, false
	}
	return reply, committed && reply.KnownInstance == self.Instance
}

// storeIndexForUncheckedWitnesses records where the data ends, for each external witness that has not checked it.
// Soon the node has more entries than an old copy had lost, and then only this index can show the loss.
func (c *Checker) storeIndexForUncheckedWitnesses() error {
	c.uncheckedMu.Lock()
	defer c.uncheckedMu.Unlock()
	return c.id.Update(func(id *identity.Identity) {
		paths := map[string]string{}
		for _, ext := range c.externalWitnesses {
			paths[ext.source] = ext.path
			if ext.evidence.Get().State != history.Compared {
				id.Unchecked = identity.WithMapEntry(id.Unchecked, ext.source, ext.uncheckedSince.Load())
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
