package chaos

import (
	"strings"
	"testing"
	"time"
)

func TestOnlyTheLinksOfTheFarNodeAreLonger(t *testing.T) {
	t.Parallel()
	nodes, err := newLoopbackNodes(3, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if err := (&runner{Config: Config{Nodes: 5}}).placeThirdNodeFarAway(nodes); err == nil || !strings.Contains(err.Error(), "three nodes") {
		t.Errorf("a far node among five: error = %v, want one that asks for three nodes", err)
	}
	if err := (&runner{Config: Config{Nodes: 3}}).placeThirdNodeFarAway(nodes); err != nil {
		t.Fatal(err)
	}

	network, err := newProxyNetwork(nodes, time.Millisecond)
	if err != nil {
		t.Fatal(err)
	}
	defer network.Close()
	for between, want := range map[nodePair]time.Duration{{0, 1}: 1, {1, 0}: 1, {0, 2}: 151, {2, 1}: 151} {
		if got := network.constantDelay(between); got != want*time.Millisecond {
			t.Errorf("delay of the link %+v = %v, want %d ms", between, got, want)
		}
	}
}
