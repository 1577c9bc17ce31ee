package fsm

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// machineWithByteQuota has a quota on the namespace default.
func machineWithByteQuota(t *testing.T, level uint32, maxBytes int64) *testMachine {
	tm := newTestMachine(t)
	tm.mustApply(&Command{Op: fsmpb.Op_OP_LEVEL, Level: level})
	tm.putNamespace("default", &fsmpb.PolicyPatch{MaxBytes: &maxBytes})
	return tm
}

// reserveManyAndListGranted reserves keys in one entry, and returns the records of those that are granted.
func (tm *testMachine) reserveManyAndListGranted(prefix, attempt string, n int) (granted []*Record) {
	tm.tb.Helper()
	var cmds []*Command
	for i := range n {
		cmds = append(cmds, reserveCmd(fmt.Sprintf("%s-%08d", prefix, i), attempt))
	}
	for _, res := range tm.applyEntry(cmds...) {
		switch res.Code {
		case "":
			granted = append(granted, res.Record)
		case idem.CodeOverloaded:
		default:
			tm.tb.Fatalf("reserve: refused with %s (%s), want it granted or overloaded", res.Code, res.Detail)
		}
	}
	return granted
}

func TestByteQuotaLimitsTheNumberOfRunningClaims(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		level    uint32
		maxBytes int64
		want     int
	}{
		{5, 5_000_000, 1000},
		{5, 50_000_000, 1513}, // 100 MB at 64 KiB and the record
		{5, 0, 2000},
		{4, 5_000_000, 2000},
	} {
		tm := machineWithByteQuota(t, c.level, c.maxBytes)
		if got := len(tm.reserveManyAndListGranted("order", "a", 2000)); got != c.want {
			t.Errorf("level %d, maxBytes %d: %d claims were granted, want %d", c.level, c.maxBytes, got, c.want)
		}
		assertIndexesAndCountsConsistent(t, tm.m)
	}
}

func TestFewerClaimsAreAlwaysAdmittedWithALimitAbove256KiB(t *testing.T) {
	t.Parallel()
	for limit, want := range map[int64]int{256 << 10: 1000, 512 << 10: 500, 1 << 20: 250} {
		tm := machineWithByteQuota(t, Level, 5_000_000)
		tm.putNamespace("default", &fsmpb.PolicyPatch{MaxResponseBytes: &limit})
		if got := len(tm.reserveManyAndListGranted("order", "a", 1100)); got != want {
			t.Errorf("maxResponseBytes %d: %d claims were granted, want %d", limit, got, want)
		}
	}
}

func TestClaimLimitIgnoresUncertainAndSettledKeys(t *testing.T) {
	t.Parallel()
	tm := machineWithByteQuota(t, 5, 5_000_000)
	released := tm.mustApply(reserveCmd("released-0001", "a")).Record
	tm.mustApply(&Command{Op: fsmpb.Op_OP_RELEASE, Namespace: "default", Key: released.Key, Token: released.Token})
	first := tm.reserveManyAndListGranted("first", "a", 1000)
	tm.mustRefuse(idem.CodeOverloaded, reserveCmd(key1, "a"))
	tm.mustRefuse(idem.CodeOverloaded, reserveCmd(released.Key, "b"))
	if !tm.mustApply(reserveCmd(first[0].Key, "a")).Resumed {
		t.Error("a holder did not get its claim again")
	}
	tm.mustApply(commitCmd(first[0].Key, first[0].Token, digestA))
	tm.mustApply(reserveCmd(key1, "a"))

	tm.advanceClock(time.Minute)
	if n := len(tm.reserveManyAndListGranted("second", "a", 1500)); n != 1000 {
		t.Errorf("beside 1000 uncertain claims, %d were granted; want 1000, since only running claims count", n)
	}
	for _, r := range first[1:200] { // together they are beyond twice the quota
		late := commitCmd(r.Key, r.Token, digestA)
		late.Response, late.HasResponse = bytes.Repeat([]byte{'7'}, 60_000), true
		if got := tm.mustApply(late).Record; got.ResponseSize != 60_000 {
			t.Fatalf("the response of a late commit was dropped: %+v", got)
		}
	}
}
