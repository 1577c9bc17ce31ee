package identity

import (
	"strings"
	"testing"

	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/fsm"
)

// Versions that cannot work together refuse each other.
func TestHandshakeRefusesANodeBelowTheFeatureLevel(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		knows, active, theirs uint32
		want                  string
	}{
		{knows: 1, theirs: 0},
		{knows: 1, theirs: 1},
		{knows: 1, theirs: 2},
		{knows: 2, theirs: 1},
		{knows: 2, active: 2, theirs: 3},
		{knows: 1, theirs: 3},
		{knows: 4, theirs: 1},
		{knows: 4, active: 2, theirs: 2},
		{4, 4, 3, "the cluster is at feature level 4"},
		{3, 2, 1, "the cluster is at feature level 2, and n2 knows only 1: start onced v0.2 or later there"},
		{2, 2, 1, "the cluster is at feature level 2"},
	} {
		self := Identity{
			NodeID: "n1", Instance: "i1", Initialised: true, Members: threeMembers, Instances: map[string]string{"n2": "i2"},
			Level: c.active, LevelVersion: "v0.2", Knows: c.knows,
		}

		hello := checkHello(self, &peerpb.Hello{NodeId: "n2", Instance: "i2", Initialised: true, Level: c.theirs})
		reply := CheckHelloReply(self, "n2", &peerpb.HelloReply{NodeId: "n2", Instance: "i2", Level: c.theirs})
		for _, got := range []*Refusal{hello, reply} {
			if (got == nil) != (c.want == "") || got != nil && (!got.Fatal || !strings.Contains(got.Message, c.want)) {
				t.Errorf("handshake with feature levels %+v: refusal = %+v, want a fatal %q (empty: none)",
					c, got, c.want)
			}
		}
	}
}

// The refusal is not fatal, so that neither node exits, even at its first start.
func TestHandshakeRefusesANodeOlderThanThePreviousRelease(t *testing.T) {
	t.Parallel()
	self := Identity{NodeID: "n1", Instance: "i1", Initialised: true, Members: threeMembers, Level: 1, Knows: fsm.Level}
	for theirs := range uint32(fsm.Level + 2) {
		ofHello := checkHello(self, &peerpb.Hello{NodeId: "n2", Instance: "i2", Initialised: true, Level: min(theirs, 3), HighestLevel: theirs})
		ofReply := CheckHelloReply(self, "n2", &peerpb.HelloReply{NodeId: "n2", Instance: "i2", Level: theirs})
		for _, got := range []*Refusal{ofHello, ofReply} {
			switch {
			case theirs >= 8 && got != nil:
				t.Errorf("a peer that knows level %d: refusal = %+v, want none", theirs, got)
			case theirs < 8 && (got == nil || got.Fatal || got.Halt ||
				!strings.Contains(got.Message, "upgrade all nodes to 0.9.0") || !strings.Contains(got.Message, "stop all nodes")):
				t.Errorf("a peer that knows level %d: refusal = %+v, want one that is not fatal, and names both ways to upgrade", theirs, got)
			}
		}
	}

	if hello := NewHello(self, threeMembers[1].Address, "v"); hello.HighestLevel != fsm.Level {
		t.Errorf("a hello has highest_level %d, want %d: without it, 0.9.0 replies with a capped level", hello.HighestLevel, fsm.Level)
	}
}
