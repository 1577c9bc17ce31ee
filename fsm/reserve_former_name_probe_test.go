package fsm

import (
	"testing"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
)

func TestARedriveUnderAnotherNameKeepsOnlyAProbeThatBothAttemptsHave(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		level       uint32
		probe, want string
	}{
		{Level, "/orders/ABC", ""},
		{Level, "/orders/abc", "/orders/abc"},
		{dropConflictingProbeLevel - 1, "/orders/ABC", "/orders/ABC"},
	} {
		tm := newTestMachine(t)
		tm.mustApply(&Command{Op: fsmpb.Op_OP_LEVEL, Level: c.level})
		first, second := reserveCmd(key1, "a"), reserveCmd("other-spelling", "b")
		first.Probe, first.RedriveForUs = "/orders/abc", Micros(time.Hour)
		second.Probe, second.RedriveForUs, second.FormerKeys = c.probe, Micros(time.Hour), []string{key1}
		tm.mustApply(first)
		if got := tm.advanceClock(5 * time.Minute).mustApply(second).Record; got.Key != key1 || got.Probe != c.want {
			t.Errorf("level %d, redrive with the probe %s: key %s with the probe %q, want %s with %q", c.level, c.probe, got.Key, got.Probe, key1, c.want)
		}
	}
}
