package admission

import (
	"slices"
	"sync"
	"testing"
	"time"
)

// waiterOrderLeavingBacklog queues the named waiters, and returns the order in which they leave the backlog after so long.
func waiterOrderLeavingBacklog(after time.Duration, queue func(b *Backlog, named func(string) backlogWaiter)) (names []string) {
	var b Backlog
	since, nameByChannel := time.Now(), map[chan struct{}]string{}
	queue(&b, func(name string) backlogWaiter {
		w := backlogWaiter{make(chan struct{}), since}
		nameByChannel[w.released] = name
		return w
	})
	for released := b.popNextWaiter(since.Add(after)); released != nil; released = b.popNextWaiter(since.Add(after)) {
		names = append(names, nameByChannel[released])
	}
	return names
}

func TestBacklogReleasesResponsesFirstAndAlternatesPaths(t *testing.T) {
	flood := func(b *Backlog, named func(string) backlogWaiter) {
		for _, name := range []string{"claim1", "claim2", "claim3"} {
			b.requests.push("/flood/reserve", named(name))
		}
		b.requests.push("/other/extend", named("renewal"))
		b.responses.push("/flood/reserve", named("grant1"))
		b.responses.push("/flood/reserve", named("grant2"))
		b.responses.push("/readyz", named("ready"))
	}
	for after, requests := range map[time.Duration][]string{
		0:                         {"claim1", "renewal", "claim2", "claim3"},
		2 * newestFirstAfter:      {"claim3", "renewal", "claim2", "claim1"},
		2 * oldestFirstAgainAfter: {"claim1", "renewal", "claim2", "claim3"},
	} {
		want := append([]string{"grant1", "ready", "grant2"}, requests...)
		if got := waiterOrderLeavingBacklog(after, flood); !slices.Equal(got, want) {
			t.Errorf("after %s, waiters leave the backlog in the order %v, want %v", after, got, want)
		}
	}
}

func TestOnlyAnOverloadedNodeQueuesRequests(t *testing.T) {
	for wait, queues := range map[time.Duration]bool{minWaitForBacklog / 2: false, minWaitForBacklog: true} {
		b := Backlog{Meter: new(Meter)}
		b.Meter.last.Store(&loadReading{Load: Load{manyRunnable, wait}, at: time.Now().Add(time.Hour)})
		var calls sync.WaitGroup
		for range 200 {
			calls.Go(func() {
				b.WaitBeforeRequest("/a")
				b.WaitBeforeResponse("/a")
			})
		}
		calls.Wait()
		if counted := b.Meter.queued.Load() > 0; counted != queues {
			t.Errorf("at a scheduler wait of %s: calls spent time in the backlog = %t, want %t", wait, counted, queues)
		}
	}
}
