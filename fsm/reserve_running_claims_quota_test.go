package fsm

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// quotaRig has a quota on the namespace default.
func quotaRig(t *testing.T, level uint32, maxBytes int64) *rig {
	g := newRig(t)
	g.must(&Command{Op: fsmpb.Op_OP_LEVEL, Level: level})
	g.namespace("default", &fsmpb.PolicyPatch{MaxBytes: &maxBytes})
	return g
}

// claimMany reserves keys in one entry, and returns the records of those that are granted.
func (g *rig) claimMany(prefix, attempt string, n int) (granted []*Record) {
	g.tb.Helper()
	var cmds []*Command
	for i := range n {
		cmds = append(cmds, reserve(fmt.Sprintf("%s-%08d", prefix, i), attempt))
	}
	for _, res := range g.entry(cmds...) {
		switch res.Code {
		case "":
			granted = append(granted, res.Record)
		case idem.CodeOverloaded:
		default:
			g.tb.Fatalf("reserve: refused with %s (%s), want it granted or overloaded", res.Code, res.Detail)
		}
	}
	return granted
}

func TestRunningClaimsCountAgainstTheQuota(t *testing.T) {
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
		g := quotaRig(t, c.level, c.maxBytes)
		if got := len(g.claimMany("order", "a", 2000)); got != c.want {
			t.Errorf("level %d, maxBytes %d: %d claims were granted, want %d", c.level, c.maxBytes, got, c.want)
		}
		audit(t, g.m)
	}
}

func TestOnlyRunningClaimsAreLimited(t *testing.T) {
	t.Parallel()
	g := quotaRig(t, 5, 5_000_000)
	released := g.must(reserve("released-0001", "a")).Record
	g.must(&Command{Op: fsmpb.Op_OP_RELEASE, Namespace: "default", Key: released.Key, Token: released.Token})
	first := g.claimMany("first", "a", 1000)
	g.refused(idem.CodeOverloaded, reserve(key1, "a"))
	g.refused(idem.CodeOverloaded, reserve(released.Key, "b"))
	if !g.must(reserve(first[0].Key, "a")).Resumed {
		t.Error("a holder did not get its claim again")
	}
	g.must(commit(first[0].Key, first[0].Token, aHash))
	g.must(reserve(key1, "a"))

	g.pass(time.Minute)
	if n := len(g.claimMany("second", "a", 1500)); n != 1000 {
		t.Errorf("beside 1000 uncertain claims, %d were granted; want 1000, since only running claims count", n)
	}
	for _, r := range first[1:200] { // together they are beyond twice the quota
		late := commit(r.Key, r.Token, aHash)
		late.Response, late.HasResponse = bytes.Repeat([]byte{'7'}, 60_000), true
		if got := g.must(late).Record; got.ResponseSize != 60_000 {
			t.Fatalf("the response of a late commit was dropped: %+v", got)
		}
	}
}
