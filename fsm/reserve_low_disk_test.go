package fsm

import (
	"testing"
	"time"
)

func TestOnlyNewClaimsAndImportsNeedFreeSpace(t *testing.T) {
	t.Parallel()
	tm, _, again := machineWithLargeResponses(t, 1)
	token := tm.mustApply(reserveCmd("pending-1", "a")).Record.Token
	tm.mustApply(releaseCmd("released-1", tm.mustApply(reserveCmd("released-1", "a")).Record.Token))
	traded := tm.mustApply(reserveByFingerprintCmd("trade:one", "a")).Record
	tm.mustApply(commitCmd(traded.Key, traded.Token, "sha256-1"))
	renamed := reserveCmd("new-name-1", "a")
	renamed.FormerKeys = []string{largeResponseKey(0)}
	for c, want := range map[*Command]bool{
		reserveCmd("unknown-1", "a"): true, reserveCmd("released-1", "b"): true,
		reserveByFingerprintCmd("trade:two", "a"): true, importCmd(): true,
		again[0]: false, renamed: false, reserveByFingerprintCmd("trade:one", "b"): false, reserveCmd("pending-1", "a"): false,
		commitCmd("pending-1", token, "sha256-1"): false, redactCmd(largeResponseKey(0)): false, sweepCmd(1): false,
	} {
		if got := tm.m.NeedsRoom(c, tm.now); got != want {
			t.Errorf("NeedsRoom(%v) = %v, want %v", c, got, want)
		}
	}
	if !tm.m.NeedsRoom(reserveByFingerprintCmd("trade:one", "b"), tm.now.Add(time.Hour)) {
		t.Error("NeedsRoom = false for the same trade after its window, want true")
	}
}
