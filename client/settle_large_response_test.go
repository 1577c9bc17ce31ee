package client_test

import (
	"bytes"
	"context"
	"encoding/json/jsontext"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
)

type transportFunc func(*http.Request) (*http.Response, error)

func (f transportFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func newClientWithTransport(t *testing.T, f transportFunc) *client.Client {
	c, err := client.New(client.WithEndpoints("http://n1"), client.WithoutDiscovery(), client.WithTransport(f))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

var largeText = `"` + strings.Repeat("x", 100_000) + `"`

// A transport may go on reading after the call has returned, when the caller has reused its buffer.
func TestALargeResponseIsNotReadAfterItsCommitHasReturned(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	var body io.Reader
	c := newClientWithTransport(t, func(r *http.Request) (*http.Response, error) {
		body = r.Body
		_, _ = io.CopyN(io.Discard, body, 1000)
		cancel()
		return nil, ctx.Err()
	})

	response := jsontext.Value(largeText)
	if _, err := c.Commit(ctx, client.CommitRequest{Key: key, Token: "1", Response: response}); err == nil {
		t.Fatal("a cancelled commit returned no error")
	}
	response[50_000] = 'y'
	if rest, err := io.ReadAll(body); err == nil || bytes.ContainsRune(rest, 'y') {
		t.Errorf("the transport read %d more bytes (%v), want an error", len(rest), err)
	}
}

func TestALargeResponseIsSentWholeInEachTryUnlessItIsInvalid(t *testing.T) {
	t.Parallel()
	mc := newMemoryCluster()
	node, commits := mc.nodeHandler("n1"), 0
	c := newClientWithTransport(t, func(r *http.Request) (*http.Response, error) {
		rec := httptest.NewRecorder()
		if strings.HasSuffix(r.URL.Path, "/commit") {
			if commits++; commits%2 == 1 {
				_, _ = io.CopyN(io.Discard, r.Body, 1000)
				return nil, errors.New("connection reset")
			}
		}
		node.ServeHTTP(rec, r)
		return rec.Result(), nil
	})
	if _, err := c.PutNamespace(t.Context(), idem.Policy{MaxResponseBytes: new(int64(256 << 10))}, 0); err != nil {
		t.Fatal(err)
	}

	for i, sent := range []string{largeText, `[ "\u00fc", ` + largeText + ` ]`, `[` + largeText + `,{"password":"p"}]`} {
		claim, buffer := mustReserve(t, c, nthKey(i)), jsontext.Value(sent)
		s, err := c.Commit(t.Context(), client.CommitRequest{Key: claim.Key, Token: claim.Token, Response: buffer})
		clear(buffer)
		want := strings.NewReplacer(" ", "", `"p"`, idem.Redacted).Replace(sent)
		if stored := mc.storedRecord(t, claim.Key).Response; err != nil || string(stored) != want || string(s.Record.Response) != want {
			t.Errorf("%.20s was stored as %.20s (%v), or its settlement has another response", sent, stored, err)
		}
	}

	claim := mustReserve(t, c, key)
	_, err := c.Commit(t.Context(), client.CommitRequest{Key: key, Token: claim.Token, Response: jsontext.Value(largeText + `,"ttl":"1ms"`)})
	assertErrorIs(t, err, client.ErrInvalid)
}
