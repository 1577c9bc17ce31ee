package gateway

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/onced/onced/client"
)

// Once the limit of observed requests is reached, further requests still pass.
func TestObserve_RequestsOverTheLimitPassUnobserved(t *testing.T) {
	t.Parallel()
	c, err := client.New(client.WithEndpoints("http://127.0.0.1:1"), client.WithoutDiscovery())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var events []Event
	g, err := New(Config{Client: c, Rules: []Rule{{Mode: Observe}}, Observe: func(e Event) { events = append(events, e) }})
	if err != nil {
		t.Fatal(err)
	}
	for range maxObserved {
		g.observationSlots <- struct{}{}
	}
	w := httptest.NewRecorder()
	h := g.Middleware(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusCreated) }))
	h.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/x", nil))
	if w.Code != http.StatusCreated || len(events) != 1 || events[0].Outcome != "passed" ||
		events[0].Would != "unobserved" {
		t.Errorf("request over the limit of observations: status %d, events %+v; want 201 and one passed, unobserved event",
			w.Code, events)
	}
}
