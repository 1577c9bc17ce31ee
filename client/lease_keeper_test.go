package client_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/oncedtest"
)

func TestDo_OutlastLease(t *testing.T) {
	for name, c := range map[string]struct {
		redriveFor time.Duration
		opts       []client.DoOption
		want       error
	}{
		"exclusive":          {0, []client.DoOption{client.OutlastLease()}, nil},
		"open to a redrive":  {time.Hour, []client.DoOption{client.OutlastLease()}, client.ErrLeaseLost},
		"without the option": {0, nil, client.ErrLeaseLost},
	} {
		synctest.Test(t, func(t *testing.T) {
			cluster := oncedtest.New(t)
			call := client.Call{Key: "order-7001", Lease: 30 * time.Second, RedriveFor: c.redriveFor}
			client.Do(t.Context(), cluster.Client(), call, func(ctx context.Context, a client.Attempt) (int, error) {
				cluster.SetDown(true)
				time.Sleep(2 * time.Minute)
				cluster.Advance(2 * time.Minute)
				cluster.SetDown(false)
				time.Sleep(5 * time.Second)
				renewed := a.Lease().Remaining() > 0
				if cause := context.Cause(ctx); !errors.Is(cause, c.want) || renewed != (c.want == nil) {
					t.Errorf("%s: after an outage the run's context has the cause %v, lease renewed: %v; want %v, %v",
						name, cause, renewed, c.want, c.want == nil)
				}
				return 1, nil
			}, c.opts...)
		})
	}
}
