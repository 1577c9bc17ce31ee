package storage

import "testing"

func TestCompactionBacklogRaisesTheReservedDiskSpace(t *testing.T) {
	t.Parallel()
	space := Space{Free: 150 << 20, Total: 1 << 30, Compaction: 60 << 20}
	if space.Short() || space.Reserve() != 96<<20 {
		t.Errorf("disk reserve with a compaction of 60 MiB = %d, want 96 MiB, and 150 MiB of free space to be enough",
			space.Reserve())
	}
	if space.Compaction = 140 << 20; !space.Short() {
		t.Error("150 MiB of free space count as enough for new keys, although the next compaction needs 140 MiB")
	}
}
