package main

import (
	"testing"
	"time"
)

func TestOnlyDoubtsAndOldPermanentClaimsNeedAnOperator(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		kind  claimKind
		value string
		want  bool
	}{
		{permanentClaim, newOwner(now.Add(-3 * lease)), true},
		{permanentClaim, newOwner(now.Add(-lease)), false},
		{permanentClaim, inDoubt, true},
		{permanentClaim, `{"Receipt":"order 1 line 1;"}`, false},
		{expiringLock, newOwner(now.Add(-3 * lease)), false},
		{expiringLock, inDoubt, true},
	} {
		if got := c.kind.needsOperator(c.value, now); got != c.want {
			t.Errorf("a %s with the value %q: got %t, want %t", c.kind, c.value, got, c.want)
		}
	}
}
