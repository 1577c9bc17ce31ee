//go:build unix

package client_test

import (
	"context"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/internal/lab/nodetest"
)

var burstCalls = nodetest.ShortOrLong(1000, 5000)

// The last call waits behind all others, so its budget grows with their number.
var burstBudget = time.Duration(burstCalls/1000) * nodetest.WaitLimit

// The calls are made by a process of their own, because the limit holds for a process.
func TestBurstOfCallsSucceedsUnderALowOpenFileLimit(t *testing.T) {
	if url := os.Getenv("BURST_AT"); url != "" {
		runBurstWithFileLimit(t, url)
		return
	}
	t.Parallel()
	mc := newMemoryCluster()
	node := httptest.NewServer(mc.nodeHandler("n1"))
	defer node.Close()
	callers := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	callers.Env = append(os.Environ(), "BURST_AT="+node.URL)
	if out, err := callers.CombinedOutput(); err != nil {
		t.Fatalf("the process that makes a burst of calls with 256 open files failed: %v: %.2000s", err, out)
	}
	for i := range 2 * burstCalls {
		mc.assertStatus(t, fmt.Sprintf("order-%05d", i), "committed")
	}
}

func runBurstWithFileLimit(t *testing.T, url string) {
	assertNoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: 256, Max: 256}))
	for round, options := range [][]client.Option{nil, {client.WithoutBatching()}} {
		c, err := client.New(append(options, client.WithEndpoints(url), client.WithBudget(burstBudget))...)
		assertNoError(t, err)
		var calls sync.WaitGroup
		var runs atomic.Int64
		for i := range burstCalls {
			calls.Go(func() {
				call := client.Call{Key: fmt.Sprintf("order-%05d", round*burstCalls+i)}
				_, err := client.Do(t.Context(), c, call, func(context.Context, client.Attempt) (int, error) {
					runs.Add(1)
					own, err := os.Open(os.DevNull) // files must be left for the work
					if err == nil {
						err = own.Close()
					}
					return i, err
				})
				assertNoError(t, err)
			})
		}
		calls.Wait()
		c.Close()
		if runs.Load() != int64(burstCalls) {
			t.Errorf("the work of the burst ran %d times, want %d", runs.Load(), burstCalls)
		}
	}
}
