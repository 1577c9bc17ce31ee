package health

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

const olderKey, lostKey = 1, 2

// memberConditions maps each word that describes a node in a test to the facts that it sets.
var memberConditions = map[string]func(m *Member){
	"well":    func(*Member) {},
	"tight":   func(m *Member) { m.FreeSpace = LowOnSpace },
	"tighter": func(m *Member) { m.FreeSpace, m.AlmostNearlyFull = LowOnSpace, true },
	"short":   func(m *Member) { m.FreeSpace, m.AlmostNearlyFull = NearlyFull, true },
	"full":    func(m *Member) { m.FreeSpace, m.AlmostNearlyFull, m.Full = NearlyFull, true, true },
	"old":     func(m *Member) { m.Sync = 0 },
	"30ms":    func(m *Member) { m.Sync = 30 * time.Millisecond },
	"100ms":   func(m *Member) { m.Sync = 100 * time.Millisecond },
	"700ms":   func(m *Member) { m.Sync = 700 * time.Millisecond },
	"nofiles": func(m *Member) { m.OutOfDescriptors = true },
	"keyless": func(m *Member) { m.LacksCurrentKey = true },
	"rotated": func(m *Member) { m.MissingKeys = append(m.MissingKeys, olderKey) },
	"lost":    func(m *Member) { m.MissingKeys = append(m.MissingKeys, lostKey) },
	"stuck":   func(m *Member) { m.Stuck = "is stuck" },
	"dead":    func(m *Member) { m.Responds = false },
	"halted":  func(m *Member) { m.Halted = true },
	"drained": func(m *Member) { m.Leaving = true },
	"avoids":  func(m *Member) { m.AvoidsLeading = true },
	"led":     func(m *Member) { m.LedLately = true },
	"learner": func(m *Member) { m.Voter = false },
}

// membersWithConditions makes n1, n2 and so on from a word each. A plus joins the conditions of one node.
func membersWithConditions(words string) (all []Member) {
	for i, word := range strings.Fields(words) {
		m := Member{ID: fmt.Sprint("n", i+1), Voter: true, Responds: true, Sync: time.Millisecond}
		for condition := range strings.SplitSeq(word, "+") {
			memberConditions[condition](&m)
		}
		all = append(all, m)
	}
	return all
}

// clusterViewAsLeader returns the view of a node that leads.
func clusterViewAsLeader(self string, all []Member) View {
	v := View{Self: self, Leader: self, Members: slices.Clone(all)}
	for i := range v.Members {
		v.Members[i].AlmostNearlyFull = v.Members[i].AlmostNearlyFull && v.Members[i].ID == self
	}
	return v
}

// betterSuccessorsOf returns the successors of a leader whose facts have long been the same.
func betterSuccessorsOf(v View) SuccessorRanking {
	tracker := HandoverTracker{followers: steadyFollowers{}}
	for _, m := range v.Members {
		tracker.followers[m.ID] = steadyFollower{steady: SteadyFor}
	}
	tracker.slow = SlowFor
	if !tracker.Observe(v, true, time.Second) {
		return nil
	}
	return tracker.BetterSuccessors(v)
}

func (s SuccessorRanking) String() string {
	var groups []string
	for _, group := range s {
		var ids []string
		for _, x := range group {
			ids = append(ids, x.ID)
		}
		groups = append(groups, strings.Join(ids, " "))
	}
	return strings.Join(groups, ", ")
}

func TestOnlyHealthierNodesAreHandoverCandidates(t *testing.T) {
	for _, c := range []struct{ nodes, want, why string }{
		{"well well well", "", ""},
		{"700ms tighter tighter", "n2 n3", "a sync takes 700ms"},
		{"keyless short well", "n3", "current encryption key"},
		{"keyless short keyless", "", ""},
		{"tighter 100ms tight", "", ""},
		{"tighter keyless tight", "", ""},
		{"tight well well", "", ""},
		{"tighter tight well", "n3", "low on space"},
		{"rotated tight well", "n3, n2", "older encryption key"},
		{"rotated 100ms rotated", "", ""},
		{"lost lost lost", "", ""},
		{"lost+rotated lost lost+rotated", "n2", "older encryption key"},
		{"100ms well 30ms", "", ""},
		{"700ms well dead", "", ""},
		{"700ms well old", "", ""},
		{"700ms+short short short", "n2 n3", "a sync takes"},
		{"tighter old tight", "n2", "low on space"},
		{"nofiles 100ms keyless", "n2", "file descriptors"},
		{"keyless nofiles stuck", "", ""},
		{"keyless drained halted well+learner", "", ""},
		{"stuck well well", "", ""},
		{"short well short", "", ""},
		{"short well dead", "", ""},
		{"short keyless tight", "n3, n2", "nearly full"},
		{"short+keyless well short", "n2, n3", "current encryption key"},
		{"full short short", "n2 n3", "disk is full"},
		{"full well full", "", ""},
		{"full well well dead dead", "", ""},
	} {
		got := betterSuccessorsOf(clusterViewAsLeader("n1", membersWithConditions(c.nodes)))
		if got.String() != c.want || len(got) > 0 && !strings.Contains(got[0][0].Why, c.why) {
			t.Errorf("nodes %q: successors that are better than the leader n1 = %v, want %q because of %q",
				c.nodes, [][]Successor(got), c.want, c.why)
		}
	}
}

func TestForcedHandoverRanksUnhealthyNodesToo(t *testing.T) {
	v := clusterViewAsLeader("n1", membersWithConditions("well dead drained short keyless 700ms tight well learner"))
	const want = "n8, n7, n6, n5, n4, n3, n2"
	if got := v.Successors(func(Member) bool { return true }).String(); got != want {
		t.Errorf("successors of a leader that must step down = %s, want %s", got, want)
	}
}

func TestHandoverWaitsForBetterCandidatesToConfirm(t *testing.T) {
	s := betterSuccessorsOf(clusterViewAsLeader("n1", membersWithConditions("keyless tight well well")))
	for _, c := range []struct{ confirmed, awaited, want string }{
		{"n2", "n3 n4", ""}, {"n2", "n4", ""}, {"n2", "", "n2"}, {"n2 n4", "n3", "n4"}, {"", "", ""},
	} {
		set := func(ids string) map[string]bool {
			return map[string]bool{"n2": strings.Contains(ids, "n2"), "n3": strings.Contains(ids, "n3"), "n4": strings.Contains(ids, "n4")}
		}
		if got, ok := s.Best(set(c.confirmed), set(c.awaited)); got.ID != c.want || ok != (c.want != "") {
			t.Errorf("with %q confirmed and %q awaited: best successor = %q, %t; want %q",
				c.confirmed, c.awaited, got.ID, ok, c.want)
		}
	}
}

func TestASlowLeaderWaitsBeforeItHandsOver(t *testing.T) {
	var tracker HandoverTracker
	slow := clusterViewAsLeader("n1", membersWithConditions("700ms well well"))
	well := clusterViewAsLeader("n1", membersWithConditions("well well well"))
	for i, v := range slices.Concat(slices.Repeat([]View{slow}, 4), []View{well}, slices.Repeat([]View{slow}, 5)) {
		if goes := tracker.Observe(v, true, time.Second) && len(tracker.BetterSuccessors(v)) > 0; goes != (i == 9) {
			t.Errorf("second %d: the leader hands over = %t, want a handover only after five slow seconds in a row",
				i+1, goes)
		}
	}
}

func TestHandoverAttemptsBackOffUntilHealthChanges(t *testing.T) {
	var tracker HandoverTracker
	var tries []int
	for second := range 100 {
		if tracker.Observe(clusterViewAsLeader("n1", membersWithConditions("keyless well well")), true, time.Second) {
			tries = append(tries, second)
			tracker.RecordHandoverAttempt()
		}
	}
	if want := []int{0, 1, 3, 7, 15, 31, 63, 95}; !slices.Equal(tries, want) {
		t.Errorf("handovers were tried after %v s, want %v", tries, want)
	}
	if !tracker.Observe(clusterViewAsLeader("n1", membersWithConditions("keyless+full well well")), true, time.Second) {
		t.Error("a leader whose disk has just become full still backs off, want a handover at once")
	}
}

// allMemberHealthCombinations returns every combination of the facts that the ranking looks at.
func allMemberHealthCombinations() (all []Member) {
	words := []string{"well"}
	for _, choices := range []string{"tight tighter short full", "old 30ms 100ms 700ms", "nofiles stuck dead", "keyless", "rotated"} {
		for _, word := range slices.Clone(words) {
			for _, choice := range strings.Fields(choices) {
				words = append(words, word+"+"+choice)
			}
		}
	}
	return membersWithConditions(strings.Join(words, " "))
}

// hasHandoverCycle reports whether leadership can come back to a node of path, whichever successors confirm.
func hasHandoverCycle(next map[string][]Successor, path ...string) bool {
	return slices.ContainsFunc(next[path[len(path)-1]], func(x Successor) bool {
		return slices.Contains(path, x.ID) || hasHandoverCycle(next, append(path, x.ID)...)
	})
}

// assertNoHandoverCycle returns how many of the nodes would hand over. limitView may change what each sees.
func assertNoHandoverCycle(t *testing.T, nodes []Member, limitView func(View)) int {
	next := map[string][]Successor{}
	for i := range nodes {
		nodes[i].ID = string(rune('a' + i))
	}
	for _, m := range nodes {
		v := clusterViewAsLeader(m.ID, nodes)
		limitView(v)
		if s := betterSuccessorsOf(v); m.Responds && len(s) > 0 {
			next[m.ID] = slices.Concat(s...)
		}
	}
	for id := range next {
		if hasHandoverCycle(next, id) {
			t.Fatalf("handovers form a cycle, so leadership returns to a node that gave it up: %v\nnodes: %+v",
				next, nodes)
		}
	}
	return len(next)
}

func TestLeaderHandoversNeverFormACycle(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	facts, rnd, moves := allMemberHealthCombinations(), rand.New(rand.NewPCG(1, 2)), 0
	withSettingByChance := func(m Member) Member {
		m.AvoidsLeading = rnd.IntN(3) == 0
		return m
	}
	pick := func() Member { return withSettingByChance(facts[rnd.IntN(len(facts))]) }
	for i, a := range facts { // every pair, with a third node by chance
		for _, b := range facts[i:] {
			moves += assertNoHandoverCycle(t, []Member{withSettingByChance(a), withSettingByChance(b), pick()}, func(View) {})
		}
	}
	for range 20000 {
		moves += assertNoHandoverCycle(t, []Member{pick(), pick(), pick(), pick(), pick()}, func(View) {})
	}
	if moves < 10000 {
		t.Errorf("only %d leaders would hand over, want at least 10000 for the test to mean something", moves)
	}
}

// The slow node hears a fast majority, and the one that is low on space does not.
func TestLeaderHandoversFormNoCycleWithABrokenLink(t *testing.T) {
	moves := assertNoHandoverCycle(t, membersWithConditions("tighter 700ms drained"), func(v View) {
		v.Members[2].Responds = v.Self != "a"
	})
	if moves != 1 {
		t.Errorf("%d nodes would hand over, want only the slow one", moves)
	}
}
