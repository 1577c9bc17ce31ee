package health

import (
	"slices"
	"strings"
)

// appendWindow is how many entries raft offers a follower at once. A full disk takes them only
// if a deletion is among them.
const appendWindow = 64

// BlockingDisks says which disks keep the cluster from writing. Its zero value means that none does.
type BlockingDisks struct {
	// NearlyFull names the voters whose disks are nearly full, if there is no majority without them.
	NearlyFull string
	// Full says which full disks keep entries from being committed, and what to do.
	Full string
}

// BlockingDisks returns which disks block claims or commits.
func (v View) BlockingDisks() BlockingDisks {
	return BlockingDisks{NearlyFull: strings.Join(v.nearlyFullVotersNeededForQuorum(), ", "), Full: v.describeBlockingFullDisks()}
}

func hasFreeSpace(m Member) bool { return m.Responds && m.FreeSpace != NearlyFull }

func (v View) nearlyFullVoters() []string {
	return v.matchingVoterIDs(func(m Member) bool { return m.Responds && m.FreeSpace == NearlyFull })
}

func (v View) nearlyFullVotersNeededForQuorum() []string {
	if v.hasVoterMajority(hasFreeSpace) {
		return nil
	}
	return v.nearlyFullVoters()
}

// WhyClaimsAreRefused says why the leader refuses new claims, or returns "".
func (v View) WhyClaimsAreRefused() string {
	short := v.nearlyFullVoters()
	if len(short) == 0 || v.hasVoterMajority(hasFreeSpace) && !slices.Contains(short, v.Leader) {
		return ""
	}
	return "the disk is nearly full on " + strings.Join(short, ", ")
}

// IsAnyDiskLowOnSpace reports whether the disk of any node is low on space.
func (v View) IsAnyDiskLowOnSpace() bool {
	return slices.ContainsFunc(v.Members, func(m Member) bool { return m.Responds && m.FreeSpace != EnoughSpace })
}

func (v View) describeBlockingFullDisks() string {
	full := v.matchingVoterIDs(func(m Member) bool { return m.Responds && m.Full })
	commits := v.hasVoterMajority(func(m Member) bool { return m.Responds && !m.Full })
	if len(full) == 0 || commits && !slices.Contains(full, v.Leader) {
		return ""
	}
	if v.hasVoterMajority(v.canConfirmNamespaceDeletion) {
		return DescribeFullDisks(strings.Join(full, ", "))
	}
	text := "the disk is full on " + strings.Join(full, ", ") + ": free space there"
	if silent := v.matchingVoterIDs(func(m Member) bool { return !m.Responds }); len(silent) > 0 {
		text += "; bring back " + strings.Join(silent, " or ")
	}
	return text
}

// DescribeFullDisks says that the disks of nodes are full, while a deletion can still be decided.
func DescribeFullDisks(nodes string) string {
	return "the disk is full on " + nodes + ": free space there, or delete a namespace or old keys (onced ns forget)"
}

// canConfirmNamespaceDeletion reports whether m would confirm an entry that deletes a namespace.
func (v View) canConfirmNamespaceDeletion(m Member) bool {
	farBehind := slices.ContainsFunc(v.Members, func(o Member) bool { return o.LogIndex >= m.LogIndex+appendWindow })
	return m.Responds && !m.LacksSnapshot && !(m.Full && m.LogIndex > 0 && farBehind)
}
