//go:build long

package chaos

import (
	"testing"
)

// TestNodeOnDamagedDataRefusesOrRespondsAsBefore makes a few of the damaged starts of which scripts/chaos.sh ci
// makes a thousand.
func TestNodeOnDamagedDataRefusesOrRespondsAsBefore(t *testing.T) {
	t.Parallel()
	binary := buildOncedAndChaosTool(t)
	r, err := RunOnDamagedData(t.Context(), DamageConfig{Binary: binary, Times: 24, Seed: 3, Dir: t.TempDir(), Progress: t.Logf})
	if err != nil {
		t.Fatal(err)
	}
	if !r.Pass() || r.Harmless == 0 {
		t.Errorf("starts on damaged data: %s, wrong %q, silent %q; want PASS with at least one harmless damage",
			r.Verdict(), r.Wrong, r.Silent)
	}
}
