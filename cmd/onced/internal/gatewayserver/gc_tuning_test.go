package gatewayserver

import (
	"context"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

func TestTuneGCPercent(t *testing.T) {
	percent := func() uint64 {
		s := []metrics.Sample{{Name: "/gc/gogc:percent"}}
		metrics.Read(s)
		return s[0].Value.Uint64()
	}
	defer debug.SetGCPercent(debug.SetGCPercent(77))
	t.Setenv("GOGC", "77")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if tuneGCPercent(ctx); percent() != 77 {
		t.Fatalf("GC percent with GOGC=77 set = %d, want 77", percent())
	}

	t.Setenv("GOGC", "")
	ended := make(chan struct{})
	go func() { defer close(ended); tuneGCPercent(ctx) }()
	collectUntil := func(what string, reached func() bool) {
		for ; !reached(); runtime.GC() {
			if ctx.Err() != nil {
				t.Fatalf("the GC percent stays at %d, want it tuned for %s", percent(), what)
			}
		}
	}
	collectUntil("a small heap", func() bool { return percent() > 200 })
	large := make([]byte, 2*garbageAllowance)
	collectUntil("a large heap", func() bool { return percent() == 50 })
	runtime.KeepAlive(large)
	cancel()
	nodetest.Receive(t, ended)
}
