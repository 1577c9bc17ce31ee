package peers

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/onced/onced/tools/bench/table"
)

// The speed of a shared machine changes within seconds. So the systems of a step alternate in short turns,
// and each meets the same changes.
const (
	shortestTurn = 150 * time.Millisecond
	// callsPerTurn makes a turn longer for slow calls. Otherwise its start and its end, when not all
	// callers are busy, would count against the slowest system.
	callsPerTurn = 10
)

// roundTiming is how long each system is under load in one round.
type roundTiming struct{ warmup, measured time.Duration }

// measureAlternately gives the meters their turns, each for t.measured in all.
func measureAlternately(ctx context.Context, meters []*rowMeter, t roundTiming) error {
	length := shortestTurn
	for _, m := range meters {
		warm, err := m.warmUp(ctx, t.warmup)
		if err != nil {
			return fmt.Errorf("%s: %w", m.row, err)
		}
		length = max(length, time.Duration(callsPerTurn*table.Median(warm.LatenciesMs)*float64(time.Millisecond)))
	}
	order := slices.Clone(meters)
	for range max(1, int(math.Round(float64(t.measured)/float64(length)))) {
		for _, m := range order {
			if err := m.measureTurn(ctx, length); err != nil {
				return fmt.Errorf("%s: %w", m.row, err)
			}
		}
		slices.Reverse(order) // so a machine that gets steadily slower favours none
	}
	return nil
}

// callStats is what callers have done in one turn, or in several. A program of callers prints it as JSON.
type callStats struct {
	Seconds, CPUSeconds float64
	AllocatedBytes      float64          // 0: not known
	LatenciesMs         []float64        // of the calls that succeeded
	Errors              map[string]int64 // by their text
}

func (s *callStats) add(more callStats) {
	s.Seconds += more.Seconds
	s.CPUSeconds += more.CPUSeconds
	s.AllocatedBytes += more.AllocatedBytes
	s.LatenciesMs = append(s.LatenciesMs, more.LatenciesMs...)
	s.addErrorsOf(more)
}

func (s *callStats) addErrorsOf(more callStats) {
	for text, n := range more.Errors {
		s.countErrors(text, n)
	}
}

func (s *callStats) countErrors(text string, n int64) {
	if s.Errors == nil {
		s.Errors = map[string]int64{}
	}
	s.Errors[text] += n
}
