package client_test

import (
	"context"
	"encoding/json"
	"errors"
	"testing"

	"github.com/onced/onced/client"
	"github.com/onced/onced/oncedtest"
)

type (
	amount         struct{ A json.Number }
	optionalAmount struct {
		A json.Number `json:",omitempty"`
		B int
	}
)

func doPayment(t *testing.T, c *client.Client, call client.Call) (client.Outcome[string], error) {
	call.Key = key
	return client.Do(t.Context(), c, call, func(context.Context, client.Attempt) (string, error) { return "receipt", nil })
}

// Each release has computed its digests with its own Go toolchain.
func TestRequestWithANumberMatchesTheRecordsOfEveryRelease(t *testing.T) {
	t.Parallel()
	type object = map[string]any
	for _, test := range []struct {
		request, other any
		digests        []string
	}{
		{
			amount{"19.99"}, amount{"20.99"}, []string{
				"sha256-2c9e7cefd0466c92abd6c8816996326b78bf2f8546719b4bb2810b1eb08eb32a", // 0.8.0
				"sha256-d2f4533aaad35db05a57f4c4cce93f2cea312cec7263d2ecec44bc996fa0cdc7", // 0.9.0
			},
		},
		{
			amount{"1.000000000000000001"}, amount{"1.000000000000000002"}, []string{
				"sha256-ae60c1402f088c069728cc8d97f8cba0d50c5a160f876ffd6ca1f8a8f28cd032", // 0.8.0
			},
		},
		{
			amount{"0.012345678901234567"}, amount{"0.012345678901234577"}, []string{
				"sha256-40c62258f6b6467c7a59c2feb63209d31914d914215706d6eb93ba9295cce367", // 0.8.0
				"sha256-41802e54e644a56bad35c5b36387aa473c58002ac11f506ccb49b8e56d1ce64c", // 0.9.0
			},
		},
		{
			amount{}, amount{"1"}, []string{
				"sha256-e5a6f3337278fed69f9f5bd9ebcd3f75abaa5a1d7d30403397c4b222c6312a83", // 0.8.0
				"sha256-435f25c6741bcf26538da54d7aecffc02f9518e60156d809b5e7c981fd4228b7", // 0.9.0
			},
		},
		{
			optionalAmount{}, optionalAmount{A: "1"}, []string{
				"sha256-ede4112f7240853737a44cb88594a4501d38515e1241c8ed006b85e976914e04", // 0.8.0
				"sha256-88f10f59a62f68b232db0d0443cc129250b6ec1a3fc72d037ce710129c16e1ac", // 0.9.0
			},
		},
		{
			object{"a": json.Number("19.99")}, object{"a": json.Number("1999")}, []string{
				"sha256-32630276a8a3802164000dbeeae2f0ab89f7995f77904f9b8ad36ca7603079cf", // 0.8.0
				"sha256-53b3631cbc5ceb39c24088af3c3d6231643c8088fbca3beedfbf5b1a9d5e3925", // 0.9.0
			},
		},
	} {
		for _, digest := range test.digests {
			cluster := oncedtest.New(t)
			c := cluster.Client()
			_, err := doPayment(t, newClientWithoutDigestVersion(cluster), client.Call{RequestHash: digest})
			assertNoError(t, err)

			for want, request := range map[error]any{nil: test.request, client.ErrConflict: test.other} {
				out, doErr := doPayment(t, c, client.Call{Request: request, AddedFields: []string{}})
				reserve := client.ReserveRequest{Key: key, Request: request}
				_, reserveErr := c.Reserve(t.Context(), reserve)
				batch, err := c.Batch(t.Context(), reserve)
				if err != nil {
					t.Fatal(err)
				}
				if out.Replayed != (want == nil) || !errors.Is(doErr, want) || !errors.Is(reserveErr, want) || !errors.Is(batch[0].Err, want) {
					t.Errorf("%v after %s: Do %v, Reserve %v, Batch %v; want %v", request, digest, doErr, reserveErr, batch[0].Err, want)
				}
			}
		}
	}
}

func TestRequestWithANumberIsComparedByEveryDigit(t *testing.T) {
	t.Parallel()
	type grown struct{ A, Fee json.Number }
	for _, test := range []struct {
		first, retry any
		want         error
	}{
		{amount{"19.99"}, json.RawMessage(`{"A":19.99}`), nil}, // as from another language
		{amount{"19.90"}, amount{"19.9"}, nil},
		{amount{"19.99"}, grown{A: "19.99"}, nil},
		{json.RawMessage(`{"A":"19.99"}`), grown{A: "19.99"}, nil},
		{amount{"1.000000000000000001"}, amount{"1.000000000000000001"}, nil},
		{amount{"1"}, amount{"1.000000000000000001"}, client.ErrConflict},
		{amount{"0.05"}, amount{"0.050000000000000001"}, client.ErrConflict},
		{amount{"0.050000000000000001"}, amount{"0.05"}, client.ErrConflict},
		{amount{"0.012345678901234567"}, amount{"0.012345678901234568"}, client.ErrConflict},
		{amount{"0.012345678901234568"}, amount{"0.012345678901234567"}, client.ErrConflict},
		{amount{}, amount{"0"}, client.ErrConflict},
		{amount{"0"}, amount{}, client.ErrConflict},
	} {
		c := oncedtest.New(t).Client()
		_, err := doPayment(t, c, client.Call{Request: test.first})
		assertNoError(t, err)
		out, err := doPayment(t, c, client.Call{Request: test.retry, AddedFields: []string{"Fee"}})
		if !errors.Is(err, test.want) || out.Replayed != (test.want == nil) {
			t.Errorf("%s after %s: %+v, %v; want %v", test.retry, test.first, out, err, test.want)
		}
	}
}
