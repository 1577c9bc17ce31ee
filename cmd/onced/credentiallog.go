package main

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/onced/onced/internal/apicall"
	"github.com/onced/onced/internal/pki"
)

// credentialLog is the log of a client in a command. It keeps only that a file with
// credentials has gone bad, and that an unused claim may remain: a command reports all else that
// became of its keys by itself.
type credentialLog struct {
	slog.Handler // discards
	lines        chan string
}

// clientLogger returns such a log, and a function that prints its first lines. Call that
// at the end, because stderr may block, and must not hold up a renewal or a commit.
func (a *app) clientLogger() (log *slog.Logger, report func()) {
	lines := make(chan string, 8)
	return slog.New(credentialLog{slog.DiscardHandler, lines}), func() {
		for range len(lines) {
			fmt.Fprintln(a.stderr, "onced:", <-lines)
		}
	}
}

// Enabled implements slog.Handler.
func (credentialLog) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelWarn }

// Handle implements slog.Handler.
func (l credentialLog) Handle(_ context.Context, r slog.Record) error {
	if r.Message != apicall.BadTokenFile && r.Message != pki.BadFiles && r.Message != apicall.ClaimKept {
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
