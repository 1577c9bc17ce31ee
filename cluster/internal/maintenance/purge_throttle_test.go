package maintenance

import (
	"testing"
	"time"
)

// A day of purges, each of which writes 21 MB.
func TestPurgesArePacedByWhatTheyWrite(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		requested     bool
		besides       uint64 // bytes a second
		least, atMost uint64 // GB that purges write
	}{"expiry": {false, 0, 9, 10}, "redactions": {true, 0, 9, 10}, "a busy node": {false, 1e6, 28, 32}} {
		var pace purgeThrottle
		var written, purged uint64
		began := time.Now()
		for now := began; now.Sub(began) < 24*time.Hour; now = now.Add(time.Second) {
			written += c.besides
			if pace.canPurge(now, written, c.requested) {
				written, purged = written+20e6, purged+21e6
				pace.recordPurge(now, now, written, 1e6)
			}
		}
		if gb := purged / 1e9; gb < c.least || gb > c.atMost {
			t.Errorf("%s: purges write %d GB a day, want %d to %d", name, gb, c.least, c.atMost)
		}
	}
	var pace purgeThrottle
	now := time.Now()
	pace.recordPurge(now, now, 100e6, 0)
	if later := now.Add(time.Minute); pace.canPurge(later, 100e6, false) || !pace.canPurge(later, 100e6, true) {
		t.Error("after a large purge, a single redaction must go first, and nothing else")
	}
}
