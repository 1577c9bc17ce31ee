package surge

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestFiguresReportHowLateCallsBegan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New(1)
		l.AddClientPool([]Client{func(Call) Reply {
			time.Sleep(70 * time.Millisecond)
			return Reply{Outcome: InFlight, Began: time.Now()}
		}})
		if f := runLoadAtRate(t, l, 100, time.Second); f.Late != 70*time.Millisecond || f.Failed != 0 {
			t.Errorf("with a client that begins 70 ms late: %+v, want Late = 70ms and no failed call", f)
		}
	})
}

func TestAwaitRecoveryMeasuresTheLengthOfAnOutage(t *testing.T) {
	for name, c := range map[string]struct {
		fault     func() (time.Duration, bool)
		lasts     time.Duration
		recovered bool
	}{
		"calls fail":           {constantDelay(0, true), 4 * time.Second, true},
		"calls are slow":       {constantDelay(1500*time.Millisecond, false), 4 * time.Second, true},
		"calls hang":           {constantDelay(time.Minute, false), 4 * time.Second, true},
		"calls keep failing":   {constantDelay(0, true), time.Hour, false},
		"calls keep hanging":   {constantDelay(time.Minute, false), time.Hour, false},
		"it recovers too late": {constantDelay(0, true), 11 * time.Second, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			from := time.Now()
			l := newLoadWithGuard(&fakeGuard{delay: func() (time.Duration, bool) {
				if time.Since(from) < c.lasts {
					return c.fault()
				}
				return 0, false
			}})

			l.SetRate(100)
			took, recovered := l.AwaitRecovery(t.Context(), from, 10*time.Second)
			if recovered != c.recovered || recovered && !isRoughlyEqual(took.Seconds(), c.lasts.Seconds()) {
				t.Errorf("%s: recovered = %v after %v, want %v for a fault of %v",
					name, recovered, took, c.recovered, c.lasts)
			}

			if err := l.Drain(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestNoRecoveryWithoutOrders(t *testing.T) {
	if _, recovered := New(1).RecoveryTime(time.Now().Add(-time.Minute)); recovered {
		t.Error("a load without any orders counts as recovered")
	}
}
