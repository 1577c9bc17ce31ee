package admission

import (
	"slices"
	"sync"
	"testing"
	"time"
)

// order queues the named waiters, and returns the order in which they leave the backlog after so long.
func order(after time.Duration, queue func(b *Backlog, named func(string) waiter)) (names []string) {
	var b Backlog
	since, byTurn := time.Now(), map[chan struct{}]string{}
	queue(&b, func(name string) waiter {
		w := waiter{make(chan struct{}), since}
		byTurn[w.turn] = name
		return w
	})
	for turn := b.pop(since.Add(after)); turn != nil; turn = b.pop(since.Add(after)) {
		names = append(names, byTurn[turn])
	}
	return names
}

func TestWhoLeavesTheBacklogFirst(t *testing.T) {
	flood := func(b *Backlog, named func(string) waiter) {
		for _, name := range []string{"claim1", "claim2", "claim3"} {
			b.requests.push("/flood/reserve", named(name))
		}
		b.requests.push("/other/extend", named("renewal"))
		b.responses.push("/flood/reserve", named("grant1"))
		b.responses.push("/flood/reserve", named("grant2"))
		b.responses.push("/readyz", named("ready"))
	}
	for after, requests := range map[time.Duration][]string{
		0:               {"claim1", "renewal", "claim2", "claim3"},
		2 * fairWait:    {"claim3", "renewal", "claim2", "claim1"},
		2 * longestWait: {"claim1", "renewal", "claim2", "claim3"},
	} {
		want := append([]string{"grant1", "ready", "grant2"}, requests...)
		if got := order(after, flood); !slices.Equal(got, want) {
			t.Errorf("after %s the order is %v, want %v", after, got, want)
		}
	}
}

func TestOnlyACrowdedNodeHasABacklog(t *testing.T) {
	for wait, queues := range map[time.Duration]bool{backlogWait / 2: false, backlogWait: true} {
		b := Backlog{Meter: new(Meter)}
		b.Meter.last.Store(&reading{Load: Load{manyRunnable, wait}, at: time.Now().Add(time.Hour)})
		var calls sync.WaitGroup
		for range 200 {
			calls.Go(func() {
				b.Request("/a")
				b.Response("/a")
			})
		}
		calls.Wait()
		if counted := b.Meter.queued.Load() > 0; counted != queues {
			t.Errorf("at a wait of %s, the time in the backlog counts: %t", wait, counted)
		}
	}
}
