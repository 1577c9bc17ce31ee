package chaos

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestClientsRestExceptAroundAFault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, began := newPacer(time.Second), time.Now()
		steps := func(want time.Duration) {
			t.Helper()
			p.wait(t.Context())
			if got := time.Since(began); got != want {
				t.Fatalf("the client's next step is at %v, want %v", got, want)
			}
		}
		time.Sleep(300 * time.Millisecond)
		steps(time.Second)
		time.AfterFunc(100*time.Millisecond, func() { p.startBurst(t.Context()) })
		steps(1100 * time.Millisecond)
		steps(1100 * time.Millisecond)
		time.Sleep(burstDuration)
		steps(2 * time.Second)
	})
}
