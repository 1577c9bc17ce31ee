package chaos

import "testing"

// TestDamageReportFailsOnWrongOrMissingResults: a run fails because of one wrong answer, of a node that
// neither serves nor ends, or if no node refused, because then the damage had no
// effect.
func TestDamageReportFailsOnWrongOrMissingResults(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		r    DamageReport
		pass bool
	}{
		"good":                     {DamageReport{Times: 3, Refused: 1, Harmless: 2}, true},
		"a wrong answer":           {DamageReport{Times: 3, Refused: 1, Harmless: 1, Wrong: []string{"w"}}, false},
		"nothing was refused":      {DamageReport{Times: 3, Harmless: 3}, false},
		"a start is not counted":   {DamageReport{Times: 3, Refused: 1, Harmless: 1}, false},
		"a node is silent":         {DamageReport{Times: 3, Refused: 1, Harmless: 1, Silent: []string{"s"}}, false},
		"silent, with full counts": {DamageReport{Times: 3, Refused: 1, Harmless: 2, Silent: []string{"s"}}, false},
	} {
		if c.r.Pass() != c.pass {
			t.Errorf("%s: verdict = %s, want a pass: %v", name, c.r.Verdict(), c.pass)
		}
	}
}
