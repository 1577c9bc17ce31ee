package gatewayserver

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/onced/onced/internal/timeouts"
)

// defaultMinDrainTime is how long requests in progress may take when the gateway stops, unless a
// route allows more. It also limits the wait for the cluster once they have ended.
const defaultMinDrainTime = 40 * time.Second

// stop waits until the requests in progress have ended and their outcomes are recorded.
func (g *gatewayProcess) stop(server, admin *http.Server, c *Config) error {
	defer admin.Close()
	g.connections.Begin(c.drainDelay)
	g.admin.stopping.Store(true)
	g.logger.Info("stopping: not ready from now on, serving for the drain delay", "delay", c.drainDelay)
	<-time.After(c.drainDelay)
	began := time.Now()
	g.guard.EndStreams()
	end := g.drain(server, began, c.minDrainTime)
	ctx, cancel := context.WithDeadline(context.Background(), end)
	defer cancel()
	if err := g.guard.Wait(ctx); err != nil {
		return fmt.Errorf("stopped, but not cleanly: guarded requests were running or not recorded after %s; "+
			"their keys become uncertain", time.Since(began).Round(time.Second))
	}
	if left := g.client.Unrecorded(); left > 0 {
		return fmt.Errorf("stopped, but not cleanly: the cluster has not accepted %d outcomes; "+
			"their keys become uncertain, and the log names them", left)
	}
	g.logger.Info("stopped")
	return nil
}

// drain closes the server once its requests have ended, or have had the time that the
// routes allow. It returns the deadline for recording their outcomes.
func (g *gatewayProcess) drain(server *http.Server, began time.Time, minDrainTime time.Duration) time.Time {
	least := began.Add(minDrainTime)
	for end := laterTime(least, g.guard.Deadline(began)); time.Now().Before(end); end = g.guard.Deadline(began) {
		ctx, cancel := context.WithDeadline(context.Background(), end)
		err := server.Shutdown(ctx)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) {
			return laterTime(least, earlierTime(end, time.Now().Add(timeouts.Of(minDrainTime))))
		}
	}
	g.logger.Warn("closing the connections of requests that have not ended", "waited", time.Since(began).Round(time.Second))
	server.Close()
	return time.Now().Add(time.Second)
}

func laterTime(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func earlierTime(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
