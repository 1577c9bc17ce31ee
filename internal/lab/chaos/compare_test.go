package chaos

import (
	"errors"
	"testing"
	"time"
)

func TestComparisonMeasuresTimeUntilWritesRecover(t *testing.T) {
	t.Parallel()
	const never = time.Hour
	// recovering has four writes a second, in the order of their ends. Until at, each ends
	// with err after 2 s.
	recovering := func(at time.Duration, err error) *availabilityWriter {
		w := &availabilityWriter{}
		for now := time.Duration(0); now <= comparisonDuration; now += writeEvery {
			began := now - 2*time.Second
			if began >= 0 && began < at {
				w.writes = append(w.writes, timedWrite{began, now, err})
			}
			if now >= at {
				w.writes = append(w.writes, timedWrite{now, now, nil})
			}
		}
		return w
	}

	refused := errors.New("503")
	ports, reads, syncs := comparedFaults[0], comparedFaults[1], comparedFaults[2]
	for _, c := range []struct {
		sickness comparedFault
		writer   *availabilityWriter
		want     string
	}{
		{ports, recovering(4*time.Second, refused), "4.0 s"},
		{ports, recovering(never, refused), "not within 60 s"},
		{reads, &availabilityWriter{}, "not within 60 s"},
		{syncs, recovering(9*time.Second, nil), "9.0 s"},
		{syncs, recovering(never, nil), "not within 60 s"},
	} {
		got := formatRoundTimes([]time.Duration{c.sickness.measure(c.writer, 0, comparisonDuration)})
		if got != c.want {
			t.Errorf("the leader %s: table cell = %s, want %s", c.sickness.about, got, c.want)
		}
	}
}
