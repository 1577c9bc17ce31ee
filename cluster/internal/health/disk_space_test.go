package health

import (
	"strings"
	"testing"
)

func TestClaimsAreRefusedWhenLeaderOrQuorumLacksDiskSpace(t *testing.T) {
	for nodes, want := range map[string]string{
		"well well short":        "",
		"well dead dead":         "",
		"well well dead+short":   "",
		"short well well":        "n1",
		"well short short":       "n2, n3",
		"well dead short":        "n3",
		"well well+learner full": "n3",
	} {
		got := clusterViewAsLeader("n1", membersWithConditions(nodes)).WhyClaimsAreRefused()
		if strings.TrimPrefix(got, "the disk is nearly full on ") != want {
			t.Errorf("nodes %q: reason to refuse claims = %q, want it to name the nearly full disks of %q",
				nodes, got, want)
		}
	}
}

func TestFullDiskAdviceOffersDeletionOnlyIfItCanCommit(t *testing.T) {
	const deletion, space = "the disk is full on n3: free space there, or delete a namespace or old keys (onced ns forget)", "the disk is full on n3: free space there; bring back n2"
	for _, c := range []struct {
		nodes    string
		behind   uint64
		snapshot bool
		want     string
	}{
		{"well well full", 500, true, ""},
		{"well dead full", 1, false, deletion},
		{"well dead full", appendWindow - 1, false, deletion},
		{"well dead full", appendWindow, false, space},
		{"well dead full", 1, true, space},
		{"dead dead full", 0, false, "the disk is full on n3: free space there; bring back n1 or n2"},
	} {
		v := clusterViewAsLeader("n1", membersWithConditions(c.nodes))
		v.Members[0].LogIndex, v.Members[2].LogIndex, v.Members[2].LacksSnapshot = 1000, 1000-c.behind, c.snapshot
		if got := v.BlockingDisks().Full; got != c.want {
			t.Errorf("nodes %q, n3 is %d entries behind, lacks a snapshot = %t: advice on the full disk = %q, want %q",
				c.nodes, c.behind, c.snapshot, got, c.want)
		}
	}
}
