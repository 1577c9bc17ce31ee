package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/internal/health"
	"github.com/onced/onced/cluster/internal/identity"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/sleep"
)

// readyCheckStaying is the check that fails while callers should use other nodes.
const readyCheckStaying = "staying"

// readyCheckWrites is the check that fails while the cluster decides nothing.
const readyCheckWrites = "writes"

// readyCheckClock is the check that fails until this node knows log time.
const readyCheckClock = "clock"

// Ready returns every check that this node must pass to serve, in order. It is
// ready if all are OK. The detail of a check says what is missing.
func (n *Node) Ready() []idem.Check {
	check := func(name string, ok bool, whyNot string) idem.Check {
		if ok {
			whyNot = ""
		}
		return idem.Check{Name: name, OK: ok, Detail: whyNot}
	}

	joined := n.raft.Load() != nil
	why, _ := n.startupWait.Load().(string)
	if why == "" {
		why = errStarting.Error()
	}

	noLeader := "no leader is known"
	if joined {
		if s := n.peers.describeUnreachablePeers(); s != "" {
			noLeader += ": " + s
		}
		if s := n.describeUnreachableAddressMismatches(); s != "" {
			noLeader += "; " + s
		}
		noLeader = n.fullDiskErrorOr(errors.New(noLeader)).Error()
	}

	clockAnchored, _ := n.clock.IsAnchored()
	leads := !n.isLeader() || n.checkIsEstablishedLeader() == nil
	stall := n.writeProgress.describeStall()
	stuck := n.describeOwnStall() // then the state cannot be read
	checks := []idem.Check{
		check("running", !n.isHalted() && !n.leaving.Load(), "the node has halted or is stopping"),
		check("joined", joined, why),
		check("leader", n.Leader() != "" && leads, noLeader),
		check("caughtUp", n.isCaughtUp(), "this node is behind the leader, and cannot confirm writes yet"),
		check(readyCheckClock, clockAnchored, "the leader's time has not been heard since the start"),
		check("announced", stuck != "" || n.isOwnInfoInLog(), "this node's address is not in the log yet"),
		check(readyCheckWrites, stall == "", stall),
	}
	if wait := n.logTimeWatcher.DescribeLeadersWait(); wait != "" {
		checks = withClockWaitAsCause(checks, wait)
	}
	if stuck != "" {
		return slices.Insert(checks, 0, check(readyCheckResponsive, false, "this node "+stuck))
	}

	checks = append(checks, n.encryptionReadinessChecks()...)
	filterWait := n.whyWaitingForKeyFilter()
	checks = append(checks, check(readyCheckFilter, filterWait == "", filterWait))

	drained := false
	n.fsm.Read(func(m *fsm.Machine) { drained = m.Node(n.cfg.NodeID).GetDraining() })
	switch {
	case n.isDraining():
		checks = slices.Insert(checks, 0, check(readyCheckStaying, false, "the node is about to stop: ask another"))
	case drained:
		checks = slices.Insert(checks, 0, check(readyCheckStaying, false,
			"the node is drained: ask another, or: onced node drain "+n.cfg.NodeID+" --undo"))
	}
	return checks
}

// withClockWaitAsCause puts the leader's wait first. The checks that fail with it would name wrong causes.
func withClockWaitAsCause(checks []idem.Check, wait string) []idem.Check {
	all := []idem.Check{{Name: readyCheckClock, Detail: wait}}
	for _, c := range checks {
		if !c.OK && c.Name != "running" {
			c.Detail = "because of that wait"
		}
		if c.Name != readyCheckClock {
			all = append(all, c)
		}
	}
	return all
}

// Sizes returns the bytes of the log and of the state on disk.
func (n *Node) Sizes() (logBytes, stateBytes int64) { return n.store.Sizes() }

// Status returns the cluster as this node sees it. It asks every other node.
func (n *Node) Status(ctx context.Context) idem.ClusterStatus {
	servers := n.raftServers()
	st := idem.ClusterStatus{Nodes: make([]idem.NodeStatus, len(servers))}
	known := map[string]*fsmpb.NodeState{}
	n.fsm.Read(func(m *fsm.Machine) {
		st.ClusterID = m.ClusterID()
		for _, x := range m.Nodes() {
			known[x.Node.Id] = x
		}
	})
	if r := n.raft.Load(); r != nil {
		st.Term = r.CurrentTerm()
	}
	if id := n.Leader(); id != "" {
		st.Leader = &id
	}

	pongs := make([]*peerpb.Pong, len(servers))
	var asked sync.WaitGroup
	for i, s := range servers {
		if string(s.ID) == n.cfg.NodeID {
			pongs[i] = n.newPong()
			continue
		}
		asked.Add(1)
		go func() {
			defer asked.Done()
			pongs[i], _ = n.peers.ping(ctx, s)
		}()
	}
	asked.Wait()

	var newest uint64
	for i, p := range pongs {
		voter := servers[i].Suffrage == raft.Voter
		if voter {
			st.Quorum.Voters++
		}
		if p != nil {
			newest = max(newest, p.AppliedIndex)
			if voter && p.Votes() {
				st.Quorum.Reachable++
			}
		}
	}
	st.Quorum.Needed = health.Majority(st.Quorum.Voters)

	st.Warnings = warningsFromPongs(pongs)
	late := n.peers.findLaggingNodes(ctx, servers, pongs, newest)
	view := n.healthViewFromPongs(servers, pongs)
	for i, s := range servers {
		st.Nodes[i] = n.memberStatus(s, pongs[i], known[string(s.ID)], newest)
		st.Nodes[i].Sickness = view.WhyUnhealthy(string(s.ID), n.whyLeaderWasDropped(string(s.ID)))
		switch x := &st.Nodes[i]; {
		case late[i] && x.Voter:
			x.CatchingUp, x.Detail = true, cmp.Or(x.Detail, "is catching up, and cannot confirm writes yet")
		case late[i] && known[x.ID].GetWish() != fsmpb.NodeWish_NODE_WISH_VOTER: // a new voter says that it is catching up
			st.Warnings = append(st.Warnings, newLaggingLearnerWarning(x))
		case x.NearlyFull:
			x.Detail = cmp.Or(x.Detail, "its disk is nearly full")
		}
		delete(known, string(s.ID))
	}

	st.ClockWait = n.logTimeWatcher.DescribeLeadersWait()
	st.WritesStalled, st.NewKeysRefused = cmp.Or(st.ClockWait, n.writeProgress.describeStall()), view.WhyClaimsAreRefused()
	n.addEncryptionToStatus(&st, pongs)
	for _, x := range known {
		if s, ok := joiningOrLeavingNodeStatus(x); ok {
			st.Nodes = append(st.Nodes, s)
		}
	}

	slices.SortFunc(st.Nodes, func(a, b idem.NodeStatus) int { return strings.Compare(a.ID, b.ID) })
	st.CountVoters()
	st.Upgrade, _ = n.featureLevelUpgradeStatus()
	return st
}

// joiningOrLeavingNodeStatus returns the status of a node that is in the log but not in raft's
// configuration: it is joining or leaving. ok is false if the node is out, and its
// id is free.
func joiningOrLeavingNodeStatus(x *fsmpb.NodeState) (s idem.NodeStatus, ok bool) {
	if x.Wish == fsmpb.NodeWish_NODE_WISH_OUT {
		return s, false
	}
	role := "unreachable"
	if x.Join != nil {
		role = "invited"
	}
	return idem.NodeStatus{
		ID: x.Node.Id, PeerAddress: x.Node.PeerAddress, Role: role, LastContactMs: -1, Lag: -1,
		Detail: describePendingMemberChange(x, false),
	}, true
}

// describePendingMemberChange says how the node is about to change, or "" if it stays as it is.
func describePendingMemberChange(x *fsmpb.NodeState, votes bool) string {
	switch {
	case x == nil:
	case x.Wish == fsmpb.NodeWish_NODE_WISH_GONE:
		return "is being removed"
	case x.Join != nil && x.Joined == 0:
		return "is awaited until " + idem.Timestamp(fsm.Time(x.Join.EndsAtUs).Std()) +
			"; to take that back: onced node remove " + x.Node.Id
	case x.Draining:
		return "drained: onced node drain " + x.Node.Id + " --undo"
	case x.Wish == fsmpb.NodeWish_NODE_WISH_VOTER && !votes:
		return "gets its vote once it has caught up"
	}
	return ""
}

func (n *Node) memberStatus(s raft.Server, p *peerpb.Pong, known *fsmpb.NodeState, newest uint64) idem.NodeStatus {
	id, info := string(s.ID), known.GetNode()
	x := idem.NodeStatus{
		ID: id, PeerAddress: string(s.Address), HTTPAddress: info.GetHttpAddress(), Version: info.GetVersion(),
		Voter: s.Suffrage == raft.Voter, Role: "unreachable", LastContactMs: -1, Lag: -1,
		Drained: known.GetDraining(), Detail: describePendingMemberChange(known, s.Suffrage == raft.Voter),
	}
	if p == nil {
		if last, ok := n.peers.lastPong(id); ok {
			x.LastContactMs = time.Since(last.at).Milliseconds()
			x.AppliedIndex = last.pong.AppliedIndex
		}
		return x
	}

	x.Role, x.AppliedIndex, x.Version, x.Level = p.Role, p.AppliedIndex, p.Version, max(1, p.Level)
	if x.Role == "follower" && !x.Voter {
		x.Role = "learner"
	}
	x.Lag = int64(newest - minOfAppliedAndLogIndex(p))
	x.StateHash = fmt.Sprintf("%016x", p.StateHash)
	x.LastContactMs = 0
	x.Archive = archiveStatusFromProto(p.Archive)
	x.AvoidsLeading = p.AvoidsLeading
	x.NearlyFull = p.Room == peerpb.Room_ROOM_SHORT
	if off, ok := n.clock.PeerClockOffset(id); ok && id != n.cfg.NodeID {
		x.ClockOffsetMs = off.Milliseconds()
	}
	return x
}

// ownNodeInfo returns what this node announces through the log.
func (n *Node) ownNodeInfo() *fsmpb.Node {
	return &fsmpb.Node{
		Id: n.cfg.NodeID, Instance: n.id.Get().Instance,
		HttpAddress: n.cfg.HTTPAdvertise, PeerAddress: n.cfg.PeerAdvertise, Version: n.cfg.Version,
	}
}

// isOwnInfoInLog reports whether the log has this node's current info.
func (n *Node) isOwnInfoInLog() (ok bool) {
	want := n.ownNodeInfo()
	n.fsm.Read(func(m *fsm.Machine) {
		x := m.Node(want.Id).GetNode()
		ok = x.GetInstance() == want.Instance && x.GetHttpAddress() == want.HttpAddress &&
			x.GetPeerAddress() == want.PeerAddress && x.GetVersion() == want.Version
	})
	return ok
}

// proposeOwnNodeInfo proposes this node's id, instance, addresses and version to the log.
func (n *Node) proposeOwnNodeInfo(ctx context.Context) {
	for {
		every := time.Second
		if !n.isOwnInfoInLog() {
			every = 20 * time.Millisecond
			if n.caughtUp.Load() {
				call, cancel := context.WithTimeout(ctx, defaultCallTimeout)
				d, err := n.proposeWithRetry(call, []*fsm.Command{{Op: fsmpb.Op_OP_NODE_INFO, Node: n.ownNodeInfo()}})
				if err == nil {
					n.waitForApplied(call, d.Index) // or a follower would announce itself again
				}
				cancel()
				if err != nil {
					n.log.Warn("this node could not be announced", "error", err)
				}
			}
		}
		if sleep.UntilBoundary(ctx, every) {
			return
		}
	}
}

// MembersTag returns a text that changes when a node comes, goes, or has another HTTP
// address. It is "" until this node knows the others.
func (n *Node) MembersTag() string {
	tag, _ := n.membersTag.Load().(string)
	return tag
}

func hashMemberHTTPAddresses(nodes []*fsmpb.NodeState) string {
	sum := fnv.New32a()
	for _, x := range nodes {
		if x.Wish != fsmpb.NodeWish_NODE_WISH_OUT {
			fmt.Fprintln(sum, x.Node.Id, x.Node.HttpAddress)
		}
	}
	return fmt.Sprintf("%08x", sum.Sum32())
}

// syncIdentityFromState copies the cluster id, the members and the known instances from the state
// machine to the identity. The apply loop only wakes it, and raft does not report
// members that arrive in a snapshot.
func (n *Node) syncIdentityFromState(ctx context.Context) {
	for {
		select {
		case <-n.wakeIdentitySync:
		case <-time.After(sleep.TimeToBoundary(memberCheckEvery)):
		case <-ctx.Done():
			return
		}

		var clusterID, former string
		var nodes []*fsmpb.NodeState
		n.fsm.Read(func(m *fsm.Machine) { clusterID, former, nodes = m.ClusterID(), m.RestoredFrom(), m.Nodes() })
		if clusterID == "" {
			continue
		}

		n.membersTag.Store(hashMemberHTTPAddresses(nodes))
		n.SetWarnings("address", n.advertisedAddressMismatchWarnings()...)
		if have := n.id.Get().ClusterID; have != "" && have != clusterID {
			n.halt(&HaltError{ExitCode: ExitRefused, Err: fmt.Errorf(
				"the data of %s belongs to cluster %s, its identity.json to %s: put the right disk back",
				n.cfg.NodeID, clusterID, have)})
			return
		}

		was, members := n.id.Get(), n.members()
		next := was.Clone()
		next.ClusterID, next.RestoredFrom = clusterID, cmp.Or(former, was.RestoredFrom)
		next.UpdatePeerDisksFromLog(nodes)
		if len(members) > 0 {
			next.Members = members
		}
		next.Joining = next.Joining && !next.IsMember(next.NodeID)
		for id, instance := range was.Instances {
			if next.Instances[id] != instance {
				n.net.Followers().Forget(id) // another disk had confirmed that
			}
		}

		err := n.id.Update(func(id *identity.Identity) {
			id.ClusterID, id.RestoredFrom = next.ClusterID, next.RestoredFrom
			id.Members, id.Joining = next.Members, next.Joining
			id.Instances, id.Came, id.Removed = next.Instances, next.Came, next.Removed
		})
		for id := range next.Removed {
			if !was.Removed[id] {
				n.net.CloseConnsFrom(id) // it says hello again, and the reply says that it was removed
			}
		}
		if err != nil {
			n.log.Error("identity.json cannot be written", "error", err)
		}
	}
}
