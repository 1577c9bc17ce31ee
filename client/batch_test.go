package client_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
)

// A batch returns the same results as single calls, even if its first response is lost.
func TestBatchReturnsEachResultAfterALostResponse(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		mc, nw := newClusterAndNetwork()
		c := newClient(t, nw)
		held := mustReserve(t, c, "held-0001")
		nw.faultFor = func(_ sentRequest, nth int) netFault { return netFault{responseLost: nth == 2} }

		start := time.Now()
		res, err := c.Batch(t.Context(),
			client.ReserveRequest{Key: "batch-001", Request: 1},
			&client.ReserveRequest{Key: "held-0001"},
			client.ExtendRequest{Key: "held-0001", Token: held.Token, Lease: time.Minute},
			client.CommitRequest{Key: "held-0001", Token: held.Token, Response: "done"},
			client.ReserveRequest{Key: "held-0001"},
			client.CancelRequest{Key: "batch-002", Reason: "late"},
			client.ReleaseRequest{Key: "batch-001", Token: "7"},
			client.FailRequest{Key: "batch-003", Token: "7", ErrorCode: "x"},
			client.ResolveRequest{Key: "batch-003", Token: "7", Verdict: "committed", Reason: "r", Actor: "a"},
		)
		if err != nil || len(res) != 9 {
			t.Fatalf("Batch returned %d results, %v; want 9", len(res), err)
		}

		r := res[0].Reservation
		if r == nil || r.Claim == nil || !r.Claim.Resumed || r.Claim.Lease.Deadline().Sub(start) != 30*time.Second {
			t.Errorf("result 0 of the repeated batch = %+v, want a resumed claim with a lease of 30s", res[0])
		}
		// When the batch was repeated, these were already settled: replayed, and
		// already settled.
		if res[1].Reservation == nil || res[1].Reservation.Outcome != client.Replayed {
			t.Errorf("result 1 of the repeated batch = %+v, want a replay", res[1])
		}
		assertErrorIs(t, res[2].Err, client.ErrAlreadySettled)
		if res[3].Settlement == nil || res[4].Reservation == nil || res[5].Settlement == nil {
			t.Errorf("results 3 to 5 of the repeated batch = %+v, want a settlement, a reservation and a settlement",
				res[3:6])
		}
		assertErrorIs(t, res[6].Err, client.ErrStaleToken)
		assertErrorIs(t, res[7].Err, client.ErrNotFound)
		assertErrorIs(t, res[8].Err, client.ErrNotFound)
		mc.assertStatus(t, "held-0001", "committed")
	})
}

// Only the operations that a node could not decide are repeated.
func TestBatchRetriesOnlyUndecidedOperations(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, nw := newClusterAndNetwork()
		c := newClient(t, nw)
		open := `{"status":503,"body":{"code":"idempotency_unavailable","status":503,"applied":"unknown","retryAfterMs":1000}}`
		done := `{"status":200,"body":{"outcome":"cancelled","record":{"key":"KEY","status":"cancelled"}}}`
		nw.faultFor = func(_ sentRequest, nth int) netFault {
			switch nth {
			case 1:
				return netFault{status: 200, body: `{"results":[` + strings.ReplaceAll(done, "KEY", "batch-001") + "," + open + "]}"}
			case 2:
				return netFault{status: 200, body: `{"results":[` + open + "]}"}
			}
			return netFault{}
		}

		start := time.Now()
		res, err := c.Batch(t.Context(), client.CancelRequest{Key: "batch-001"}, client.ReserveRequest{Key: "batch-002"})
		if err != nil || res[0].Settlement == nil || res[1].Reservation == nil {
			t.Fatalf("Batch with an operation that is undecided at first = %+v, %v; want both decided", res, err)
		}

		calls := nw.sentCalls("batch")
		if len(calls) != 3 || strings.Contains(calls[1].body, "batch-001") || calls[1].body != calls[2].body {
			t.Errorf("the client sent the batches %+v, want 3, the last two with only the undecided operation", calls)
		}
		if took := time.Since(start); took < 2*time.Second {
			t.Errorf("two retries took %s, want at least their Retry-After of 1s each", took)
		}

		nw.faultFor = func(sentRequest, int) netFault { return netFault{status: 200, body: `{"results":[` + open + "]}"} }
		res, err = c.Batch(t.Context(), client.ReserveRequest{Key: "batch-003"})
		if err != nil {
			t.Fatal(err)
		}
		assertErrorIs(t, res[0].Err, client.ErrUnavailable)
		if p := mustAPIError(t, res[0].Err); p.Applied != idem.AppliedUnknown || p.AttemptID == "" {
			t.Errorf("an operation that is never decided returned %+v, want applied unknown and an attempt id", p)
		}
	})
}

// Replays that did not fit into the response to a batch are requested again, until each
// has its response.
func TestBatchRefetchesReplaysThatDidNotFit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, nw := newClusterAndNetwork()
		c := newClient(t, nw)
		large := strings.Repeat("x", 60_000)
		claim := mustReserve(t, c, "order-0001")
		if _, err := c.Commit(t.Context(), client.CommitRequest{Key: "order-0001", Token: claim.Token, Response: large}); err != nil {
			t.Fatal(err)
		}
		ops := make([]client.BatchOperation, 300) // 18 MB
		for i := range ops {
			ops[i] = client.ReserveRequest{Key: "order-0001"}
		}
		results, err := c.Batch(t.Context(), ops...)
		if err != nil {
			t.Fatal(err)
		}
		for i, r := range results {
			if r.Err != nil || r.Reservation.Record.ResponseLeftOut || len(r.Reservation.Record.Response) != len(large)+2 {
				t.Fatalf("result %d of a large batch has no response: %v", i, r.Err)
			}
		}
	})
}

func TestBatchOfLargeResponsesRecordsEveryOutcome(t *testing.T) {
	t.Parallel()
	const proxyLimit = 600 << 10
	mc, nw := newClusterAndNetwork()
	c := newClient(t, nw)
	var ops []client.BatchOperation
	sizes := []int{10, 400 << 10, 400 << 10, 700 << 10, 2 << 20, 10}
	for i, size := range sizes {
		ops = append(ops, client.CommitRequest{
			Key: nthKey(i), Token: mustReserve(t, c, nthKey(i)).Token, Response: strings.Repeat("x", size),
		})
	}
	nw.faultFor = func(s sentRequest, _ int) netFault {
		if len(s.body) > 1<<20 {
			t.Errorf("the client sent a batch of %d bytes, want at most 1 MiB", len(s.body))
		}
		if len(s.body) > proxyLimit {
			return netFault{status: 413, body: "too large, says a proxy"}
		}
		return netFault{}
	}

	results, err := c.Batch(t.Context(), ops...)
	if err != nil {
		t.Fatal(err)
	}
	for i, res := range results {
		if res.Err != nil || res.Settlement.Record.ResponseOmitted != (sizes[i] > 10) {
			t.Errorf("the commit of %d bytes: %+v, want it recorded, and only a small response kept", sizes[i], res)
		}
		mc.assertStatus(t, nthKey(i), "committed")
	}
}
