package peers

import (
	"strings"
	"testing"
)

func TestOrderOfSystemsRotatesEachRound(t *testing.T) {
	s := planStep{"", 1, []systemWork{{"a", guard}, {"b", guard}, {"c", guard}}}
	for round, want := range []string{"a c", "c a", "a c"} {
		var got []string
		for _, x := range s.turnsOf([]string{"c", "a"}, round) {
			got = append(got, x.system)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("order of the systems in round %d = %v, want [%s]", round, got, want)
		}
	}
	if s.turnsOf([]string{"d"}, 1) != nil {
		t.Error("a system that is not in the step got a turn, want none")
	}
}
