package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// B13: while nodes start, replay and elect, a strong read is refused or sees every
// acknowledged write (consul#2644, hashicorp/raft#603).
func TestB13_StrongReadsAreNeverStaleDuringAStart(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inVirtualTime(t, testB13_StrongReadsAreNeverStaleDuringAStart)
}

func testB13_StrongReadsAreNeverStaleDuringAStart(t *testing.T) {
	c := startTestCluster(t, 3, t.TempDir(), nil)
	const keys = 40
	c.commitKeys("old", keys)
	for i := range c.nodes {
		c.crash(i)
	}

	var readers sync.WaitGroup
	var seen, refusals atomic.Int64
	for i := range c.nodes {
		if err := c.startNode(i); err != nil {
			t.Fatal(err)
		}
		n := c.nodes[i]
		readers.Go(func() {
			for ok := 0; ok < 3; {
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
				_, _, err := n.Read(ctx, fsm.ReadOptions{Strong: true}, func(m *fsm.Machine, _ fsm.Moment) {
					for k := range keys {
						key := fmt.Sprintf("old-%06d", k)
						if r, ok := m.Record("default", key); !ok || r.Status != fsm.Committed {
							t.Errorf("%s: a strong read after the restart misses the committed key %s", n.ID(), key)
						}
					}
				})

				cancel()
				var e *idem.Error
				switch {
				case err == nil:
					ok++
					seen.Add(1)
				case errors.As(err, &e) && e.Code == idem.CodeUnavailable && t.Context().Err() == nil:
					refusals.Add(1)
				default:
					t.Errorf("strong read on the starting %s: %v, want success or unavailable", n.ID(), err)
					return
				}
			}
		})
	}

	readers.Wait()
	t.Logf("%d reads saw all, %d were refused", seen.Load(), refusals.Load())
}
