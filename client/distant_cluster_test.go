package client_test

import (
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/onced/onced/client"
)

// waitsOfRandomCalls makes n calls of Do that arrive at random, and returns how much longer each took than its
// two decisions, shortest first.
func (l *limitedCapacityCluster) waitsOfRandomCalls(first, n int, meanInterval time.Duration) []time.Duration {
	random := rand.New(rand.NewPCG(uint64(first), 1))
	waits := make([]time.Duration, n)
	var calls sync.WaitGroup
	for i := range waits {
		time.Sleep(time.Duration(random.ExpFloat64() * float64(meanInterval)))
		work := time.Duration(random.Int64N(int64(50 * ms)))
		calls.Go(func() {
			began := time.Now()
			if err := l.doSleepingWork(client.Call{Key: nthKey(first + i)}, work); err != nil {
				l.t.Errorf("Do number %d: %v", first+i, err)
			}
			waits[i] = time.Since(began) - work - 2*time.Duration(l.decisionTime.Load())
		})
	}
	calls.Wait()
	slices.Sort(waits)
	return waits
}

func TestFewCallsToADistantClusterDoNotWaitForEachOther(t *testing.T) {
	runOverloadTest(t, func(t *testing.T, l *limitedCapacityCluster) {
		l.decisionTime.Store(int64(45 * ms))
		l.waitsOfRandomCalls(0, 400, 20*ms)
		if waits := l.waitsOfRandomCalls(1000, 100, 60*ms); waits[80] > 0 {
			t.Errorf("the calls waited for %v, want four in five not to wait at all", waits)
		}
	}, client.WithInFlightRequestLimit(64))
}

func TestABurstAtADistantClusterDoesNotUseUpTheRequestsOneByOne(t *testing.T) {
	runOverloadTest(t, func(t *testing.T, l *limitedCapacityCluster) {
		l.decisionTime.Store(int64(45 * ms))
		for round := range 60 { // the limit grows
			began := time.Now()
			countSuccessesOfPacedCalls(20, 100*time.Microsecond, func(i int) error { return l.reserveWithTimeout(100*round+i, time.Minute) })
			if took := time.Since(began); round > 40 && took > 45*ms+12*ms {
				t.Fatalf("20 calls at once took %v, want one decision and a wait of 10ms", took)
			}
		}
	}, client.WithInFlightRequestLimit(64))
}

func TestABusyClientSendsADistantClusterABatchEvery10ms(t *testing.T) {
	runOverloadTest(t, func(t *testing.T, l *limitedCapacityCluster) {
		l.decisionTime.Store(int64(65 * ms))
		l.waitsOfRandomCalls(0, 1000, 5*ms)
		sent, began := len(l.nw.sentCalls("")), time.Now()
		if waits := l.waitsOfRandomCalls(1000, 400, 2*ms); waits[360] > 20*ms {
			t.Errorf("a tenth of the calls waited for %v or more, want at most 10ms for each write", waits[360])
		}
		// The first requests find the client idle.
		if requests, most := len(l.nw.sentCalls(""))-sent, int(time.Since(began)/(10*ms))+16; requests > most {
			t.Errorf("the client sent %d requests, want at most %d", requests, most)
		}
	}, client.WithInFlightRequestLimit(64))
}

func TestBatchesDoNotQueueForTheConnectionsOfAProcessWithFewFiles(t *testing.T) {
	runOverloadTest(t, func(t *testing.T, l *limitedCapacityCluster) {
		l.decisionTime.Store(int64(90 * ms))
		l.waitsOfRandomCalls(0, 1000, 5*ms)
		if waits := l.waitsOfRandomCalls(1000, 400, 2*ms); waits[200] > 90*ms {
			t.Errorf("the median call waited for %v, want less than one decision", waits[200])
		}
	}, client.WithInFlightRequestLimit(4))
}

func TestANearClusterThatTurnsSlowIsNotTakenForADistantOne(t *testing.T) {
	runOverloadTest(t, func(t *testing.T, l *limitedCapacityCluster) {
		l.decisionTime.Store(int64(2 * ms))
		l.waitsOfRandomCalls(0, 10, 20*ms)
		l.decisionTime.Store(int64(200 * ms))
		l.waitsOfRandomCalls(1000, 2000, 10*ms)
		sent, began := len(l.nw.sentCalls("")), time.Now()
		l.waitsOfRandomCalls(3000, 400, 5*ms)
		if requests, most := len(l.nw.sentCalls(""))-sent, 2*3*int(time.Since(began)/(200*ms)); requests > most {
			t.Errorf("the client sent %d requests, want at most %d: three of each kind for each decision", requests, most)
		}
	}, client.WithInFlightRequestLimit(64))
}
