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

// slowCallerCancellingCluster responds after 100 ms. The caller leaves when its claim is granted.
type slowCallerCancellingCluster struct {
	*oncedtest.Cluster
	disconnectCaller func()
	abandoned        atomic.Bool
}

func (c *slowCallerCancellingCluster) RoundTrip(r *http.Request) (*http.Response, error) {
	res, err := c.Cluster.RoundTrip(r)
	switch path.Base(r.URL.Path) {
	case "reserve":
		c.disconnectCaller()
	case "abandon":
		c.abandoned.Store(err == nil && res.StatusCode == http.StatusOK)
	}
	time.Sleep(100 * time.Millisecond)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	return res, err
}

func TestGuardWaitEndsAfterADisconnectedCallersClaimIsAbandoned(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, leave := context.WithCancel(t.Context())
		c := &slowCallerCancellingCluster{Cluster: oncedtest.New(t), disconnectCaller: leave}
		g, err := gateway.New(gateway.Config{Client: c.Client(client.WithTransport(c)), Rules: []gateway.Rule{{Path: "/orders"}}})
		if err != nil {
			t.Fatal(err)
		}
		r := httptest.NewRequestWithContext(ctx, "POST", "/orders", nil)
		r.Header.Set("Idempotency-Key", "order-0001")
		g.Middleware(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			t.Error("the handler ran although its caller had left")
		})).ServeHTTP(httptest.NewRecorder(), r)
		if err := g.Wait(t.Context()); err != nil || !c.abandoned.Load() {
			t.Errorf("after Wait: claim abandoned = %v, error = %v; want true and nil", c.abandoned.Load(), err)
		}
	})
}
