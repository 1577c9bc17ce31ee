package cluster

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/internal/identity"
	"github.com/onced/onced/cluster/internal/proposal"
	"github.com/onced/onced/cluster/internal/transport"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/sleep"
)

// tryBootstrapOrJoin asks all other members once. If they all agree, it bootstraps this node and starts raft.
// With a join token, one member that lets the node in is enough.
func (n *Node) tryBootstrapOrJoin(ctx context.Context) (done bool, err error) {
	if n.cfg.JoinToken != "" {
		ready, waiting, err := n.askMembersToJoinCluster(ctx)
		if err != nil {
			return false, err
		}
		if !ready {
			if n.cfg.Manual != nil {
				waiting = append(waiting, "if all nodes have lost their data, restore it: onced backup restore")
				defer func() { _ = sleep.For(ctx, manualBootstrapPause) }()
			}
			n.reportWhyNotStarted("joining: waiting for a node to accept this one", waiting)
			return false, nil
		}

		n.startupWait.Store("")
		return true, n.startRaft()
	}

	reply := n.cfg.Manual.waitForBootstrapCall(ctx)
	n.handshakes.founding.Store(reply != nil)
	found, err := n.bootstrapIfMembersAgree(ctx, n.cfg.Manual == nil || reply != nil)
	n.handshakes.founding.Store(false)
	switch {
	case reply == nil:
	case err != nil:
		reply <- bootstrapResult{err: &idem.Error{Code: idem.CodeNodeConflict, Detail: err.Error()}}
	case found.objection != "":
		reply <- bootstrapResult{err: &idem.Error{Code: idem.CodeNodeConflict, Detail: found.objection}}
	case !found.ready:
		why := strings.Join(append([]string{awaitingMembers}, found.waiting...), "; ")
		reply <- bootstrapResult{err: &idem.Error{Code: idem.CodeUnavailable, Applied: idem.AppliedNo, Detail: why}}
	default:
		reply <- bootstrapResult{founded: !found.started}
	}
	return found.ready, err
}

const awaitingMembers = "first start: waiting for all members"

// bootstrapIfMembersAgree starts this node as one of the first members, if the others agree.
// Without mayFound it only follows a member that has started.
func (n *Node) bootstrapIfMembersAgree(ctx context.Context, mayFound bool) (bootstrapPollResult, error) {
	found, err := n.handshakes.pollMembersForBootstrap(ctx, n.net, n.cfg.Members, mayFound)
	switch {
	case err != nil:
		return bootstrapPollResult{}, err
	case !found.ready && (n.cfg.Manual == nil || found.started):
		n.reportWhyNotStarted(awaitingMembers, found.waiting)
		return found, nil
	case !found.ready:
		n.reportWhyNotStarted(awaitingBootstrap, found.waiting)
		return found, nil
	}
	if err := n.writeFirstRaftConfiguration(); err != nil {
		return bootstrapPollResult{}, err
	}
	n.startupWait.Store("")
	return found, n.startRaft()
}

// reportWhyNotStarted says in the log and in the readiness checks why the node has not started.
func (n *Node) reportWhyNotStarted(why string, details []string) {
	why = strings.Join(append([]string{why}, details...), "; ")
	if n.startupWait.Swap(why) != why {
		n.log.Info(why)
	}
}

// writeFirstRaftConfiguration writes the first raft configuration. The identity is marked only after
// that, so a crash in between repeats the bootstrap.
func (n *Node) writeFirstRaftConfiguration() error {
	conf := raft.Configuration{Servers: membersToRaftServers(n.cfg.Members)}
	if err := n.store.ForgetHalfBootstrap(); err != nil {
		return storage.Haltf("the data of a half-done first start cannot be cleared: %w", err)
	}
	err := raft.BootstrapCluster(n.raftConfig(), n.store.Logs, n.store.Stable, n.store.Snapshots, n.net.RaftTransport(), conf)
	if err != nil && !errors.Is(err, raft.ErrCantBootstrap) {
		return storage.Haltf("the first configuration cannot be written: %w", err)
	}
	return n.id.Update(func(id *identity.Identity) { id.Initialised = true })
}

// bootstrapPollResult is what pollMembersForBootstrap has found.
type bootstrapPollResult struct {
	ready     bool     // this node may bootstrap
	started   bool     // a member has started, and knows this node's instance
	waiting   []string // the members that are missing, and why
	objection string   // why a member does not let a call of Bootstrap found the cluster
}

// pollMembersForBootstrap is one round of the first start: it asks every other member who it is, so that
// a wiped disk neither founds a second cluster nor votes again. All members must have the same list, and
// each must either not have started yet or know this node's instance. The latter happens if the others
// have bootstrapped before this node. Without mayFound, at least one must have. When ready, the identity
// durably holds the members' instances, and the highest feature level that all know, at which the cluster
// begins. err is a *HaltError with exit code 78 if waiting will not help.
//
// After its first start a node asks nobody: a quorum is enough.
func (h *handshakeHandler) pollMembersForBootstrap(
	ctx context.Context, network *transport.Network, members []Member, mayFound bool,
) (found bootstrapPollResult, err error) {
	self := h.id.Get()
	type response struct {
		instance  string
		waiting   string
		fatal     string
		objection string
		level     uint32
		started   bool
	}

	responses := make([]response, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		if m.ID == self.NodeID {
			responses[i].instance, responses[i].level = self.Instance, self.Knows
			if h.founding.Load() {
				wg.Go(func() { responses[i].objection = h.objectionToFounding(ctx, m.ID, h.ownFounding()) })
			}
			continue
		}
		wg.Go(func() {
			reply, err := network.Handshake(ctx, m.Address)
			if err != nil {
				responses[i].waiting = m.ID + " does not respond: " + err.Error()
				return
			}
			switch r := identity.CheckHelloReplyBeforeBootstrap(self, m, reply); {
			case r == nil:
				responses[i].instance, responses[i].level = reply.Instance, max(1, reply.Level)
				responses[i].started, responses[i].objection = reply.Initialised, reply.Objection
			// After a loss of all disks, the nodes' settings may date from different times. That
			// difference must not hide the advice to restore.
			case r.Fatal && (reply.Initialised || h.cfg.Manual == nil):
				responses[i].fatal = r.Message
			default:
				responses[i].waiting = m.ID + ": " + r.Message
			}
		})
	}
	wg.Wait()

	instances := map[string]string{}
	level := self.Knows
	for i, r := range responses {
		if r.fatal != "" {
			return bootstrapPollResult{}, storage.Refusef("%s", r.fatal)
		}
		if r.waiting != "" {
			found.waiting = append(found.waiting, r.waiting)
		}
		found.started = found.started || r.started
		found.objection = cmp.Or(found.objection, r.objection)
		instances[members[i].ID] = r.instance
		level = min(level, r.level)
	}

	if found.started {
		found.objection = "" // this node only follows
	}
	if len(found.waiting) > 0 || found.objection != "" || !mayFound && !found.started {
		return found, nil
	}
	err = h.id.Update(func(id *identity.Identity) {
		id.Instances = instances
		id.RaiseFeatureLevel(level, h.cfg.Version)
	})
	found.ready = err == nil
	return found, err
}

// FirstCredential is the name of the credential for Config.FirstToken.
const FirstCredential = "admin"

// Credentials returns the credentials as of the last applied entry. It takes no
// lock. A node that is cut off from the others misses changes.
func (n *Node) Credentials() *fsm.Credentials { return n.fsm.Credentials() }

// createFirstAdmin creates the cluster's first admin, if this node has a first token and
// there is no admin. The caller must lead and have applied an entry of its own
// term: then it knows all earlier decisions. The last admin can never be removed,
// so a first token that was removed does not come back.
func (n *Node) createFirstAdmin(ctx context.Context) proposal.Fate {
	if len(n.cfg.FirstToken) == 0 || n.Credentials().HasAdmin() {
		return proposal.Committed
	}
	commands := []*fsm.Command{n.newFirstAdminCommand()}
	if n.checkCommandsFeatureLevel(commands) != nil {
		return proposal.Committed // not yet: the cluster's feature level has no credentials
	}
	o := n.stampAndAppendEntry(ctx, &fsm.Entry{Commands: commands}).Wait()
	if o.Fate != proposal.Committed {
		return o.Fate
	}
	for _, r := range o.Decision.Results {
		if r.Code != "" {
			n.log.Error("cannot create the first admin", "cause", r.Detail)
		}
	}
	return proposal.Committed
}

func (n *Node) newFirstAdminCommand() *fsm.Command {
	return &fsm.Command{
		Op: fsmpb.Op_OP_TOKEN_PUT,
		Grant: &fsmpb.Credential{
			Name: FirstCredential, Role: fsm.RoleAdmin, Namespaces: []string{fsm.AllNamespaces},
			Secrets: []*fsmpb.Secret{{Sha256: n.cfg.FirstToken}},
		},
		Reason: "the first, of the setting bootstrap-token-hash",
	}
}

// checkLevelAllowsAdminToken returns an error if no caller could be admitted: a first token is
// set, but the cluster's feature level has no credentials.
func (n *Node) checkLevelAllowsAdminToken(m *fsm.Machine) error {
	id := n.id.Get()
	level := max(id.Level, m.Level())
	if len(n.cfg.FirstToken) == 0 || !id.Initialised || n.cfg.levelOf(n.newFirstAdminCommand()) <= level {
		return nil
	}
	return storage.Refusef("--bootstrap-token-hash: the data is at feature level %d, which has no credentials: "+
		"start without it, upgrade all nodes, then: onced upgrade finish", level)
}
