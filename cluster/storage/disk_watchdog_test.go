package storage

import "testing"

// The watchdog of a store on a disk counts its stalls where the transport looks for
// them, as the one in memory does: a leader with a hung disk stops sending (B04).
func TestB04_AStoreOnADiskReportsStalls(t *testing.T) {
	t.Parallel()
	for name, dir := range map[string]string{"memory": "", "disk": t.TempDir()} {
		s, _ := mustOpenStore(t, dir)
		guard := diskWatchdog{}
		if dir == "" {
			guard = s.Logs.(*checksumLogStore).watchdog
		} else {
			guard = s.Stable.(*stableStore).watchdog
		}
		if guard.stalls != &s.Stalls || guard.stallAfter <= 0 {
			t.Errorf("%s: the watchdog counts stalls at %p, Store.Stalls is at %p, and the timeout is %v; "+
				"want one counter and a positive timeout", name, guard.stalls, &s.Stalls, guard.stallAfter)
		}
	}
}
