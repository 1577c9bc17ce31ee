package admin

import (
	"strings"
	"testing"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/idem"
)

// After a 503, commands tell their user to look for the cause in onced node ls.
func TestNodeListNamesAMissingEncryptionKeyOrANearlyFullDisk(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	a := &cli.App{Stdout: &out}
	printNodes(a, idem.ClusterStatus{Leader: new("n1"), Nodes: []idem.NodeStatus{
		{ID: "n1", Role: "leader", Voter: true},
		{ID: "n2", Role: "follower", Voter: true, LacksEncryptionKey: true},
		{ID: "n3", Role: "follower", Voter: true, NearlyFull: true},
		{ID: "n4", Role: "unreachable", Voter: true},
	}})
	if want := " more\nn2 lacks the current encryption key\nthe disk of n3 is nearly full\n"; !strings.HasSuffix(out.String(), want) {
		t.Errorf("node ls printed\n%s\nwant it to end with %q", &out, want)
	}
}
