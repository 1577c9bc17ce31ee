package storage

import "testing"

func TestOpenTableLimitGrowsWithTheFileDescriptorLimit(t *testing.T) {
	for files, want := range map[int]int{0: 0, 1024: 0, 8192: 0, 65536: 14336, 1 << 30: 65536} {
		if got := MoreTables(files); got != want {
			t.Errorf("%d more tables may stay open with a limit of %d files, want %d", got, files, want)
		}
	}
}
