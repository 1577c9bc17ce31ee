package apicall

import (
	"errors"
	"net/http"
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
