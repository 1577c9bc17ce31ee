package cluster

import (
	"testing"
	"time"
)

func TestAFillingPausesOnlyWhileEntriesCome(t *testing.T) {
	t.Parallel()
	now := time.Unix(1, 0)
	pace := fillingPace{began: now, index: 7}
	for i, step := range []struct {
		worked time.Duration
		index  uint64
		want   time.Duration
	}{
		{fillingPiece / 2, 50, 0},
		{fillingPiece / 2, 60, fillingPiece},
		{fillingPiece, 70, fillingPiece},
		{fillingPiece, 71, 0},
		{time.Minute, 90, 2 * fillingPiece},
	} {
		now = now.Add(step.worked)
		got := pace.pause(now, step.index)
		if got != step.want {
			t.Errorf("step %d: a pause of %s, want %s", i, got, step.want)
		}
		now = now.Add(got)
	}
}
