package idem

import (
	"fmt"
	"strings"
	"testing"
)

// clusterStatusWithRoles returns the status of nodes n1, n2 and so on. A role that ends with "?" has no vote.
func clusterStatusWithRoles(roles string) *ClusterStatus {
	s := &ClusterStatus{ClusterID: "c-1"}
	for i, role := range strings.Fields(roles) {
		role, learner := strings.CutSuffix(role, "?")
		n := NodeStatus{ID: fmt.Sprint("n", i+1), Role: role, Voter: !learner}
		if role == "leader" {
			s.Leader = &n.ID
		}
		if role == "starting" {
			s.ClusterID = ""
		}
		if n.Voter {
			s.Quorum.Voters++
		}
		if n.Voter && role != "unreachable" && role != "diskFull" {
			s.Quorum.Reachable++
		}
		s.Nodes = append(s.Nodes, n)
	}
	s.Quorum.Needed = s.Quorum.Voters/2 + 1
	s.CountVoters()
	return s
}

func TestAssessDerivesClusterHealthFromNodeRoles(t *testing.T) {
	for _, c := range []struct {
		roles       string
		state       HealthState
		says, never string
	}{
		{"leader follower follower", HealthOK, "Healthy. n1 leads, 3 of 3 nodes answer, 1 may be lost.", ""},
		{"leader follower follower unreachable?", HealthOK, "1 may be lost. n4, which has no vote, does not respond.", ""},
		{"leader follower follower diskFull?", HealthOK, "Healthy.", ""},
		{"leader follower diskFull", HealthDegraded, "the next loss stops all writes: free space on the full disk of n3. n1 leads.", ""},
		{"leader follower follower follower unreachable", HealthDegraded, "1 more may be lost: bring back n5.", ""},
		{"candidate follower unreachable", HealthElecting, "Electing a leader.", ""},
		{"leader diskFull diskFull", HealthNoWrites, "1 of 3 nodes can store a write", "recover"},
		{"follower diskFull diskFull", HealthNoMajority, "free space on the full disk of n2 and n3.", "recover"},
		{"candidate unreachable unreachable", HealthNoMajority, "onced recover", ""},
		{"candidate unreachable unreachable unreachable unreachable", HealthNoMajority, "bring back 2 of n2, n3, n4, n5.", ""},
		{"candidate follower unreachable unreachable unreachable", HealthNoMajority, "bring back n3 or n4 or n5.", ""},
		{"starting unreachable unreachable", HealthNotStarted, "onced check ready", "recover"},
	} {
		h := clusterStatusWithRoles(c.roles).Assess()
		text := h.Summary + " " + h.Detail + " " + h.Remedy
		if h.State != c.state || !strings.Contains(text, c.says) || c.never != "" && strings.Contains(text, c.never) {
			t.Errorf("health with the roles %s = %+v, want %s, saying %q and not %q",
				c.roles, h, c.state, c.says, c.never)
		}
		if h.State.Failing() != (h.Remedy != "") {
			t.Errorf("%s: the state %s has the remedy %q, want one exactly if the state is failing",
				c.roles, h.State, h.Remedy)
		}
	}
}

func TestWarningsArePartOfTheHealthAssessment(t *testing.T) {
	for roles, want := range map[string]string{
		"leader follower follower":    "degraded Working, with warnings: backups fail on n1, n2. n1 leads, 3 of 3 nodes answer, 1 may be lost.",
		"follower follower candidate": "electing Electing a leader. Calls wait for it; this takes about a second. Warnings: backups fail on n1, n2.",
	} {
		s := clusterStatusWithRoles(roles)
		s.Warnings = []Warning{{Node: "n1", Kind: "backups_fail", Summary: "backups fail"}, {Node: "n2", Kind: "backups_fail", Summary: "backups fail"}}
		if h := s.Assess(); fmt.Sprint(h.State, " ", h.Summary, " ", h.Detail) != want {
			t.Errorf("health with warnings and the roles %s = %+v, want %q", roles, h, want)
		}
	}
}
