package proposal

import (
	"slices"

	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/fsm"
)

// BasisToProto converts the basis of so many commands.
func BasisToProto(b fsm.Basis, commands int) *peerpb.Basis {
	p := &peerpb.Basis{
		Commands:          uint32(commands),
		Credential:        b.Credential,
		CredentialVersion: b.CredentialVersion,
		Redaction:         uint32(b.Redaction),
	}
	if b.AppliedResponseLimit {
		p.MaxResponseBytes = new(b.MaxResponseBytes)
	}
	return p
}

// BasisFromProto converts a basis, which may be nil.
func BasisFromProto(p *peerpb.Basis) fsm.Basis {
	return fsm.Basis{
		Credential:        p.GetCredential(),
		CredentialVersion: p.GetCredentialVersion(),
		Redaction:         fsm.Redaction(p.GetRedaction()),

		AppliedResponseLimit: p != nil && p.MaxResponseBytes != nil,
		MaxResponseBytes:     p.GetMaxResponseBytes(),
	}
}

// BasesOfBatch returns the bases of a follower's batch. Neighbours with the same basis share one.
func BasesOfBatch(batch []*Proposal) (bases []*peerpb.Basis) {
	for i, p := range batch {
		if i > 0 && p.Basis == batch[i-1].Basis {
			bases[len(bases)-1].Commands += uint32(len(p.Commands))
			continue
		}
		bases = append(bases, BasisToProto(p.Basis, len(p.Commands)))
	}
	return bases
}

// FindOutdatedCredentials returns, by position, why commands of p must not enter the log. It returns nil
// if all may. Commands that no forwarded basis covers have the basis of p.
// changingLimits is the result of NamespacesChangingResponseLimit for the batch of p.
func (p *Proposal) FindOutdatedCredentials(m *fsm.Machine, changingLimits []string) (reasons map[int]string) {
	bases, basis, covered := p.ForwardedBases, p.Basis, 0
	for i, c := range p.Commands {
		for i == covered && len(bases) > 0 {
			basis = BasisFromProto(bases[0])
			covered += int(bases[0].GetCommands())
			bases = bases[1:]
		}
		if i == covered {
			basis = p.Basis
		}
		why := m.Outdated(basis, c)
		if why == "" && basis.AppliedResponseLimit && slices.Contains(changingLimits, c.GetNamespace()) {
			why = "the namespace's maxResponseBytes is changing"
		}
		if why == "" {
			continue
		}
		if reasons == nil {
			reasons = map[int]string{}
		}
		reasons[i] = why
	}
	return reasons
}

// NamespacesChangingResponseLimit returns the namespaces whose maxResponseBytes a batch sets. A response
// in the same entry would be judged by the new limit.
func NamespacesChangingResponseLimit(batch []*Proposal) (names []string) {
	for _, p := range batch {
		for _, c := range p.Commands {
			if patch := c.GetPolicy(); patch != nil && patch.MaxResponseBytes != nil {
				names = append(names, c.Namespace)
			}
		}
	}
	return names
}
