package gateway

import (
	"container/list"
	"testing"
	"testing/synctest"
)

func TestPendingCommits_AreLimitedInNumberAndBytes(t *testing.T) {
	t.Parallel()
	for bytes, fit := range map[int64]int{1: 1024, 16 << 20: 4} {
		synctest.Test(t, func(t *testing.T) { // no commit grows old
			var pending pendingCommits
			var last *list.Element
			for range fit {
				if last = pending.tryAdd(bytes); last == nil {
					t.Fatalf("only %d commits of %d bytes fit, want %d", pending.count(), bytes, fit)
				}
			}
			if pending.tryAdd(bytes) != nil {
				t.Errorf("more than %d commits of %d bytes fit", fit, bytes)
			}

			if pending.remove(last); pending.tryAdd(bytes) == nil {
				t.Errorf("no commit of %d bytes fits after one has ended", bytes)
			}
		})
	}
}
