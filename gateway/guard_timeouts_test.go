package gateway

import (
	"testing"
	"testing/synctest"
	"time"
)

// The tests on real sockets have longer ones, and would not notice.
func TestGuardHasShortDefaultTimeouts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const s = time.Second
		want := guardTimeouts{claim: 3 * s, whoami: 3 * s, preflight: s, settle: 3 * s, verdict: 3 * s}
		if got := *newGuardTimeouts(); got != want {
			t.Errorf("timeouts = %+v, want %+v", got, want)
		}
	})
}
