//go:build chaos

package server

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

func TestChaosClockFileShiftsTheWallClock(t *testing.T) {
	file := filepath.Join(t.TempDir(), "offset")
	t.Setenv("CHAOS_CLOCK_FILE", file)
	wall := WallClock()
	for _, seconds := range []string{"0", "86400", "-86400"} {
		if err := os.WriteFile(file, []byte(seconds+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		want, _ := time.ParseDuration(seconds + "s")
		for until := time.Now().Add(nodetest.WaitLimit); ; time.Sleep(5 * time.Millisecond) { // between two polls
			off := time.Until(wall())
			if (off - want).Abs() < time.Minute {
				break
			}
			if time.Now().After(until) {
				t.Fatalf("the wall clock's offset = %v, want %v", off, want)
			}
		}
	}
}

func TestChaosUptimeReplacesThatOfTheMachine(t *testing.T) {
	t.Setenv("CHAOS_UPTIME", "100000h")
	if got := UptimeClock()() - 100000*time.Hour; got < 0 || got > nodetest.WaitLimit {
		t.Errorf("the uptime is %v more than CHAOS_UPTIME, want just the time since the start", got)
	}
}
