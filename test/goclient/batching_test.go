package goclient

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/onced/onced/client"
	"github.com/onced/onced/internal/lab/nodetest"
)

// Real nodes with TLS and a token: 256 callers are cancelled five times, in Do and in
// Reserve, and no key stays claimed. Then the quorum is lost, and replays still succeed.
func TestCancelledBatchedCallsLeaveNoClaimOnRealNodes(t *testing.T) {
	t.Parallel()
	nodes := nodetest.StartCluster(t)
	c, err := client.New(client.WithEndpoints(nodes.URLs()...), client.WithCAFile(nodes.CAFile), client.WithToken(nodes.Token))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	do := func(ctx context.Context, key string) error {
		_, err := client.Do(ctx, c, client.Call{Key: key}, func(context.Context, client.Attempt) (int, error) { return 1, nil })
		return err
	}
	reserveAndCommit := func(ctx context.Context, key string) error {
		res, err := c.Reserve(ctx, client.ReserveRequest{Key: key})
		if err == nil {
			_, err = c.Commit(t.Context(), client.CommitRequest{Key: key, Token: res.Claim.Token})
		}
		return err
	}
	assertErrorIs(t, do(t.Context(), orderKey), nil)

	var callers sync.WaitGroup
	for name, call := range map[string]func(context.Context, string) error{"with-do": do, "reserve": reserveAndCommit} {
		for round := range 5 {
			ctx, cancel := context.WithCancel(t.Context())
			var calls atomic.Int32
			for range 256 {
				callers.Go(func() {
					for ctx.Err() == nil {
						n := calls.Add(1)
						if n == 700 {
							cancel()
						}
						if err := call(ctx, fmt.Sprint(name, round, "-", n)); ctx.Err() == nil {
							assertErrorIs(t, err, nil)
						}
					}
				})
			}
			callers.Wait()
			cancel()
		}

		assertErrorIs(t, c.Flush(t.Context()), nil)
		count := func(status string) int {
			list, err := c.List(t.Context(), client.ListRequest{Prefix: name, Status: status, Limit: 1000})
			if err != nil {
				t.Fatal(err)
			}
			return len(list.Records)
		}
		// An abandon that overtakes its reserve is repeated after Flush. A claim that stays becomes uncertain.
		nodetest.Eventually(t, "no key is pending", func() bool { return count("pending") == 0 })
		if left := count("uncertain"); left > 0 {
			t.Errorf("%s: cancelled callers left %d keys uncertain, want none", name, left)
		}
		t.Logf("%s: %d keys released", name, count("released"))
	}

	var metrics strings.Builder
	for _, url := range nodes.URLs() {
		req, _ := http.NewRequest("GET", url+"/metrics", nil)
		req.Header.Set("Authorization", "Bearer "+nodes.Token)
		res, err := nodes.Client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.Copy(&metrics, res.Body)
		res.Body.Close()
	}
	if !strings.Contains(metrics.String(), `operation="batch",outcome="batch"`) {
		t.Error("the metrics show no batched call")
	}

	nodes.Procs[1].Kill()
	nodes.Procs[2].Kill()
	ctx, cancel := context.WithCancel(t.Context())
	var replays sync.WaitGroup
	for i := range 32 {
		callers.Go(func() { assertErrorIs(t, do(ctx, fmt.Sprint(orderKey, "-", i)), client.ErrUnavailable) })
		replays.Go(func() { assertErrorIs(t, do(ctx, orderKey), nil) })
	}
	replays.Wait()
	cancel()
	callers.Wait()
}
