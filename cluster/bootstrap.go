package cluster

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/internal/transport"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// firstStart asks all other members once. If all agree, it bootstraps this node and
// joins. With a join token, one member that lets the node in is enough.
func (n *Node) firstStart(ctx context.Context) (done bool, err error) {
	if n.cfg.JoinToken != "" {
		ready, waiting, err := n.askToJoin(ctx)
		if err != nil {
			return false, err
		}
		if !ready {
			if n.cfg.Manual != nil {
				waiting = append(waiting, "if all nodes have lost their data, restore it: onced backup restore")
				defer sleep(ctx, manualPause)
			}
			n.waitFor("joining: waiting for a node to accept this one", waiting)
			return false, nil
		}
		n.starting.Store("")
		return true, n.join()
	}
	reply := n.cfg.Manual.request(ctx)
	found, err := n.foundOrFollow(ctx, n.cfg.Manual == nil || reply != nil)
	switch {
	case reply == nil:
	case err != nil:
		reply <- bootstrapResult{err: &idem.Error{Code: idem.CodeNodeConflict, Detail: err.Error()}}
	case !found.ready:
		why := strings.Join(append([]string{awaitingMembers}, found.waiting...), "; ")
		reply <- bootstrapResult{err: &idem.Error{Code: idem.CodeUnavailable, Applied: idem.AppliedNo, Detail: why}}
	default:
		reply <- bootstrapResult{founded: !found.started}
	}
	return found.ready, err
}

const awaitingMembers = "first start: waiting for all members"

// foundOrFollow starts this node as one of the first members, if the others agree.
// Without mayFound it only follows a member that has started.
func (n *Node) foundOrFollow(ctx context.Context, mayFound bool) (firstRound, error) {
	found, err := n.greeter.askAll(ctx, n.net, n.cfg.Members, mayFound)
	switch {
	case err != nil:
		return firstRound{}, err
	case !found.ready && (n.cfg.Manual == nil || found.started):
		n.waitFor(awaitingMembers, found.waiting)
		return found, nil
	case !found.ready:
		n.waitFor(awaitingBootstrap, found.waiting)
		return found, nil
	}
	if err := n.bootstrap(); err != nil {
		return firstRound{}, err
	}
	n.starting.Store("")
	return found, n.join()
}

// waitFor says in the log and in the readiness checks why the node has not started.
func (n *Node) waitFor(why string, details []string) {
	why = strings.Join(append([]string{why}, details...), "; ")
	if n.starting.Swap(why) != why {
		n.log.Info(why)
	}
}

// bootstrap writes the first raft configuration. The identity is marked only after
// that, so a crash in between repeats the bootstrap.
func (n *Node) bootstrap() error {
	conf := raft.Configuration{Servers: serversOf(n.cfg.Members)}
	if err := n.store.ForgetHalfBootstrap(); err != nil {
		return storage.Haltf("the data of a half-done first start cannot be cleared: %w", err)
	}
	err := raft.BootstrapCluster(n.raftConfig(), n.store.Logs, n.store.Stable, n.store.Snapshots, n.net.RaftTransport(), conf)
	if err != nil && !errors.Is(err, raft.ErrCantBootstrap) {
		return storage.Haltf("the first configuration cannot be written: %w", err)
	}
	return n.id.update(func(id *identity) { id.Initialised = true })
}

// firstRound is what askAll has found.
type firstRound struct {
	ready   bool     // this node may bootstrap
	started bool     // a member has started, and knows this node's instance
	waiting []string // the members that are missing, and why
}

// askAll is one round of the first start (R34, R35): it asks every other member who
// it is. All members must have the same list, and each must either not have started
// yet or know this node's instance. The latter happens if the others have bootstrapped
// before this node. Without mayFound, at least one must have. When
// ready, the identity durably holds the members' instances, and the highest feature
// level that all know, at which the cluster begins.
// err is a *HaltError with exit code 78 if waiting will not help.
//
// After its first start a node asks nobody: a quorum is enough.
func (g *greeter) askAll(ctx context.Context, port *transport.Network, members []Member, mayFound bool) (found firstRound, err error) {
	self := g.id.get()
	type answer struct {
		instance string
		waiting  string
		fatal    string
		level    uint32
		started  bool
	}
	answers := make([]answer, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		if m.ID == self.NodeID {
			answers[i].instance, answers[i].level = self.Instance, self.Knows
			continue
		}
		wg.Go(func() {
			reply, err := port.Handshake(ctx, m.Address)
			if err != nil {
				answers[i].waiting = m.ID + " does not respond: " + err.Error()
				return
			}
			switch r := judgeFirstStart(self, m, reply); {
			case r == nil:
				answers[i].instance, answers[i].level = reply.Instance, max(1, reply.Level)
				answers[i].started = reply.Initialised
			// After a loss of all disks the settings are of different days. That must not
			// hide the advice to restore.
			case r.fatal && (reply.Initialised || g.cfg.Manual == nil):
				answers[i].fatal = r.sentence
			default:
				answers[i].waiting = m.ID + ": " + r.sentence
			}
		})
	}
	wg.Wait()
	instances := map[string]string{}
	level := self.Knows
	for i, a := range answers {
		if a.fatal != "" {
			return firstRound{}, storage.Refusef("%s", a.fatal)
		}
		if a.waiting != "" {
			found.waiting = append(found.waiting, a.waiting)
		}
		found.started = found.started || a.started
		instances[members[i].ID] = a.instance
		level = min(level, a.level)
	}
	if len(found.waiting) > 0 || !mayFound && !found.started {
		return found, nil
	}
	err = g.id.update(func(id *identity) {
		id.Instances = instances
		id.rise(level, g.cfg.Version)
	})
	found.ready = err == nil
	return found, err
}

// judgeFirstStart checks the reply of member m to a node that has not started. It
// returns nil if m does not object. The other side checks too, but a start must not
// depend on the opinion of another version.
func judgeFirstStart(self identity, m Member, r *peerpb.HelloReply) *handshakeRefusal {
	if why := checkReply(self, m.ID, r); why != nil {
		return why
	}
	if r.Initialised {
		if r.KnownInstance == "" {
			return refuseForGood("%s is in a cluster that does not know %s: run onced node add %[2]s=HOST, which creates its join token", m.ID, self.NodeID)
		}
		if r.KnownInstance != self.Instance {
			return otherData(self.NodeID)
		}
	}
	if !slices.ContainsFunc(r.Members, func(p *peerpb.Member) bool { return p.GetId() == self.NodeID }) {
		return refuseForGood("the cluster list of %s does not name %s: make --cluster the same on all nodes", m.ID, self.NodeID)
	}
	return checkLists(self, m.ID, r.Members)
}

// checkState returns an error if a node with this identity must not start on what
// its storage holds. An emptied directory opens as a new one: on a node that has
// started before, that is lost data, not a first start (cluster/DESIGN.md, trap
// 0.9). The exception is a node that was admitted and then killed before the leader
// had sent it anything. It has no data yet. It gets a vote only once it has, and is
// no longer Joining then.
func checkState(id identity, hasState bool) error {
	if id.Initialised && !id.Joining && !hasState {
		return emptied(id.NodeID)
	}
	return nil
}

func emptied(nodeID string) error {
	return storage.Refusef("%s has started before, but its %s is empty. Put the old disk back. If it is lost: %s", nodeID, storage.LogDir, storage.SeeDamaged)
}

// FirstCredential is the name of the credential for Config.FirstToken.
const FirstCredential = "admin"

// Credentials returns the credentials as of the last applied entry. It takes no
// lock. A node that is cut off from the others misses changes.
func (n *Node) Credentials() *fsm.Credentials { return n.fsm.credentials.Load() }

// letFirstIn creates the cluster's first admin, if this node has a first token and
// there is no admin. The caller must lead and have applied an entry of its own
// term: then it knows all earlier decisions. The last admin can never be removed,
// so a first token that was removed does not come back.
func (n *Node) letFirstIn(ctx context.Context) commitResult {
	if len(n.cfg.FirstToken) == 0 || n.Credentials().HasAdmin() {
		return committed
	}
	commands := []*fsm.Command{n.firstGrant()}
	if n.admitLevel(commands) != nil {
		return committed // not yet: the cluster's feature level has no credentials
	}
	o := n.appendEntry(ctx, &fsm.Entry{Commands: commands})
	if o.fate != committed {
		return o.fate
	}
	for _, r := range o.decision.Results {
		if r.Code != "" {
			n.log.Error("cannot create the first admin", "cause", r.Detail)
		}
	}
	return committed
}

func (n *Node) firstGrant() *fsm.Command {
	return &fsm.Command{
		Op: fsmpb.Op_OP_TOKEN_PUT,
		Grant: &fsmpb.Credential{
			Name: FirstCredential, Role: fsm.RoleAdmin, Namespaces: []string{fsm.AllNamespaces},
			Secrets: []*fsmpb.Secret{{Sha256: n.cfg.FirstToken}},
		},
		Reason: "the first, of the setting bootstrap-token-hash",
	}
}

// checkFirstToken returns an error if no caller could be admitted: a first token is
// set, but the cluster's feature level has no credentials.
func (n *Node) checkFirstToken(m *fsm.Machine) error {
	id := n.id.get()
	level := max(id.Level, m.Level())
	if len(n.cfg.FirstToken) == 0 || !id.Initialised || n.cfg.levelOf(n.firstGrant()) <= level {
		return nil
	}
	return storage.Refusef("--bootstrap-token-hash: the data is at feature level %d, which has no credentials: start without it, upgrade all nodes, then: onced upgrade finish", level)
}
