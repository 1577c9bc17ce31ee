package nodetest

import (
	"context"
	"time"
)

// WaitLimit is the time limit for a step whose duration is not the subject of its test.
const WaitLimit = time.Minute

// WithElasticTimeout is context.WithTimeout for something that a test expects to succeed. It counts
// d in short steps, and a step that comes late counts only once. So on an idle machine
// the context ends after d, and on a busy one as much later as this process was kept
// waiting. Its deadline, which it never outlasts, is ten times d.
func WithElasticTimeout(parent context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	const step = 10 * time.Millisecond
	ctx, cancel := context.WithTimeout(parent, 10*d)
	var count func()
	count = func() {
		if d -= step; d <= 0 {
			cancel()
		} else if ctx.Err() == nil {
			time.AfterFunc(step, count)
		}
	}
	time.AfterFunc(step, count)
	return ctx, cancel
}
