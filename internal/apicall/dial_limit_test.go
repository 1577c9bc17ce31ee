package apicall

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestDialsQueueAndFailTogether(t *testing.T) {
	for name, c := range map[string]struct {
		err   error
		takes time.Duration
	}{
		"a node that is slow":        {nil, 7 * time.Second}, // 1, 2, 3, and then 4 at a time
		"a host that never responds": {errors.New("timeout"), time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				transport := &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
					time.Sleep(time.Second)
					return nil, c.err
				}}
				LimitDials(transport)

				var dials sync.WaitGroup
				began := time.Now()
				for range 5 * maxConcurrentDials {
					dials.Go(func() {
						if _, err := transport.DialContext(t.Context(), "tcp", "n1:1"); !errors.Is(err, c.err) {
							t.Errorf("a queued dial: error = %v, want %v", err, c.err)
						}
					})
				}
				if dials.Wait(); time.Since(began) != c.takes {
					t.Errorf("the queued dials took %s, want %s", time.Since(began), c.takes)
				}
			})
		})
	}
}
