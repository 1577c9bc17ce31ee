package health

import (
	"testing"
	"time"
)

// secondOfFirstHandover lets n1 lead, with 100 entries a second that all nodes get at once. change may alter the
// view of each second. It returns 0 if n1 has no successor for five minutes.
func secondOfFirstHandover(nodes string, change func(second int, v *View)) (int, SuccessorRanking) {
	var tracker HandoverTracker
	for second := 1; second <= 300; second++ {
		v := clusterViewAsLeader("n1", membersWithConditions(nodes))
		for i := range v.Members {
			v.Members[i].Index = uint64(100 * (second + 10))
		}
		change(second, &v)
		if tracker.Observe(v, v.Leader == "n1", time.Second) && len(tracker.BetterSuccessors(v)) > 0 {
			return second, tracker.BetterSuccessors(v)
		}
	}
	return 0, nil
}

func TestWhoRelievesALeaderThatAvoidsLeading(t *testing.T) {
	for _, c := range []struct {
		nodes, want string
		second      int
	}{
		{"avoids well well", "n2 n3", 61},
		{"avoids avoids well", "n3", 61},
		{"avoids avoids avoids", "", 0},
		{"well avoids avoids", "", 0},
		{"avoids led well", "n3", 61},
		{"avoids led learner", "", 0},
		{"avoids drained dead", "", 0},
		{"avoids tight keyless", "", 0},
		{"avoids+tighter tight avoids+tight", "n2", 61},
		{"avoids+short short short", "n2 n3", 61},

		// Another handicap waits for nothing.
		{"avoids+tighter led avoids", "n2, n3", 1},
		{"tighter avoids tight", "n2", 1},
		{"keyless avoids well", "n3, n2", 1},
		{"avoids+700ms led led", "n2 n3", 5},
	} {
		if second, got := secondOfFirstHandover(c.nodes, func(int, *View) {}); second != c.second || got.String() != c.want {
			t.Errorf("nodes %q: n1 hands over to %q in second %d, want %q in second %d", c.nodes, got, second, c.want, c.second)
		}
	}
}

func TestASuccessorMustBeSteadyForAWholeMinute(t *testing.T) {
	inSecond30 := func(change func(v *View)) func(int, *View) {
		return func(second int, v *View) {
			if second == 30 {
				change(v)
			}
		}
	}
	for name, c := range map[string]struct {
		change func(second int, v *View)
		want   int
	}{
		"it misses a ping":        {inSecond30(func(v *View) { v.Members[1].Responds = false }), 91},
		"it is stuck":             {inSecond30(func(v *View) { v.Members[1].Stuck = "is stuck" }), 91},
		"the leader has a break":  {inSecond30(func(v *View) { v.Leader = "n3" }), 91},
		"it restarts quickly":     {func(second int, v *View) { v.Members[1].Run = uint64(min(second/30, 1)) }, 90},
		"its pongs are a bit old": {func(_ int, v *View) { v.Members[1].Index -= 500 }, 61},
		"it stays behind":         {func(_ int, v *View) { v.Members[1].Index -= 600 }, 0},
	} {
		if got, _ := secondOfFirstHandover("avoids well avoids", c.change); got != c.want {
			t.Errorf("%s: n1 hands over in second %d, want %d", name, got, c.want)
		}
	}
}

func TestALeaderThatMustGoPrefersVotersThatDoNotAvoidLeading(t *testing.T) {
	v := clusterViewAsLeader("n1", membersWithConditions("well tight avoids led dead"))
	if got, want := v.Successors(func(Member) bool { return true }).String(), "n4, n3, n2, n5"; got != want {
		t.Errorf("successors of a leader that must step down = %s, want %s", got, want)
	}
}
