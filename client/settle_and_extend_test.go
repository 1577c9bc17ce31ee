package client_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
)

// The calls of a holder and of others, with their responses.
func TestCalls(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, nw := newClusterAndNetwork()
		c := newClient(t, nw)
		ctx := t.Context()

		claim := mustReserve(t, c, "settled-1")
		s, err := c.Commit(ctx, client.CommitRequest{
			Key: "settled-1", Token: claim.Token, Response: jsontext.Value(`{"b":1.50,"a":"\u0041"}`), ExpectedVersion: 1,
		})
		if err != nil || s.Outcome != "committed" || s.Repeated || s.Index == 0 || string(s.Record.Response) != `{"b":1.50,"a":"\u0041"}` {
			t.Errorf("Commit = %+v, %v; want a first commit with an index, and the response byte for byte", s, err)
		}
		_, err = c.Fail(ctx, client.FailRequest{Key: "settled-1", Token: claim.Token, ErrorCode: "late"})
		assertErrorIs(t, err, client.ErrAlreadySettled)
		if p := mustAPIError(t, err); p.Record == nil || string(p.Record.Response) != `{"b":1.50,"a":"\u0041"}` {
			t.Errorf("Fail of a committed key returned %+v, want the recorded response in it", p)
		}

		claim = mustReserve(t, c, "failed-01")
		_, err = c.Fail(ctx, client.FailRequest{Key: "failed-01", Token: claim.Token, ErrorCode: "declined", ExpectedVersion: 9})
		assertErrorIs(t, err, client.ErrStaleVersion)
		s, err = c.Fail(ctx, client.FailRequest{Key: "failed-01", Token: claim.Token, ErrorCode: "declined"})
		if err != nil || s.Outcome != "failed" || s.Record.ErrorCode != "declined" {
			t.Errorf("Fail = %+v, %v; want failed with the code declined", s, err)
		}
		res, err := c.Reserve(ctx, client.ReserveRequest{Key: "failed-01"})
		if err != nil || res.Outcome != client.Replayed || res.Claim != nil || res.Record.ErrorCode != "declined" {
			t.Errorf("Reserve of a failed key = %+v, %v; want a replay of declined, and no claim", res, err)
		}

		claim = mustReserve(t, c, "released-1")
		s, err = c.Release(ctx, client.ReleaseRequest{Key: "released-1", Token: claim.Token, Reason: "nothing ran"})
		if err != nil || s.Outcome != "released" {
			t.Errorf("Release = %+v, %v; want released", s, err)
		}
		_, err = c.Reserve(ctx, client.ReserveRequest{Key: "released-1", AttemptID: claim.AttemptID})
		assertErrorIs(t, err, client.ErrAttemptSpent)

		s, err = c.Cancel(ctx, client.CancelRequest{Key: "cancelled-1", Reason: "too late"})
		if err != nil || s.Outcome != "cancelled" {
			t.Errorf("Cancel = %+v, %v; want cancelled", s, err)
		}
		_, err = c.Reserve(ctx, client.ReserveRequest{Key: "cancelled-1"})
		assertErrorIs(t, err, client.ErrCancelled)

		claim = mustReserve(t, c, "uncertain-1")
		_, err = c.Resolve(ctx, client.ResolveRequest{Key: "uncertain-1", Token: claim.Token, Verdict: "committed", Reason: "r", Actor: "a"})
		assertErrorIs(t, err, client.ErrInFlight)
		time.Sleep(31 * time.Second)
		rec, err := c.Get(ctx, client.GetRequest{Key: "uncertain-1"})
		if err != nil || rec.Status != "uncertain" {
			t.Errorf("Get after the lease ended = %+v, %v; want uncertain", rec, err)
		}
		s, err = c.Resolve(ctx, client.ResolveRequest{
			Key: "uncertain-1", Token: rec.Token, Verdict: "committed", Response: 1,
			Reason: "seen at the bank", Actor: "ops",
		})
		if err != nil || s.Outcome != "resolved" || s.Record.Status != "committed" {
			t.Errorf("Resolve = %+v, %v; want resolved as committed", s, err)
		}
		_, err = c.Get(ctx, client.GetRequest{Key: "never-seen-1"})
		assertErrorIs(t, err, client.ErrNotFound)
		other, err := c.In("not-made")
		if err != nil {
			t.Fatal(err)
		}
		_, err = other.Get(ctx, client.GetRequest{Key: "never-seen-1", Local: true, MinIndex: s.Index})
		assertErrorIs(t, err, client.ErrNamespaceNotFound)

		var keys []string
		req := client.ListRequest{Limit: 2, Local: true}
		for {
			page, err := c.List(ctx, req)
			if err != nil {
				t.Fatal(err)
			}
			for _, r := range page.Records {
				keys = append(keys, r.Key)
			}
			if req.Cursor = page.NextCursor; req.Cursor == "" {
				break
			}
		}
		if got := strings.Join(keys, " "); got != "cancelled-1 failed-01 released-1 settled-1 uncertain-1" {
			t.Errorf("List in pages of 2 returned %s, want all five keys in order", got)
		}
		page, err := c.List(ctx, client.ListRequest{Status: "failed", Prefix: "fail"})
		if err != nil || len(page.Records) != 1 {
			t.Errorf("List by status and prefix = %+v, %v; want one record", page, err)
		}
	})
}

// If a settlement is too large, it is repeated without its response. The outcome is
// recorded, and says that the response was omitted.
func TestTooLargeIsSettledWithoutItsResponse(t *testing.T) {
	t.Parallel()
	const answer = `{"outcome":"OUTCOME","record":{"key":"order-0001","status":"committed","responseOmitted":true}}`
	for name, test := range map[string]struct {
		size  int
		first int // calls that include the response
	}{
		"refused by a node": {300, 1},
		"not sent at all":   {2 << 20, 0},
	} {
		for _, op := range []string{"commit", "fail"} {
			t.Run(op+" "+name, func(t *testing.T) {
				t.Parallel()
				_, nw := newClusterAndNetwork()
				c := newClient(t, nw)
				claim := mustReserve(t, c, key)
				outcome := map[string]string{"commit": "committed", "fail": "failed"}[op]
				nw.faultFor = func(s sentRequest, _ int) netFault {
					switch {
					case len(s.body) > 300:
						return netFault{status: 413, body: "too large, says a proxy"}
					case s.bodyField(t, "responseOmitted") == "true" && s.bodyField(t, "response") == "<nil>":
						return netFault{status: 200, body: strings.ReplaceAll(answer, "OUTCOME", outcome)}
					}
					return netFault{}
				}

				response := strings.Repeat("x", test.size)
				var s *client.Settlement
				var err error
				if op == "commit" {
					s, err = c.Commit(t.Context(), client.CommitRequest{Key: key, Token: claim.Token, Response: response})
				} else {
					s, err = c.Fail(t.Context(), client.FailRequest{Key: key, Token: claim.Token, ErrorCode: "x", Response: response})
				}
				if err != nil || !s.Record.ResponseOmitted {
					t.Fatalf("settling with too large a response = %+v, %v; want the response omitted", s, err)
				}

				calls := nw.sentCalls(op)
				if len(calls) != test.first+1 {
					t.Errorf("the settlement was sent %d times, want %d", len(calls), test.first+1)
				}
				for _, s := range calls {
					if s.bodyField(t, "token") != claim.Token {
						t.Error("a try of the settlement has another fencing token than the claim")
					}
				}
			})
		}
	}

	// Without a response to omit, the error remains.
	_, nw := newClusterAndNetwork()
	nw.faultFor = func(sentRequest, int) netFault { return netFault{status: 413, body: "too large"} }
	_, err := newClient(t, nw).Commit(t.Context(), client.CommitRequest{Key: key, Token: "7"})
	assertErrorIs(t, err, client.ErrTooLarge)
	if n := len(nw.sentCalls("")); n != 1 {
		t.Errorf("a commit without a response was sent %d times after a 413, want once", n)
	}
}

// A batch returns the same results as single calls, even if its first response is lost.
func TestBatch(t *testing.T) {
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
func TestBatchAsksAgainForWhatIsOpen(t *testing.T) {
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
func TestBatchOfLargeReplays(t *testing.T) {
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
