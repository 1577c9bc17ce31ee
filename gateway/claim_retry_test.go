package gateway

import (
	"context"
	"encoding/json/jsontext"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway/internal/payload"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/oncedtest"
)

// newPaymentClaim returns the claim of a request with one more header, ready for claimAndRunWithRetries.
func newPaymentClaim(t *testing.T, onced *client.Client, header, value string) *claim {
	t.Helper()
	g, err := New(Config{Client: onced, Rules: []Rule{{Path: "/pay", RedriveFor: time.Hour}}})
	if err != nil {
		t.Fatal(err)
	}
	r := httptest.NewRequest(http.MethodPost, "/pay", nil)
	r.Header.Set("Idempotency-Key", "order-0001")
	r.Header.Set(header, value)
	c, refused := g.newClaim(&payload.Request{HTTP: r}, &g.rules.Load().rules[0], "")
	if refused == nil {
		refused = c.setKeyAndCaller()
	}
	if refused != nil {
		t.Fatalf("building the claim of a valid request: %v", refused)
	}
	return c
}

// A handler that uses onced itself can end with an error that looks like a refusal of its own claim.
func TestRetry_ClaimIsNotRepeatedAfterTheHandlerRan(t *testing.T) {
	t.Parallel()
	onced, runs := oncedtest.New(t).Client(), 0
	_, err := newPaymentClaim(t, onced, "Authorization", "Bearer alice").claimAndRunWithRetries(t.Context(), onced,
		func(context.Context, client.Attempt) (jsontext.Value, error) {
			runs++
			return nil, client.NotStarted(client.ErrCallerChanged)
		})
	if runs != 1 || !errors.Is(err, client.ErrNotStarted) {
		t.Errorf("handler that returns ErrCallerChanged: %d runs and the error %v, want 1 run and ErrNotStarted",
			runs, err)
	}
}

// withoutDigestVersion makes a client write as an older release does.
type withoutDigestVersion struct{ http.RoundTripper }

func (w withoutDigestVersion) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Del(idem.DigestVersionHeader)
	return w.RoundTripper.RoundTrip(r)
}

// A signed request tries the hash of 0.1.0, without its signer, on an uncertain key. If the key is
// then released, the request must not be recorded with that hash: every signer has it.
func TestRetry_SecondClaimUsesTheSignersCredentialHash(t *testing.T) {
	t.Parallel()
	cluster, runs := oncedtest.New(t), 0
	onced, older := cluster.Client(), cluster.Client(client.WithTransport(withoutDigestVersion{cluster}))
	pay := func(context.Context, client.Attempt) (jsontext.Value, error) {
		if runs++; runs == 1 {
			return nil, errors.New("no response")
		}
		return jsontext.Value(`"paid"`), nil
	}
	signedBy := func(signer string) *claim {
		return newPaymentClaim(t, onced, "Signature-Input", `sig=();keyid="`+signer+`"`)
	}

	_, err := signedBy("alice").claimAndRunWithRetries(t.Context(), older, pay)
	first, ok := errors.AsType[*client.UncertainError](err)
	if !ok {
		t.Fatalf("first attempt without a response: error = %v, want an UncertainError", err)
	}

	bob := signedBy("bob")
	if _, err := bob.claimAndRunWithRetries(t.Context(), onced, pay); !isCredentialMismatchError(err) {
		t.Fatalf("redrive by another signer: error = %v, want a credential mismatch", err)
	}

	release := client.ResolveRequest{
		Key: first.Key, Token: first.Token, Sure: true, AllAttempts: true,
		Actor: "ops", Verdict: "not_applied", Reason: "not found",
	}
	if _, err := onced.Resolve(t.Context(), release); err != nil {
		t.Fatal(err)
	}
	if _, err := bob.claimAndRunWithRetries(t.Context(), onced, pay); err != nil {
		t.Fatal(err)
	}

	if out, err := signedBy("bob").claimAndRunWithRetries(t.Context(), onced, pay); err != nil || !out.Replayed {
		t.Errorf("retry by the same signer = %+v, %v; want a replay", out, err)
	}
	if out, err := signedBy("carol").claimAndRunWithRetries(t.Context(), onced, pay); !errors.Is(err, client.ErrOtherCredentials) {
		t.Errorf("retry by another signer = %s, %v; want ErrOtherCredentials", out.Value, err)
	}
	if runs != 2 {
		t.Errorf("the payment ran %d times, want 2", runs)
	}
}
