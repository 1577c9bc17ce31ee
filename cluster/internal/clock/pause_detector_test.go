package clock

import (
	"bytes"
	"testing"
	"time"
)

func TestProcessPauseDetectorCountsOnlyLongPauses(t *testing.T) {
	t.Parallel()
	now := time.Unix(1, 0)
	p := NewPauseDetector(bytes.NewReader(make([]byte, 8)), func() time.Time { return now })
	first := p.RunIDSinceLastPause()
	if first == 0 {
		t.Fatal("the first run id is 0, which stands for an unknown one")
	}
	for range 10 {
		now = now.Add(minProcessPause)
		if p.RunIDSinceLastPause() != first {
			t.Fatal("the run id changed after a delay that is too short to be a pause")
		}
	}
	now = now.Add(minProcessPause + 1)
	for range 2 {
		if p.RunIDSinceLastPause() != first+1 {
			t.Fatal("the run id has not risen by exactly 1 after a pause of the process")
		}
	}
}
