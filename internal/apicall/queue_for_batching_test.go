package apicall

import (
	"errors"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

type alwaysFailingTransport struct{}

func (alwaysFailingTransport) RoundTrip(*http.Request) (*http.Response, error) {
	return nil, errors.ErrUnsupported
}

// Two nodes were silent, so the try at the third is short. That node decides nothing, but can replay.
func TestQueuedTryIsSentBeforeItsShortTimeoutEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := New([]string{"http://127.0.0.1:1"}, Config{Transport: alwaysFailingTransport{}, Token: &Token{}, Batch: true})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		const first = 1600 * time.Millisecond
		for limit, want := range map[time.Duration]time.Duration{first: first / 4, first / 2: first / 4, first / 4: first / 8, first / 8: first / 16} {
			e, began := &endpoint{base: "http://127.0.0.1:1"}, time.Now()
			s.batchQueueFor(e, batchQueueKey{path: "/v1/namespaces/default/"}).addInFlight(&inFlightRequest{began: began, claims: 1})
			r := &Request{
				Method: http.MethodPost, Path: "/v1/namespaces/default/reserve", Op: "reserve",
				Body: []byte(`{"key":"order-0001"}`), Claims: true, firstLimit: first,
			}
			_, err := s.sendOrEnqueue(t.Context(), e, r, began.Add(2*limit), limit)
			if waited := time.Since(began); !errors.Is(err, errors.ErrUnsupported) || waited != want {
				t.Errorf("a try of %v ended after %v with %v, want it sent after %v", limit, waited, err, want)
			}
		}
	})
}

func TestHowLongRequestsInFlightHoldBackAClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		now := time.Now()
		claim, outcome := &inFlightRequest{began: now, claims: 1}, &inFlightRequest{began: now}
		batch := &inFlightRequest{began: now, claims: 2, cancel: func(error) {}}
		for _, tt := range []struct {
			name     string
			spare    int
			crowded  bool
			inFlight []*inFlightRequest
			want     time.Duration
		}{
			{"a claim at a quick cluster", 0, false, []*inFlightRequest{claim}, maxLinger},
			{"an outcome at a quick cluster", 0, false, []*inFlightRequest{outcome}, linger},
			{"an outcome at a slow cluster", 1, false, []*inFlightRequest{outcome}, 0},
			{"which is crowded", 1, true, []*inFlightRequest{outcome}, linger},
			{"one request is left", 1, false, []*inFlightRequest{claim}, linger},
			{"none is left", 1, false, []*inFlightRequest{claim, claim}, maxLinger},
			{"three single tries", 7, false, []*inFlightRequest{claim, outcome, claim}, 0},
			{"four single tries", 7, false, []*inFlightRequest{claim, outcome, claim, outcome}, linger},
			{"a batch", 7, false, []*inFlightRequest{batch, claim}, linger},
			{"seven batches", 7, false, slices.Repeat([]*inFlightRequest{batch}, 7), linger},
		} {
			q := &batchQueue{e: &endpoint{}, inFlight: tt.inFlight}
			q.e.queues.concurrency.spare = tt.spare
			if tt.crowded {
				q.e.liveness.crowded = now
			}
			if at, _ := q.heldByInFlightUntil(true); max(0, at.Sub(now)) != tt.want {
				t.Errorf("%s: the claim is held for %v, want %v", tt.name, max(0, at.Sub(now)), tt.want)
			}
		}
	})
}

// The queues of another endpoint can shrink the window between nextSendTime and startBatch.
func TestBatchCompletesIfTheCongestionWindowShrinksAtSend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := New([]string{"http://127.0.0.1:1"}, Config{Transport: alwaysFailingTransport{}, Token: &Token{}})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		e, now := &endpoint{base: "http://127.0.0.1:1"}, time.Now()
		qr := &queuedRequest{
			ctx: t.Context(), op: "reserve", body: []byte(`{"key":"order-0001"}`), claims: true,
			queued: now, limit: time.Second, done: make(chan struct{}, 1),
		}

		e.queues.mu.Lock()
		q := s.batchQueueFor(e, batchQueueKey{path: "/v1/namespaces/default/"})
		q.addInFlight(&inFlightRequest{began: now, claims: smallestWindow})
		q.claims.add(qr)
		s.window.claims = smallestWindow
		q.startBatch(true, now)
		e.queues.mu.Unlock()

		_ = q.awaitResponse(qr, &Request{})
		synctest.Wait()
		if len(q.inFlight) != 1 {
			t.Errorf("%d requests are under way, want only the first", len(q.inFlight))
		}
	})
}
