package distance

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/tools/bench/peers"
)

// fakeClient takes so long for each of its two writes, and then returns err.
func fakeClient(write time.Duration, err error) peers.Operation {
	return func(ctx context.Context, work func()) error {
		for _, step := range []func(){work, func() {}} {
			select {
			case <-time.After(write):
				step()
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		return err
	}
}

func TestOperationsAreTimedWithoutTheirWorkAndChecked(t *testing.T) {
	arrivals := []arrival{{at: 0, work: 50 * ms}, {at: ms, work: 30 * ms, client: 1}}
	for want, second := range map[string]peers.Operation{
		"latencies [24ms 20ms] after 74ms":                fakeClient(10*ms, nil),
		"after 18ms, sooner than two round trips of 10ms": fakeClient(9*ms, nil),
		"a wrong response":                                fakeClient(10*ms, errors.New("a wrong response")),
		"does not end":                                    fakeClient(time.Hour, nil),
	} {
		synctest.Test(t, func(t *testing.T) {
			began, clients := time.Now(), []peers.Operation{fakeClient(12*ms, nil), second}
			latencies, err := scenario{roundTrip: 10 * ms}.playArrivals(t.Context(), clients, arrivals)
			got := fmt.Sprintf("latencies %v after %v", latencies, time.Since(began))
			if err != nil {
				got = err.Error()
			}
			if !strings.Contains(got, want) {
				t.Errorf("two overlapping operations: got %q, want %q", got, want)
			}
		})
	}
}

func TestArrivalsHaveTheirRateAndDependOnlyOnTheSeed(t *testing.T) {
	draw := func(seed uint64) []arrival {
		return scenario{clients: 3}.drawArrivals(seed, 200, 50*time.Second, longestWork)
	}
	first := draw(1)
	if n := len(first); n < 9_700 || n > 10_300 {
		t.Errorf("%d arrivals in 50 s, want about 10,000", n)
	}
	if same, other := slices.Equal(first, draw(1)), slices.Equal(first, draw(2)); !same || other {
		t.Errorf("equal arrivals with the same seed: %v, with another: %v; want true, false", same, other)
	}
}
