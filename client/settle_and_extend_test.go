package client_test

import (
	"encoding/json/jsontext"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
)

// The calls of a holder and of others, with their responses.
func TestEachLowLevelCallReturnsItsOutcomeOrError(t *testing.T) {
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
func TestOversizedSettlementIsSentWithoutItsResponse(t *testing.T) {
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
