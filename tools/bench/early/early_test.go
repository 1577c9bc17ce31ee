package early

import (
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

func TestDuplicateThatReachesTheServiceIsAnError(t *testing.T) {
	shop := new(service)
	server := httptest.NewServer(shop)
	defer server.Close()
	r := &route{url: server.URL, service: shop, callers: server.Client().Transport}

	shop.work.Store("order", func() {})
	if _, err := r.post(t.Context(), "order", false); err != nil {
		t.Fatalf("the first request: %v", err)
	}
	if _, err := r.post(t.Context(), "order", true); err == nil || !strings.Contains(err.Error(), "run twice") {
		t.Errorf("a duplicate that reaches the service: error = %v, want it to say that the request has run twice", err)
	}
}

func TestTablesCompareBothWaysOfBothSystems(t *testing.T) {
	res := result{roundTrip: 2 * time.Millisecond}
	for i, ms := range []time.Duration{10, 5, 20, 8} {
		turn := []time.Duration{ms * time.Millisecond}
		res.routes = append(res.routes, &route{system: []string{"onced", "etcd"}[i/2], isEarly: i%2 == 1, turns: [][]time.Duration{turn}})
	}

	got := formatTables([]result{res})

	for _, row := range []string{
		"| onced, early | onced, waiting | 0.50 x", "| etcd, early | etcd, waiting | 0.40 x",
		"| onced, waiting | etcd, waiting | 0.50 x", "| onced, early | etcd, early | 0.62 x",
	} {
		if !strings.Contains(got, row) {
			t.Errorf("the tables lack %q:\n%s", row, got)
		}
	}
}
