package client_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
)

// The lease counts from when the call was sent, by the client's own clock. The absolute
// times in the response come from a clock that is wrong by years (lease in
// docs/reference/semantics.md, section 1).
func TestLeaseCountsFromSending(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, nw := newClusterAndNetwork()
		nw.faultFor = func(sentRequest, int) netFault { return netFault{responseDelay: 4 * time.Second} }
		c := newClient(t, nw)

		start := time.Now()
		claim := mustReserve(t, c, key)
		if got := claim.Lease.Deadline().Sub(start); got != 30*time.Second {
			t.Errorf("the lease ends %s after the call was sent, want 30s", got)
		}
		if got := claim.Lease.Remaining(); got != 26*time.Second {
			t.Errorf("%s of the lease are left after a response that took 4s, want 26s", got)
		}
		if claim.Lease.Length() != 30*time.Second {
			t.Errorf("the lease's length is %s, want 30s", claim.Lease.Length())
		}

		time.Sleep(20*time.Second - time.Millisecond)
		if !claim.Lease.MayStart() {
			t.Error("MayStart is false just before 80 percent of the lease, want true")
		}
		time.Sleep(time.Millisecond)
		if claim.Lease.MayStart() {
			t.Error("MayStart is true at 80 percent of the lease, want false")
		}

		sent := time.Now()
		ext, err := c.Extend(t.Context(), client.ExtendRequest{Key: key, Token: claim.Token, Lease: time.Minute})
		if err != nil {
			t.Fatal(err)
		}
		if got := ext.Lease.Deadline().Sub(sent); got != time.Minute {
			t.Errorf("the renewed lease ends %s after the call was sent, want 1m", got)
		}
	})
}

// If the first response to a claim was lost, the lease counts from the try that got
// a response, because the node renewed the lease after that try was sent.
func TestLeaseCountsFromTheRetryAfterALostResponse(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		mc, nw := newClusterAndNetwork()
		nw.faultFor = func(_ sentRequest, nth int) netFault {
			return netFault{responseDelay: 2 * time.Second, responseLost: nth == 1}
		}
		start := time.Now()
		claim := mustReserve(t, newClient(t, nw), key)
		if got := claim.Lease.Deadline().Sub(start); got != 32*time.Second {
			t.Errorf("the lease ends %s after the first try, want 32s, counted from the second try", got)
		}
		if end := mc.storedRecord(t, key).LeaseExpiresAt; mc.currentMoment().Time.Std().Add(claim.Lease.Remaining()).After(end.Std()) {
			t.Error("the client holds the lease for longer than the cluster")
		}
	})
}
