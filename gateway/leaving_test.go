package gateway_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"path"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/oncedtest"
)

// distantCluster responds after 100 ms. The caller leaves when its claim is granted.
type distantCluster struct {
	*oncedtest.Cluster
	leave    func()
	released atomic.Bool
}

func (d *distantCluster) RoundTrip(r *http.Request) (*http.Response, error) {
	res, err := d.Cluster.RoundTrip(r)
	switch path.Base(r.URL.Path) {
	case "reserve":
		d.leave()
	case "abandon":
		d.released.Store(err == nil && res.StatusCode == http.StatusOK)
	}
	time.Sleep(100 * time.Millisecond)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	return res, err
}

func TestWaitCoversTheReleaseForACallerWhoLeft(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, leave := context.WithCancel(t.Context())
		d := &distantCluster{Cluster: oncedtest.New(t), leave: leave}
		g, err := gateway.New(gateway.Config{Client: d.Client(client.WithTransport(d)), Rules: []gateway.Rule{{Path: "/orders"}}})
		if err != nil {
			t.Fatal(err)
		}
		r := httptest.NewRequestWithContext(ctx, "POST", "/orders", nil)
		r.Header.Set("Idempotency-Key", "order-0001")
		g.Middleware(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			t.Error("the handler ran although its caller had left")
		})).ServeHTTP(httptest.NewRecorder(), r)
		if err := g.Wait(t.Context()); err != nil || !d.released.Load() {
			t.Errorf("after Wait: claim abandoned = %v, error = %v; want true and nil", d.released.Load(), err)
		}
	})
}
