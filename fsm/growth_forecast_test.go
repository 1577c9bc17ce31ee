package fsm

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
)

const (
	oneDay     = 24 * time.Hour
	thirtyDays = 30 * oneDay
)

// hourlyLoad is a machine whose callers make keys once an hour.
type hourlyLoad struct {
	*testMachine
	hour          int
	keys          func(hour int) int
	responseBytes int
}

func newHourlyLoad(t *testing.T, keeps bool, keys func(hour int) int) *hourlyLoad {
	tm := machineAtFeatureLevel(t, Level)
	tm.putNamespace("default", keepForeverPolicy(keeps))
	return &hourlyLoad{testMachine: tm, keys: keys, responseBytes: 2000}
}

func (l *hourlyLoad) run(d time.Duration) {
	for range int(d / time.Hour) {
		l.advanceClock(time.Hour).mustApply(sweepCmd(0))
		for i := range l.keys(l.hour) {
			key := fmt.Sprintf("order-%06d-%04d", l.hour, i)
			commit := commitCmd(key, l.mustApply(reserveCmd(key, "a")).Record.Token, digestB)
			commit.Response = []byte(strings.Repeat("1", l.responseBytes))
			l.mustApply(commit)
		}
		l.hour++
	}
}

// storedBytes returns what an engine that compresses records as usual, and no response, would hold.
func (l *hourlyLoad) storedBytes() (sum float64) {
	for kind, share := range map[byte]float64{kindRecord: compressedShare, kindRemoval: compressedShare, kindResponse: 1} {
		l.m.store.engine.Scan(prefixSpan([]byte{kind}), func(key, value []byte) bool {
			sum += share * float64(len(key)-len("rdefault\x00")+len(value))
			return true
		})
	}
	return sum
}

func forecastOf(m *Machine) Growth { return m.SurveyGrowth().Forecast(math.Inf(1), neverStop) }

func TestGrowthForecastMatchesWhatThenHappens(t *testing.T) {
	t.Parallel()
	steady := func(int) int { return 2 }
	for _, c := range []struct {
		name   string
		keeps  bool
		age    time.Duration
		keys   func(hour int) int
		within float64 // the factor by which the forecast may be off
	}{
		{"an old cluster", true, 20 * oneDay, steady, 1.2},
		{"a cluster that has erased no response yet", true, 14 * time.Hour, steady, 1.2},
		{"a cluster that has kept no key yet", true, 3 * oneDay, steady, 1.2},
		{"a new cluster that forgets", false, 3 * oneDay, steady, 1.2},
		{"after a weekend without keys", true, 21 * oneDay, func(hour int) int { return 2 * min(1, 4/max(1, hour/24%7)) }, 2},
	} {
		l := newHourlyLoad(t, c.keeps, c.keys)
		l.run(c.age)
		got, before := forecastOf(reopenMachine(t, l.m)).BytesAddedIn(thirtyDays), l.storedBytes()
		l.run(thirtyDays)
		if want := l.storedBytes() - before; got > want*c.within || got < want/c.within {
			t.Errorf("%s: the forecast after a restart was %.0f bytes, and the state grew by %.0f", c.name, got, want)
		}
	}
}

func TestANamespaceThatForgetsStopsGrowing(t *testing.T) {
	t.Parallel()
	l := newHourlyLoad(t, false, func(int) int { return 2 })
	l.run(9 * oneDay)
	if got := forecastOf(l.m).BytesAddedIn(oneYear); got > l.storedBytes()/20 {
		t.Errorf("a steady state of %.0f bytes is forecast to grow by %.0f", l.storedBytes(), got)
	}
}

func TestABurstIsExpectedOnlyOnceMore(t *testing.T) {
	t.Parallel()
	const burst = 600
	l := newHourlyLoad(t, true, func(hour int) int { return burst * max(0, 1-hour) })
	for _, wait := range []time.Duration{time.Hour, time.Hour, oneDay, 5 * oneDay} {
		l.run(wait)
		if got := forecastOf(l.m)[0].rate * thirtyDays.Seconds(); math.Round(got) != burst {
			t.Errorf("%d hours after a burst of %d keys, %.0f are expected within 30 days, want as many", l.hour-1, burst, got)
		}
	}
}

func TestGrowthIsForecastIfKeysAreKeptWithinSeconds(t *testing.T) {
	t.Parallel()
	tm := machineAtFeatureLevel(t, Level)
	tm.putNamespace("default", &fsmpb.PolicyPatch{KeepForever: new(true), TtlUs: new(Micros(time.Minute)), RetentionUs: new(Micros(time.Minute))})
	for i := range 300 {
		tm.advanceClock(time.Second).mustApply(sweepCmd(0))
		tm.reserveAndCommit(fmt.Sprintf("order-%04d", i))
	}
	if g := forecastOf(tm.m); math.Abs(g[0].rate-1) > 0.05 || g.Fastest(oneDay) != "default" {
		t.Errorf("at one key a second the rate is %.2f, and %q grows most; want 1 and default", g[0].rate, g.Fastest(oneDay))
	}
}

func TestGrowthForecastAllowsForCompressedResponses(t *testing.T) {
	t.Parallel()
	l := newHourlyLoad(t, false, func(int) int { return 2 })
	l.run(10 * time.Hour)
	if got := l.m.SurveyGrowth().Forecast(20*500, neverStop)[0].responseBytes; math.Round(got) != 500 {
		t.Errorf("20 responses take 10,000 bytes, and the next is expected to take %.0f, want 500", got)
	}
}
