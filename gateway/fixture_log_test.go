package gateway_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/testio"
)

// capturedLog collects the warnings of a guard.
type capturedLog struct{ testio.Buffer }

func (l *capturedLog) warningLogger() *slog.Logger {
	return slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

func (l *capturedLog) assertTimesLogged(t testing.TB, times int, words string) {
	t.Helper()
	if n := strings.Count(l.String(), words); n != times {
		t.Errorf("the guard logged %q %d times, want %d:\n%.2000s", words, n, times, l)
	}
}
