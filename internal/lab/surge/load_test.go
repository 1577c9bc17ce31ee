package surge

import (
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// fakeGuard is a guard in memory, whose calls first take the time that delay returns, and may fail.
type fakeGuard struct {
	ledger    *Ledger
	delay     func() (time.Duration, bool)
	forgetful bool

	mu        sync.Mutex
	responses map[string]string
	calls     map[string]int
}

func newLoadWithGuard(g *fakeGuard) *Load {
	l := New(1)
	g.ledger, g.responses, g.calls = &l.Ledger, map[string]string{}, map[string]int{}
	l.AddClientPool([]Client{g.call, g.call})
	return l
}

func (g *fakeGuard) call(c Call) Reply {
	began := time.Now()
	wait, fails := g.delay()
	time.Sleep(wait)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.calls[c.Key]++
	if fails {
		return Reply{Failed, began, "refused"}
	}
	if g.responses[c.Key] == "" || g.forgetful {
		g.responses[c.Key] = g.ledger.RecordRun(c.Key, c.ID)
	}
	return Reply{Done, began, g.responses[c.Key]}
}

func (g *fakeGuard) statusByKey() map[string]string {
	all := map[string]string{}
	for key := range g.responses {
		all[key] = "committed"
	}
	return all
}

func constantDelay(d time.Duration, fails bool) func() (time.Duration, bool) {
	return func() (time.Duration, bool) { return d, fails }
}

func runLoadAtRate(t *testing.T, l *Load, rate float64, length time.Duration) Figures {
	from := l.SetRate(rate)
	time.Sleep(length)
	to := l.SetRate(0)
	if err := l.Drain(t.Context()); err != nil {
		t.Fatal(err)
	}
	return l.FiguresBetween(from, to)
}

func isRoughlyEqual(got, want float64) bool { return math.Abs(got-want) <= want/8 }

func TestOrdersDoNotWaitForResponses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &fakeGuard{delay: constantDelay(5*time.Second, false)}
		l := newLoadWithGuard(g)
		f := runLoadAtRate(t, l, 200, 10*time.Second)
		if !isRoughlyEqual(f.Offered, 200) || !isRoughlyEqual(f.Goodput, 100) || f.Failed != 0 || f.Late != 0 {
			t.Errorf("with calls of 5 s: %+v, want about 200 offered, a goodput of 100, and none failed or late", f)
		}
		if v := l.Ledger.Judge(g.statusByKey()); v.Err() != nil || v.Effects != f.Orders {
			t.Errorf("Judge = %+v, want one effect for each of %d orders", v, f.Orders)
		}
		duplicates := -f.Orders
		for _, n := range g.calls {
			duplicates += n
		}
		if orders, replays := l.CountSuccesses(); orders != f.Orders || replays != duplicates {
			t.Errorf("successes = %d orders and %d replays, want %d and %d", orders, replays, f.Orders, duplicates)
		}
	})
}

func TestDuplicatesExposeAGuardThatForgets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &fakeGuard{delay: constantDelay(0, false), forgetful: true}
		l := newLoadWithGuard(g)
		f := runLoadAtRate(t, l, 1000, 10*time.Second)
		if v := l.Ledger.Judge(g.statusByKey()); !isRoughlyEqual(float64(v.Double), float64(f.Orders)/duplicateOneIn) ||
			v.Err() == nil {
			t.Errorf("Judge = %+v, want an error, and about one in %d of %d orders double", v, duplicateOneIn, f.Orders)
		}
	})
}

func TestRetriesAndDuplicatesCountAsFailedCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &fakeGuard{delay: constantDelay(0, true)}
		f := runLoadAtRate(t, newLoadWithGuard(g), 1000, 10*time.Second)
		calls := 0
		for _, n := range g.calls {
			calls += n
		}
		more := float64(calls-f.Orders) / float64(f.Orders)
		if f.Failed != calls || f.Goodput != 0 || !isRoughlyEqual(more, 1.0/duplicateOneIn+1.0*maxRetries/retryOneIn) {
			t.Errorf("figures = %+v after %d calls, want all failed, and a quarter more calls than orders", f, calls)
		}
	})
}

func TestCapacityMeasuresClosedLoopThroughput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLoadWithGuard(&fakeGuard{delay: constantDelay(100*time.Millisecond, false)})
		got, err := l.MeasureCapacity(t.Context(), 8, time.Second, 2*time.Second)
		if got != 80 || err != nil || l.Drain(t.Context()) != nil {
			t.Errorf("capacity of 8 callers with calls of 100 ms = %v, %v, want 80 and a clean drain", got, err)
		}
	})
}
