// Package warn lets a library warn a program's operator without flooding the log.
package warn

import (
	"context"
	"crypto/sha256"
	"log/slog"
	"strings"
	"sync"
	"time"
)

const (
	maxCauses = 1000
	// silenceWhenFull is how long a full Once reports no new cause. Then it starts afresh.
	silenceWhenFull = time.Hour
)

// Once remembers which causes were reported, in bounded memory. The zero value is ready
// for concurrent use.
type Once struct {
	mu     sync.Mutex // guards seen and newest
	seen   map[[sha256.Size]byte]bool
	newest time.Time
}

// First reports whether a cause is new and should be logged.
func (o *Once) First(cause ...string) bool {
	id := sha256.Sum256([]byte(strings.Join(cause, "\x00")))
	o.mu.Lock()
	defer o.mu.Unlock()
	full := len(o.seen) >= maxCauses
	if o.seen[id] || full && time.Since(o.newest) < silenceWhenFull {
		return false
	}
	if o.seen == nil || full {
		o.seen = map[[sha256.Size]byte]bool{}
	}
	o.seen[id], o.newest = true, time.Now()
	return true
}

// Default returns the logger for a program that has set none. It passes warnings and
// errors to the default logger of slog, which writes to stderr. A warning is left out if
// an earlier one had the same message and the same string attributes.
func Default() *slog.Logger { return slog.New(warnOnceLogHandler{slog.Default().Handler(), &Once{}}) }

// warnOnceLogHandler drops records below the level of a warning, and warnings that it has passed on
// before.
type warnOnceLogHandler struct {
	next slog.Handler
	once *Once
}

// Enabled implements slog.Handler.
func (h warnOnceLogHandler) Enabled(ctx context.Context, l slog.Level) bool {
	return l >= slog.LevelWarn && h.next.Enabled(ctx, l)
}

// WithAttrs implements slog.Handler.
func (h warnOnceLogHandler) WithAttrs(a []slog.Attr) slog.Handler {
	return warnOnceLogHandler{h.next.WithAttrs(a), h.once}
}

// WithGroup implements slog.Handler.
func (h warnOnceLogHandler) WithGroup(name string) slog.Handler {
	return warnOnceLogHandler{h.next.WithGroup(name), h.once}
}

// Handle implements slog.Handler.
func (h warnOnceLogHandler) Handle(ctx context.Context, r slog.Record) error {
	cause := []string{r.Message}
	for a := range r.Attrs {
		if a.Value.Kind() == slog.KindString {
			cause = append(cause, a.Value.String())
		}
	}
	if r.Level < slog.LevelError && !h.once.First(cause...) {
		return nil
	}
	return h.next.Handle(ctx, r)
}
