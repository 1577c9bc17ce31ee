package main

import (
	"log/slog"
	"time"

	"github.com/onced/onced/cmd/onced/internal/logqueue"
)

// lastLines is how long an exit waits for the reader of each output.
const lastLines = time.Second

// queueOutput keeps a node or a gateway from waiting for the readers of its output. Call the
// returned function before the process exits.
func (a *app) queueOutput() (flush func()) {
	out := logqueue.New(escaping(a.stdout))
	a.logQueue = logqueue.New(escaping(a.stderr))
	a.stdout, a.stderr = out, a.logQueue
	return func() {
		out.Flush(lastLines)
		a.logQueue.Flush(lastLines)
	}
}

// reportDrops makes logger say when it has lost lines. It returns their count, for a metric.
func (a *app) reportDrops(logger *slog.Logger) (dropped func() uint64) {
	if a.logQueue == nil {
		return nil
	}
	a.logQueue.OnDrop(func(lines uint64) {
		logger.Error("log lines were dropped, because their reader did not keep up", "lines", lines)
	})
	return a.logQueue.Dropped
}
