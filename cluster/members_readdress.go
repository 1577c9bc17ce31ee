package cluster

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/internal/identity"
	"github.com/onced/onced/cluster/internal/proposal"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/idem"
)

// The members' addresses are in raft's configuration, which only a leader can change. If a majority
// has new addresses, none can be elected. So an operator gives each stopped node the new ones, and
// raft then reads its earlier configurations with those. Votes are counted by id, so this changes no
// majority, and neither the log nor the state is rewritten.

// Readdress makes the stopped node in dataDir contact the members at their addresses in list.
// approve sees the node's standing, and the members as they would be. If it returns an error,
// nothing changes.
func Readdress(dataDir string, list []Member, approve func(own Standing, next []Member) error) error {
	return identity.WithDataDirLock(dataDir, "", func() error {
		own, err := StandingOf(dataDir)
		if err != nil {
			return err
		}
		if !own.Started {
			return storage.Refusef("%s has never run in a cluster, so it uses its cluster list as it is: start it", own.NodeID)
		}

		next, err := withUpdatedAddresses(own.Members, list)
		if err != nil {
			return err
		}
		if err := approve(own, next); err != nil {
			return err
		}

		store, err := identity.Open(dataDir, own.NodeID, nil, nil)
		if err != nil {
			return err
		}
		addresses := map[string]string{}
		for _, m := range list { // this node may be behind, and learn of further members from its log
			addresses[m.ID] = m.Address
		}
		return store.Update(func(id *identity.Identity) {
			id.Members = next
			id.Readdressed = identity.AddressOverrides{Addresses: addresses}
		})
	})
}

// withUpdatedAddresses returns the members with the addresses that list has for them.
func withUpdatedAddresses(members, list []Member) ([]Member, error) {
	for i, m := range list {
		twice := slices.ContainsFunc(list[:i], func(other Member) bool { return other.ID == m.ID || other.Address == m.Address })
		if twice {
			return nil, storage.Refusef("the cluster list has the id or the address of %s=%s twice", m.ID, m.Address)
		}
	}
	next := slices.Clone(members)
	for i, m := range members {
		next[i].Address = findMemberAddress(list, m.ID)
		if next[i].Address == "" {
			return nil, storage.Refusef("the cluster list lacks the member %s: "+
				"list all of them with their new addresses. They were %s", m.ID, identity.FormatMembers(members))
		}
	}
	return next, nil
}

func findMemberAddress(list []Member, id string) string {
	i := slices.IndexFunc(list, func(m Member) bool { return m.ID == id })
	if i < 0 {
		return ""
	}
	return list[i].Address
}

// readdressedStores returns the log and the snapshots as raft must read them.
func (n *Node) readdressedStores(logs raft.LogStore) (raft.LogStore, raft.SnapshotStore, error) {
	r := n.id.Get().Readdressed
	if r.Addresses == nil {
		return logs, n.store.Snapshots, nil
	}
	if r.UpTo == 0 {
		r.UpTo = n.lastStoredLogIndex()
		if err := n.id.Update(func(id *identity.Identity) { id.Readdressed = r }); err != nil {
			return nil, nil, err
		}
	}
	return readdressedLog{logs, r}, readdressedSnapshots{n.store.Snapshots, r}, nil
}

type readdressedLog struct {
	raft.LogStore
	identity.AddressOverrides
}

// GetLog implements raft.LogStore.
func (r readdressedLog) GetLog(index uint64, l *raft.Log) error {
	err := r.LogStore.GetLog(index, l)
	if err == nil && l.Type == raft.LogConfiguration {
		l.Data = raft.EncodeConfiguration(r.ApplyToConfiguration(index, raft.DecodeConfiguration(l.Data)))
	}
	return err
}

type readdressedSnapshots struct {
	raft.SnapshotStore
	identity.AddressOverrides
}

// List implements raft.SnapshotStore.
func (s readdressedSnapshots) List() ([]*raft.SnapshotMeta, error) {
	stored, err := s.SnapshotStore.List()
	var all []*raft.SnapshotMeta
	for _, meta := range stored {
		all = append(all, s.overrideAddresses(*meta))
	}
	return all, err
}

// Open implements raft.SnapshotStore.
func (s readdressedSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, content, err := s.SnapshotStore.Open(id)
	if err != nil {
		return nil, nil, err
	}
	return s.overrideAddresses(*meta), content, nil
}

func (s readdressedSnapshots) overrideAddresses(meta raft.SnapshotMeta) *raft.SnapshotMeta {
	meta.Configuration = s.ApplyToConfiguration(meta.ConfigurationIndex, meta.Configuration)
	return &meta
}

// commitReaddressedMembers writes the configuration to the log once more, for the nodes that were not readdressed.
func (n *Node) commitReaddressedMembers(ctx context.Context, servers []raft.Server) (did bool, err error) {
	r := n.id.Get().Readdressed
	if r.Addresses == nil || r.Logged || len(servers) == 0 {
		return false, nil
	}
	// For a member, this changes nothing.
	if err := proposal.AwaitFuture(ctx, n.raft.Load().AddNonvoter(servers[0].ID, servers[0].Address, 0, memberStepTimeout)); err != nil {
		return true, err
	}
	return true, n.id.Update(func(id *identity.Identity) { id.Readdressed.Logged = true })
}

const seeNewAddresses = "see docs/run/nodes.md#nodes-have-new-addresses"

// describeAddressMismatches names each of the other members that list has at another address, or returns "".
func describeAddressMismatches(self string, members, list []Member) string {
	var found []string
	for _, m := range members {
		listed := findMemberAddress(list, m.ID)
		if m.ID != self && listed != "" && listed != m.Address {
			found = append(found, fmt.Sprintf("%s at %s, not at %s", m.ID, m.Address, listed))
		}
	}
	if len(found) == 0 {
		return ""
	}
	return "this node looks for " + strings.Join(found, ", and for ") +
		" as in its cluster list, which counts only at the first start. " +
		"If these nodes have new addresses, stop all nodes, and run onced node readdress: " + seeNewAddresses
}

// logMemberListMismatch logs what the node ignores of its cluster list. That is no reason to refuse the
// start, because each change of the members outdates the list.
func (n *Node) logMemberListMismatch() {
	members, list := n.id.Get().Members, n.cfg.Members
	if why := describeAddressMismatches(n.cfg.NodeID, members, list); why != "" {
		n.log.Warn(why + ". If the list is only out of date, correct it")
		return
	}
	unlisted := slices.ContainsFunc(members, func(m Member) bool { return findMemberAddress(list, m.ID) == "" })
	if len(list) > 1 && (unlisted || len(list) != len(members)) {
		n.log.Info("the cluster list counts only at the first start: change the members with onced node add and onced node remove",
			"list", identity.FormatMembers(list), "members", identity.FormatMembers(members))
	}
}

// describeUnreachableAddressMismatches is describeAddressMismatches for the members that do not respond.
func (n *Node) describeUnreachableAddressMismatches() string {
	silent := slices.DeleteFunc(n.members(), func(m Member) bool { return n.peers.isResponding(m.ID) })
	return describeAddressMismatches(n.cfg.NodeID, silent, n.cfg.Members)
}

// advertisedAddressMismatchWarnings warns if the cluster has not adopted the address in this node's settings. That
// takes a second if the node responds there.
func (n *Node) advertisedAddressMismatchWarnings() []idem.Warning {
	known := findMemberAddress(n.members(), n.cfg.NodeID)
	if known == "" || known == n.cfg.PeerAdvertise {
		return nil
	}
	return []idem.Warning{{
		Kind: "address_differs", Summary: "a node advertises another address",
		Detail: fmt.Sprintf("its settings say %s, but the other nodes look for it at %s", n.cfg.PeerAdvertise, known),
		Remedy: "if the settings are out of date, correct cluster and http-advertise, and restart the node; " +
			"otherwise " + seeNewAddresses,
	}}
}
