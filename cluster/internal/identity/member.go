package identity

import (
	"regexp"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/peerpb"
)

// Member is a node as the others reach it.
type Member struct {
	ID      string `json:"id"`               // --node-id
	Address string `json:"address"`          // host:port of its inter-node port
	Learner bool   `json:"learner,omitzero"` // it has all data and no vote
}

// NodeIDPattern matches the valid ids of nodes.
var NodeIDPattern = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)

// MembersToProto converts members for a message.
func MembersToProto(ms []Member) []*peerpb.Member {
	out := make([]*peerpb.Member, len(ms))
	for i, m := range ms {
		out[i] = &peerpb.Member{Id: m.ID, Address: m.Address, Learner: m.Learner}
	}
	return out
}

// MembersFromProto converts the members in a message.
func MembersFromProto(ms []*peerpb.Member) []Member {
	out := make([]Member, len(ms))
	for i, m := range ms {
		out[i] = Member{m.GetId(), m.GetAddress(), m.GetLearner()}
	}
	return out
}

// FormatMembers lists members for people.
func FormatMembers(ms []Member) string {
	s := make([]string, len(ms))
	for i, m := range ms {
		s[i] = m.ID + "=" + m.Address
		if m.Learner {
			s[i] += " (learner)"
		}
	}
	return strings.Join(s, ",")
}

// AddressOverrides is what Readdress has left in the identity.
type AddressOverrides struct {
	Addresses map[string]string `json:"addresses"` // by node id
	// UpTo is where the log ended at the next start; 0: there was none yet. Later configurations
	// are left as they are, so that a node can move again.
	UpTo uint64 `json:"upTo,omitzero"`
	// Logged means that this node has put the addresses into the log, as leader.
	Logged bool `json:"logged,omitzero"`
}

// ApplyToConfiguration returns the configuration of a log index with the new addresses.
func (o AddressOverrides) ApplyToConfiguration(index uint64, c raft.Configuration) raft.Configuration {
	if index > o.UpTo {
		return c
	}
	c = c.Clone()
	for i, s := range c.Servers {
		if address, listed := o.Addresses[string(s.ID)]; listed {
			c.Servers[i].Address = raft.ServerAddress(address)
		}
	}
	return c
}
