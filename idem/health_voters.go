package idem

import "fmt"

// Which voters count. The status, the console, the check before a stop and the metrics
// all ask the functions of this file, so that they never disagree.

// WhyNotCounted returns why the cluster cannot rely on this voter when it loses another,
// or "" if it can.
func (n *NodeStatus) WhyNotCounted() string {
	if why := n.whyCannotConfirmWrites(); why != "" {
		return why
	}
	if n.LacksEncryptionKey {
		return n.ID + " lacks the current encryption key"
	}
	if n.NearlyFull {
		return "the disk of " + n.ID + " is nearly full"
	}
	return ""
}

// whyCannotConfirmWrites returns why this voter cannot confirm any write, or "" if it can.
func (n *NodeStatus) whyCannotConfirmWrites() string {
	switch {
	case n.Role == "unreachable":
		return n.ID + " does not respond"
	case n.Role == "diskFull":
		return "the disk of " + n.ID + " is full"
	case n.Sickness != "":
		return n.ID + " " + n.Sickness
	case n.CatchingUp:
		return n.ID + " is still catching up"
	case !n.Alive():
		return n.ID + " is " + n.Role
	}
	return ""
}

// Counted returns how many voters count.
func (s *ClusterStatus) Counted() int {
	counted := 0
	for i := range s.Nodes {
		if s.Nodes[i].Voter && s.Nodes[i].WhyNotCounted() == "" {
			counted++
		}
	}
	return counted
}

// WhyNeeded returns why the cluster cannot do without a node, or "" if it can. A removed
// node is no longer a voter. A stopped one is, and drained nodes may be stopped beside it.
//
// A node that does not count may go while the others can still commit. Otherwise two
// nearly full nodes could never be repaired.
func (s *ClusterStatus) WhyNeeded(lost *NodeStatus, removed bool) string {
	if !lost.Voter {
		return ""
	}

	whyNot := (*NodeStatus).WhyNotCounted
	if lost.WhyNotCounted() != "" {
		whyNot = (*NodeStatus).whyCannotConfirmWrites
	}
	votes := s.Quorum.Voters
	if removed {
		votes--
	}

	left, missing := 0, ""
	for i := range s.Nodes {
		switch n := &s.Nodes[i]; {
		case n.ID == lost.ID || !n.Voter:
		case n.Drained && !removed:
			missing += "; " + n.ID + " is drained"
		case whyNot(n) != "":
			missing += "; " + whyNot(n)
		default:
			left++
		}
	}

	needed := votes/2 + 1
	if left >= needed {
		return ""
	}
	return fmt.Sprintf("without %s, %d of %d votes would be left, and it takes %d%s", lost.ID, left, votes, needed, missing)
}

// CountVoters sets the fields that follow from the nodes: Quorum.CanLose, and NotCounted
// and SafeToStop of each node.
func (s *ClusterStatus) CountVoters() {
	s.Quorum.CanLose = max(0, s.Counted()-s.Quorum.Needed)
	for i := range s.Nodes {
		n := &s.Nodes[i]
		n.SafeToStop = s.WhyNeeded(n, false) == ""
		if n.Voter {
			n.NotCounted = n.WhyNotCounted()
		}
	}
}
