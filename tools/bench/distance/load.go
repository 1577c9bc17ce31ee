package distance

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/onced/onced/internal/lab/surge"
	"github.com/onced/onced/tools/bench/peers"
)

// lateOperationTimeout is how long operations may still take after the last has arrived.
const lateOperationTimeout = 30 * time.Second

// arrival is an operation of a turn.
type arrival struct {
	at, work time.Duration
	client   int
}

// drawArrivals returns a Poisson process that begins with an arrival. The seed decides it.
func (s scenario) drawArrivals(seed uint64, perSecond float64, length, longestWork time.Duration) (arrivals []arrival) {
	random := rand.New(rand.NewPCG(seed, 0))
	for at := time.Duration(0); at < length; at += time.Duration(random.ExpFloat64() / perSecond * float64(time.Second)) {
		work := time.Duration(random.Float64() * float64(longestWork))
		arrivals = append(arrivals, arrival{at, work, random.IntN(s.clients)})
	}
	return arrivals
}

// playArrivals begins each operation at its time, whatever has become of the earlier ones, and returns
// their latencies without the work. The first that fails or ends too early ends all.
func (s scenario) playArrivals(ctx context.Context, clients []peers.Operation, arrivals []arrival) ([]time.Duration, error) {
	ctx, fail := context.WithCancelCause(ctx) // a deadline would change what some clients do
	defer fail(nil)

	latencies := make([]time.Duration, len(arrivals))
	var running sync.WaitGroup
	began := time.Now()
	for i, a := range arrivals {
		if surge.Sleep(ctx, time.Until(began.Add(a.at))) != nil {
			break
		}
		arrived := time.Now()
		running.Go(func() {
			var worked time.Duration
			err := clients[a.client](ctx, func() { worked = measureSleep(a.work) })
			latencies[i] = time.Since(arrived) - worked
			if err == nil {
				err = s.checkNotTooEarly(latencies[i])
			}
			if err != nil {
				fail(err)
			}
		})
	}

	defer time.AfterFunc(lateOperationTimeout, func() { fail(errors.New("an operation does not end")) }).Stop()
	running.Wait()
	return latencies, context.Cause(ctx)
}

// measureSleep sleeps, and returns how long that really took.
func measureSleep(d time.Duration) time.Duration {
	began := time.Now()
	time.Sleep(d)
	return time.Since(began)
}
