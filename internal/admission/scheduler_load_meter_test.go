package admission

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

// meterReadingAfterSteadyLoad returns the load after 5 s with so much waiting and so many responses in each second.
func meterReadingAfterSteadyLoad(m *Meter, start time.Time, perSecond schedulerWaitTotals) *loadReading {
	for i := range 100 {
		total := schedulerWaitTotals{m.total.seconds + perSecond.seconds/20, m.total.responses + perSecond.responses/20}
		m.updateLoadReading(total, start.Add(time.Duration(i)*time.Second/20))
	}
	return m.last.Load()
}

func TestMeterDerivesOverloadAndPauseFromSchedulerWait(t *testing.T) {
	for name, c := range map[string]struct {
		perSecond   schedulerWaitTotals
		crowded     bool
		least, most time.Duration
	}{
		"idle":                          {},
		"fast and busy":                 {perSecond: schedulerWaitTotals{20, 50_000}},
		"a few calls on a busy machine": {perSecond: schedulerWaitTotals{3, 10}},
		"no time to spare":              {perSecond: schedulerWaitTotals{50, 5000}, crowded: true},
		"late":                          {perSecond: schedulerWaitTotals{50, 1000}, crowded: true, least: 55 * time.Millisecond, most: 70 * time.Millisecond},
		"very late":                     {perSecond: schedulerWaitTotals{500, 100}, crowded: true, least: longestPause, most: longestPause},
	} {
		var m Meter
		start := time.Now()
		l := meterReadingAfterSteadyLoad(&m, start, c.perSecond)
		if l.Crowded() != c.crowded || l.pause < c.least || l.pause > c.most {
			t.Errorf("%s: load = %+v, crowded %t, pause %s, want crowded %t and a pause of %s to %s",
				name, l, l.Crowded(), l.pause, c.crowded, c.least, c.most)
		}

		m.updateLoadReading(schedulerWaitTotals{m.total.seconds, m.total.responses + 1e6}, start.Add(5*time.Second))
		if next := m.last.Load(); next.pause < l.pause/2 {
			t.Errorf("%s: the pause falls from %s to %s in one reading, want at least half of it left",
				name, l.pause, next.pause)
		}

		m.updateLoadReading(m.total, start.Add(8*time.Second))
		if l = m.last.Load(); l.Crowded() || l.pause > 0 {
			t.Errorf("%s: load after three idle seconds = %+v, want it not crowded and no pause", name, l)
		}
	}
}

func TestMeterDetectsRealSchedulerOverload(t *testing.T) {
	var m Meter
	var stop atomic.Bool
	var workers sync.WaitGroup
	for range 200 * runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for !stop.Load() {
				for began := time.Now(); time.Since(began) < 200*time.Microsecond; {
					m.Read()
				}
				m.CountResponse()
				runtime.Gosched()
			}
		})
	}
	waitFor(t, "the meter to report a busy process as crowded", func() bool { return m.Read().Crowded() })
	stop.Store(true)
	workers.Wait()
	waitFor(t, "the meter to report an idle process as not crowded", func() bool { return !m.Read().Crowded() })
}

func waitFor(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(nodetest.WaitLimit); !ok(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("timed out waiting for", what)
		}
	}
}
