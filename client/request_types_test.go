package client_test

import (
	"encoding/json"
	"errors"
	"net/http"
	"testing"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/oncedtest"
)

type (
	command        interface{ apply() }
	captureCommand struct{ Cents int }
	refundCommand  struct{ Cents int }
	voidCommand    struct {
		Cents  int
		Reason string
	}
	genericCommand[T any] struct{ Cents int }
	envelope[T any]       struct {
		Body T `json:"body"`
	}
)

func (captureCommand) apply()    {}
func (refundCommand) apply()     {}
func (voidCommand) apply()       {}
func (genericCommand[T]) apply() {}

// withoutDigestVersion makes a client write records as 0.9.0 does.
type withoutDigestVersion struct{ *oncedtest.Cluster }

func (c withoutDigestVersion) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Del(idem.DigestVersionHeader)
	return c.Cluster.RoundTrip(r)
}

func newClientWithoutDigestVersion(cluster *oncedtest.Cluster) *client.Client {
	return cluster.Client(client.WithTransport(withoutDigestVersion{cluster}))
}

// assertEveryClaimGets retries a committed key with Do, Reserve and Batch.
func assertEveryClaimGets(t *testing.T, c *client.Client, request any, want error) {
	t.Helper()
	out, doErr := doPayment(t, c, client.Call{Request: request})
	reserve := client.ReserveRequest{Key: key, Request: request}
	_, reserveErr := c.Reserve(t.Context(), reserve)
	batch, err := c.Batch(t.Context(), reserve)
	if err != nil {
		t.Fatal(err)
	}
	if out.Replayed != (want == nil) || !errors.Is(doErr, want) || !errors.Is(reserveErr, want) || !errors.Is(batch[0].Err, want) {
		t.Errorf("retry with %#v: Do %v, Reserve %v, Batch %v; want %v", request, doErr, reserveErr, batch[0].Err, want)
	}
}

// placesOfSeveralTypes each put a command where its type counts.
var placesOfSeveralTypes = []func(command) any{
	func(c command) any { return &c },
	func(c command) any { return envelope[command]{c} },
	func(c command) any { return &envelope[any]{c} },
	func(c command) any { return []command{nil, c} },
	func(c command) any { return map[int]command{1: captureCommand{}, 2: c} },
	func(c command) any { return map[string]any{"a": []any{envelope[command]{c}}} },
	func(c command) any { return struct{ envelope[command] }{envelope[command]{c}} },
}

func TestRequest_TypeCountsWhereAPlaceCanHoldSeveral(t *testing.T) {
	t.Parallel()
	for _, place := range placesOfSeveralTypes {
		c := oncedtest.New(t).Client()
		_, err := doPayment(t, c, client.Call{Request: place(captureCommand{10})})
		assertNoError(t, err)

		assertEveryClaimGets(t, c, place(captureCommand{10}), nil)
		assertEveryClaimGets(t, c, place(&captureCommand{10}), nil)
		assertEveryClaimGets(t, c, place(refundCommand{10}), client.ErrConflict)
		assertEveryClaimGets(t, c, place(voidCommand{Cents: 10}), client.ErrConflict)
	}
}

func TestRequest_MatchesADigestWithoutTypesOnlyInAnOldRecord(t *testing.T) {
	t.Parallel()
	for _, place := range placesOfSeveralTypes {
		plain, _ := json.Marshal(place(captureCommand{10}))
		for _, want := range []error{nil, client.ErrConflict} {
			cluster := oncedtest.New(t)
			c, writer := cluster.Client(), cluster.Client()
			if want == nil {
				writer = newClientWithoutDigestVersion(cluster)
			}
			_, err := doPayment(t, writer, client.Call{Request: json.RawMessage(plain)})
			assertNoError(t, err)

			assertEveryClaimGets(t, c, place(captureCommand{10}), want)
			assertEveryClaimGets(t, c, place(captureCommand{11}), client.ErrConflict)
			if _, err := doPayment(t, c, client.Call{Request: place(voidCommand{Cents: 10}), AddedFields: []string{"Reason"}}); !errors.Is(err, want) {
				t.Errorf("retry of %s with an added field: error %v, want %v", plain, err, want)
			}
		}
	}
}

func TestRequest_WithTypesMayGainAField(t *testing.T) {
	t.Parallel()
	c := oncedtest.New(t).Client()
	_, err := doPayment(t, c, client.Call{Request: envelope[command]{captureCommand{10}}})
	assertNoError(t, err)
	grown := struct {
		Then    command
		Renamed command `json:"body"`
	}{Renamed: captureCommand{10}}
	if out, err := doPayment(t, c, client.Call{Request: grown, AddedFields: []string{"Then"}}); err != nil || !out.Replayed {
		t.Errorf("retry with an added field: %+v, %v; want a replay", out, err)
	}
}

func TestRequest_KeepsTheDigestOfItsJSONWhereNoTypeCounts(t *testing.T) {
	t.Parallel()
	for _, request := range []any{
		refundCommand{10},
		envelope[*refundCommand]{&refundCommand{10}},
		map[string]any{"a": refundCommand{10}, "b": []any{captureCommand{10}}},
		envelope[any]{map[string]any{"Cents": 10}},
		envelope[any]{json.Number("10")},
		envelope[command]{},
		struct {
			Body command `onced:"nowarn"`
		}{refundCommand{10}},
	} {
		plain, _ := json.Marshal(request)
		want, _ := idem.Digest(plain)
		if out, err := doPayment(t, oncedtest.New(t).Client(), client.Call{Request: request}); err != nil || out.Record.RequestHash != want {
			t.Errorf("%#v: record %+v, error %v; want the digest of %s", request, out.Record, err, plain)
		}
	}
}

// Records have this digest, so it must never change.
func TestRequest_DigestWithTypesIsStable(t *testing.T) {
	t.Parallel()
	request := envelope[map[string][]command]{map[string][]command{"a": {&refundCommand{10}, genericCommand[idem.Record]{5}}}}
	out, err := doPayment(t, oncedtest.New(t).Client(), client.Call{Request: request})
	if want := "sha256-66fa16b7085d01eb11a03e2a20b8ca5a05e9699b3cf1896b439620dbada1db01"; err != nil || out.Record.RequestHash != want {
		t.Errorf("record %+v, error %v; want the digest %s", out.Record, err, want)
	}
}
