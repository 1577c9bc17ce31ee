package httpapi

import (
	"testing"
	"testing/synctest"
)

func TestListingQueueAlternatesBetweenNamespaces(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var queue fairNamespaceQueue
		slot, served := make(chan struct{}, 1), make(chan string, 6)
		release := queue.acquireSlot(t.Context(), "flood", slot)
		for _, namespace := range []string{"flood", "flood", "flood", "flood", "flood", "calm"} {
			go func() {
				done := queue.acquireSlot(t.Context(), namespace, slot)
				served <- namespace
				done()
			}()
			synctest.Wait()
		}
		release()
		synctest.Wait()
		if first, second := <-served, <-served; first != "flood" || second != "calm" || len(queue.queues) != 0 {
			t.Errorf("served %s, then %s, with %d queues left, want flood, then calm, and none left",
				first, second, len(queue.queues))
		}
	})
}
