package maintenance

import (
	"fmt"
	"testing"
)

// TestOldestReplayCountsAreFlushedFirst checks that a flush adds only a part of many counts, the
// longest waiting first, and that none waits for ever.
func TestOldestReplayCountsAreFlushedFirst(t *testing.T) {
	key := func(i int) replayedRecordID { return replayedRecordID{"default", fmt.Sprintf("key-%06d", i), 1} }
	c := NewReplayCounter(nil, nil, "n1")
	for i := range 10_000 {
		c.add(key(i), 1, int64(i))
	}
	c.add(key(0), 4, 5) // the same key keeps its one place

	due := c.keysPerFlush()
	if due != 2_500 {
		t.Errorf("a flush takes the replay counts of %d of 10,000 keys, want 2,500", due)
	}
	for next := 0; next < due; {
		counts := c.takeOldest(min(due-next, maxReplayBatch))
		for _, x := range counts {
			if x.Key != key(next).key {
				t.Fatalf("the flush takes the replay count of %s, want the oldest, %s", x.Key, key(next).key)
			}
			next++
		}
	}

	c.add(key(0), 1, 10_000)
	if c.keysPerFlush() != 7_501/replayFlushDivisor {
		t.Errorf("the second flush takes %d keys, want %d", c.keysPerFlush(), 7_501/replayFlushDivisor)
	}
	rest := c.takeOldest(maxReplayKeys)
	if last := rest[len(rest)-1]; len(rest) != 7_501 || last.Key != key(0).key || last.Count != 1 {
		t.Errorf("%d replay counts are left, the last %v; want 7,501, the last for key 0 with a count of 1",
			len(rest), last)
	}
	if c.keysPerFlush() != minKeysPerFlush || len(c.takeOldest(1)) != 0 || len(c.counts) != 0 {
		t.Error("the replay counter is not empty after all counts were taken")
	}

	for i := range maxReplayKeys + 5 {
		c.add(key(i), 1, 1)
	}
	if got := len(c.takeOldest(2 * maxReplayKeys)); got != maxReplayKeys {
		t.Errorf("the overfilled replay counter has %d keys, want its limit of %d", got, maxReplayKeys)
	}
}
