package cli

import (
	"log/slog"
	"time"

	"github.com/onced/onced/cmd/onced/internal/logqueue"
)

// outputFlushTimeout is how long an exit waits for the reader of each output.
const outputFlushTimeout = time.Second

// MakeOutputNonBlocking keeps a node or a gateway from waiting for the readers of its output. Call the
// returned function before the process exits.
func (a *App) MakeOutputNonBlocking() (flush func()) {
	out := logqueue.New(newTerminalEscapingWriter(a.Stdout))
	a.logQueue = logqueue.New(newTerminalEscapingWriter(a.Stderr))
	a.Stdout, a.Stderr = out, a.logQueue
	return func() {
		out.Flush(outputFlushTimeout)
		a.logQueue.Flush(outputFlushTimeout)
	}
}

// ReportDroppedLogLines makes logger report the lines that it has dropped. It returns their count, for a metric.
func (a *App) ReportDroppedLogLines(logger *slog.Logger) (dropped func() uint64) {
	if a.logQueue == nil {
		return nil
	}
	a.logQueue.OnDrop(func(lines uint64) {
		logger.Error("log lines were dropped, because their reader did not keep up", "lines", lines)
	})
	return a.logQueue.Dropped
}
