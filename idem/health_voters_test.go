package idem

import (
	"strings"
	"testing"
)

// clusterStatusWithVoterHealth returns a cluster with a voter for each letter: w is well, n nearly full,
// c catching up, f full, u unreachable and d drained.
func clusterStatusWithVoterHealth(letters string) *ClusterStatus {
	s := &ClusterStatus{Quorum: Quorum{Voters: len(letters), Needed: len(letters)/2 + 1}}
	for i, letter := range letters {
		n := NodeStatus{
			ID: "n" + string(rune('1'+i)), Role: "follower", Voter: true,
			NearlyFull: letter == 'n', CatchingUp: letter == 'c', Drained: letter == 'd',
		}
		switch letter {
		case 'f':
			n.Role, n.NearlyFull = "diskFull", true
		case 'u':
			n.Role = "unreachable"
		}
		s.Nodes = append(s.Nodes, n)
	}
	s.CountVoters()
	return s
}

func TestOnlyHealthyVotersCountTowardsFaultTolerance(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		voters  string
		canLose int
		safe    string // y for each node that may be stopped
	}{
		{"www", 1, "yyy"},
		{"wwn", 0, "--y"},
		{"wnn", 0, "-yy"},
		{"nnn", 0, "yyy"},
		{"wnu", 0, "--y"},
		{"wnf", 0, "--y"},
		{"wnc", 0, "--y"},
		{"wwd", 1, "--y"},
		{"wuu", 0, "---"},
		{"wwwwn", 1, "yyyyy"},
		{"wwwnu", 0, "---yy"},
		{"w", 0, "-"},
	} {
		s := clusterStatusWithVoterHealth(c.voters)
		safe := ""
		for i, n := range s.Nodes {
			safe += map[bool]string{true: "y", false: "-"}[n.SafeToStop]
			if counts := strings.Contains("wd", c.voters[i:i+1]); counts != (n.NotCounted == "") {
				t.Errorf("voters %s: %s has NotCounted = %q; want it counted: %t (nearly full: %t)",
					c.voters, n.ID, n.NotCounted, counts, n.NearlyFull)
			}
		}
		if s.Quorum.CanLose != c.canLose || safe != c.safe {
			t.Errorf("%s: can lose %d and stop %s, want %d and %s", c.voters, s.Quorum.CanLose, safe, c.canLose, c.safe)
		}
	}

	s := clusterStatusWithVoterHealth("wwn")
	if why := s.WhyNeeded(&s.Nodes[1], false); !strings.HasSuffix(why, "; the disk of n3 is nearly full") {
		t.Errorf("WhyNeeded(n2) = %q, want it to end with the nearly full disk of n3", why)
	}
}
