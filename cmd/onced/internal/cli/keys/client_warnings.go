package keys

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/internal/apicall"
	"github.com/onced/onced/internal/pki"
)

// clientWarningLogHandler is the log of package client in a command. It keeps only two kinds of
// warning: a file with credentials has become invalid, or an unused claim could not be abandoned.
// The command itself reports everything else that happened to its keys.
type clientWarningLogHandler struct {
	slog.Handler // discards
	lines        chan string
}

// newDeferredClientWarningLogger returns a logger with that handler, and a function that prints its first lines. Call
// that at the end, because stderr may block, and must not hold up a renewal or a commit.
func newDeferredClientWarningLogger(a *cli.App) (log *slog.Logger, report func()) {
	lines := make(chan string, 8)
	return slog.New(clientWarningLogHandler{slog.DiscardHandler, lines}), func() {
		for range len(lines) {
			fmt.Fprintln(a.Stderr, "onced:", <-lines)
		}
	}
}

// Enabled implements slog.Handler.
func (clientWarningLogHandler) Enabled(_ context.Context, l slog.Level) bool {
	return l >= slog.LevelWarn
}

// Handle implements slog.Handler.
func (l clientWarningLogHandler) Handle(_ context.Context, r slog.Record) error {
	if r.Message != apicall.BadTokenFile && r.Message != pki.BadFiles && r.Message != apicall.ClaimNotAbandoned {
		return nil
	}
	line := r.Message
	for a := range r.Attrs {
		line += ": " + a.Value.String()
	}
	select {
	case l.lines <- line:
	default:
	}
	return nil
}
