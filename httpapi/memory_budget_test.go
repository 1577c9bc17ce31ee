package httpapi

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
)

func (b *memoryBudget) usedBytes() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.total
}

func TestNoNamespaceTakesAllOfAMemoryBudget(t *testing.T) {
	t.Parallel()
	b := newMemoryBudget(1024)
	for i, want := range []int{1024, 512, 256, 128} {
		if got := b.acquireUpTo(fmt.Sprint("flood-", i), 1<<20); got != want {
			t.Fatalf("flood %d got %d bytes, want %d", i, got, want)
		}
	}
	if got := b.availableBytes("calm"); got != 64 {
		t.Errorf("%d bytes are left for another namespace, want 64", got)
	}
	if b.forceAcquire("flood-0", 1) || !b.forceAcquire("calm", 1) {
		t.Error("the flood must be over its share, and the other namespace within its own")
	}
}

func TestCallsQueueForMemoryPerNamespace(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newMemoryBudget(100)
		b.acquireUpTo("flood", 90)
		leaves, leave := context.WithCancel(t.Context())
		got := make(chan string, 3)

		ask := func(ctx context.Context, name, namespace string, bytes int) {
			go func() { got <- fmt.Sprint(name, " ", b.acquire(ctx, namespace, "", bytes)) }()
			synctest.Wait()
		}
		expect := func(want ...string) {
			t.Helper()
			synctest.Wait()
			var have []string
			for len(got) > 0 {
				have = append(have, <-got)
			}
			slices.Sort(have)
			if !slices.Equal(have, want) {
				t.Fatalf("calls that finished waiting, and whether they got memory = %q, want %q", have, want)
			}
		}

		ask(leaves, "large", "flood", 50)
		ask(t.Context(), "small", "flood", 5)
		expect()
		ask(t.Context(), "calm", "calm", 10)
		expect("calm true")

		leave()
		expect("large false", "small true")
		ask(t.Context(), "next", "flood", 5)
		expect()
		b.release("calm", 10)
		expect("next true")

		b.release("flood", 100)
		if b.total != 0 || len(b.held)+len(b.waiting) != 0 {
			t.Errorf("after everything was released: total = %d, held = %v, waiting = %v, want nothing",
				b.total, b.held, b.waiting)
		}
	})
}

func TestMemoryBudgetAlternatesBetweenCredentials(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newMemoryBudget(10)
		b.acquireUpTo("shop", 10)
		served := make(chan string, 6)
		for _, credential := range []string{"flood", "flood", "flood", "flood", "calm", "calm"} {
			go func() {
				b.acquire(t.Context(), "shop", credential, 10)
				served <- credential
			}()
			synctest.Wait()
		}
		var order []string
		for range cap(served) {
			b.release("shop", 10)
			order = append(order, <-served)
		}
		if !slices.Equal(order, []string{"flood", "calm", "flood", "calm", "flood", "flood"}) {
			t.Errorf("credentials were served in the order %v, want flood and calm to alternate", order)
		}
	})
}
