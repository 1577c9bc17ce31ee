package client_test

import (
	"errors"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
)

// errors.Is finds every code, and errors.As its details. A refused call is repeated
// only if waiting helps.
func TestRefusalsMapToTypedErrorsAndAreNotRetried(t *testing.T) {
	t.Parallel()
	for code, want := range map[idem.Code]error{
		"idempotency_key_missing": client.ErrKeyMissing, "idempotency_key_invalid": client.ErrKeyInvalid,
		"idempotency_key_expired": client.ErrExpired, "idempotency_key_conflict": client.ErrConflict,
		"idempotency_in_flight": client.ErrInFlight, "idempotency_uncertain": client.ErrUncertain,
		"idempotency_cancelled": client.ErrCancelled, "idempotency_duplicate": client.ErrDuplicate,
		"idempotency_attempt_spent": client.ErrAttemptSpent, "idempotency_not_found": client.ErrNotFound,
		"idempotency_stale_token": client.ErrStaleToken, "idempotency_token_missing": client.ErrTokenMissing,
		"idempotency_already_settled": client.ErrAlreadySettled, "idempotency_stale_version": client.ErrStaleVersion,
		"quota_exceeded": client.ErrQuota, "invalid_request": client.ErrInvalid, "request_too_large": client.ErrTooLarge,
		"unauthorized": client.ErrUnauthorized, "forbidden": client.ErrForbidden,
		"namespace_not_found": client.ErrNamespaceNotFound, "namespace_retired": client.ErrNamespaceRetired,
	} {
		_, nw := newClusterAndNetwork()
		nw.faultFor = func(sentRequest, int) netFault {
			return netFault{status: 409, body: `{"code":"` + string(code) + `","status":409,"detail":"why","verdict":"failed",
				"retryAfterMs":1500,"record":{"status":"failed","version":3}}`}
		}

		_, err := newClient(t, nw).Reserve(t.Context(), client.ReserveRequest{Key: key})
		assertErrorIs(t, err, want)
		p := mustAPIError(t, err)
		if p.Code != code || p.Detail != "why" || p.Verdict != "failed" || p.RetryAfter != 1500*time.Millisecond || p.Record.Version != 3 {
			t.Errorf("the refusal %s arrives as %+v, want its code, detail, verdict, RetryAfter and record", code, p)
		}

		if n := len(nw.sentCalls("")); n != 1 {
			t.Errorf("a reserve that is refused with %s was sent %d times, want once", code, n)
		}
		for _, other := range []error{client.ErrUnavailable, client.ErrOverloaded, client.ErrInternal} {
			if errors.Is(err, other) {
				t.Errorf("the refusal %s also matches the unrelated error %v", code, other)
			}
		}
	}
}

// An invalid call is not sent.
func TestBadInputIsNotSent(t *testing.T) {
	t.Parallel()
	_, nw := newClusterAndNetwork()
	c := newClient(t, nw)
	ctx := t.Context()

	reserve := func(r client.ReserveRequest) error { _, err := c.Reserve(ctx, r); return err }
	for what, err := range map[string]error{
		"no key":     reserve(client.ReserveRequest{}),
		"short key":  reserve(client.ReserveRequest{Key: "short"}),
		"both":       reserve(client.ReserveRequest{Key: key, Request: 1, RequestHash: "x"}),
		"wait":       reserve(client.ReserveRequest{Key: key, Wait: -1}),
		"request":    reserve(client.ReserveRequest{Key: key, Request: make(chan int)}),
		"attempt id": reserve(client.ReserveRequest{Key: key, AttemptID: "short"}),
	} {
		if err == nil {
			t.Errorf("an invalid reserve (%s) was accepted", what)
			continue
		}
		mustAPIError(t, err)
	}

	_, err := c.Commit(ctx, client.CommitRequest{Key: key})
	assertErrorIs(t, err, client.ErrTokenMissing)
	_, err = c.Fail(ctx, client.FailRequest{Key: key, Token: "7"})
	assertErrorIs(t, err, client.ErrInvalid)
	_, err = c.Batch(ctx)
	assertErrorIs(t, err, client.ErrInvalid)
	if n := len(nw.sentCalls("")); n != 0 {
		t.Errorf("%d invalid calls were sent, want none", n)
	}

	for _, opt := range []client.Option{
		client.WithEndpoints("ftp://n1"), client.WithEndpoints("http://user:pw@n1"), client.WithEndpoints(""),
		client.WithNamespace("No"), client.WithBudget(0), client.WithToken("two words"), client.WithBackOff(2, 1), client.WithTransport(nil),
	} {
		if _, err := client.New(opt); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("New with an invalid option: error = %v, want ErrInvalid", err)
		}
	}
}
