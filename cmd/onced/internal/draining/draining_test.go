package draining

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

// A caller without a load balancer makes 100 requests a second, and connects again whenever it is told to.
func TestDrainWithADelayForcesFewReconnects(t *testing.T) {
	for delay, want := range map[time.Duration]int{4 * time.Second: 2, 0: 400} {
		synctest.Test(t, func(t *testing.T) {
			var c Connections
			s := &http.Server{Handler: http.NotFoundHandler()}
			c.AttachTo(s)
			connection := s.ConnContext(context.Background(), nil)
			closes := func() bool {
				time.Sleep(10 * time.Millisecond)
				w := httptest.NewRecorder()
				s.Handler.ServeHTTP(w, httptest.NewRequestWithContext(connection, "GET", "/", nil))
				return w.Header().Get("Connection") == "close"
			}

			if closes() {
				t.Fatal("a connection was closed before the drain")
			}

			c.Begin(delay)
			closed := 0
			for i := range 400 {
				if closes() {
					closed++
					connection = s.ConnContext(context.Background(), nil)
				} else if i == 0 {
					t.Error("a connection from before the drain was kept")
				}
			}
			if closed != want {
				t.Errorf("with a delay of %s, %d connections were closed, want %d", delay, closed, want)
			}
		})
	}
}
